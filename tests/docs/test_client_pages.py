"""The pages on the client, word for word, on asyncio and on Trio.

Programs run whole, other blocks inside a client.

A block that begins with a file name is a program of its own. The others of a section run one after
the other in one function with `mq`, as the page says; `await` stands in them as it is.
"""

import ast
import re
import traceback
from functools import partial
from inspect import CO_COROUTINE
from pathlib import Path
from types import CodeType
from typing import Any

import anyio
import pytest

from broker_trio import connect
from broker_trio.testing import ThreadedRocketMQ

DOCS = Path(__file__).parents[2] / "docs"
PAGES = {page.stem: page.read_text() for page in (DOCS / "client.md", *DOCS.glob("client/*.md"))}
del PAGES["security"]  # needs a secured cluster, so test_account_pages.py runs it
del PAGES["why"]  # has commands, and no Python
for name in ("workers", "taskiq", "django", "celery"):  # test_worker_pages.py runs their processes
    del PAGES[name]
URL = "rocketmq://localhost:9876"
SECTIONS = {
    f"{page}: {section.splitlines()[0].strip()}": re.findall(
        r"```python\n(.*?)```", section, re.DOTALL
    )
    for page, text in sorted(PAGES.items())
    for section in re.split(r"^##+ ", text, flags=re.MULTILINE)
}
EXAMPLES = {name: blocks for name, blocks in SECTIONS.items() if blocks}
ON_TRIO = re.findall(r"(?m)^\| `(.*asyncio.*)` \| `(.*)` \|$", PAGES["client"])
LITE_SET_UP = "lite-topics: Set up"  # the other sections of its page build on it


def compiled(block: str) -> CodeType:
    """With `await` allowed outside of functions, as in a notebook."""
    return compile(block, "client pages", "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)


async def fragments(blocks: list[str], url: str) -> None:
    """Each in turn, with the names of those before it."""
    async with connect(url) as mq:
        names: dict[str, Any] = {"mq": mq}
        for block in blocks:
            code = compiled(block)
            with anyio.fail_after(90):
                value = eval(code, names)
                if code.co_flags & CO_COROUTINE:
                    await value


@pytest.mark.medium
@pytest.mark.parametrize("backend", ["trio", "asyncio"])
@pytest.mark.parametrize("section", EXAMPLES)
def test_the_blocks_of_a_section_run(
    rocketmq_threaded: ThreadedRocketMQ, section: str, backend: str
) -> None:
    """As they stand there, but for the cluster's address."""
    blocks = EXAMPLES[section]
    if section.startswith("lite-topics: ") and section != LITE_SET_UP:
        blocks = EXAMPLES[LITE_SET_UP] + blocks
    programs = [block for block in blocks if re.match(r"# \w+\.py\n", block)]
    for program in programs:
        text = program.replace(URL, rocketmq_threaded.url)
        if backend == "trio":
            for on_asyncio, on_trio in ON_TRIO:
                text = text.replace(on_asyncio, on_trio)
        exec(text, {"__name__": "__main__"})
    rest = [block for block in blocks if block not in programs]
    try:
        anyio.run(partial(fragments, rest, rocketmq_threaded.url), backend=backend)
    except AssertionError as error:
        line = traceback.extract_tb(error.__traceback__)[-1].lineno or 0
        raise AssertionError(f"line {line} of a block of {section!r}") from error


def test_examples_lead_with_asyncio() -> None:
    assert len(ON_TRIO) == 2
    pages = [DOCS.parent / "README.md", DOCS / "tutorial.md", *DOCS.glob("client*.md")]
    pages += DOCS.glob("client/*.md")
    assert [page.name for page in pages if "\nimport trio\n" in page.read_text()] == []


def test_every_block_is_an_example() -> None:
    """No code stands on a page that no test runs."""
    assert len(PAGES) >= 5
    assert sum(map(len, EXAMPLES.values())) == "".join(PAGES.values()).count("```") / 2
