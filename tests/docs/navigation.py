"""Generates the site's navigation from docs/README.md, and the index of the decisions."""

import json
import re
from pathlib import Path

from grafana.src.alerts import ALERTS
from tests.docs.markdown import page_of

DOCS = Path(__file__).parents[2] / "docs"
CONFIG = DOCS.parent / ".zensical.toml"
DECISIONS = DOCS / "decisions/README.md"
Entry = str | dict[str, "str | list[Entry]"]


def decision_pages() -> list[Path]:
    return sorted(DOCS.glob("decisions/0*.md"))


def entry(title: str, page: str) -> Entry:
    """The index leaves the runbooks and the decisions to a page that lists them."""
    children = {
        "operating/alerts.md": [f"operating/runbooks/{alert.name}.md" for alert in ALERTS],
        "decisions/README.md": [f"decisions/{path.name}" for path in decision_pages()],
    }
    return {title: [page, *sorted(children[page])] if page in children else page}


def sections() -> dict[str, list[Entry]]:
    """Each heading of the index, with the pages that are listed below it."""
    _, *parts = (DOCS / "README.md").read_text().split("\n## ")
    return {
        part.partition("\n")[0]: [
            entry(*link) for link in re.findall(r"(?m)^- \[(.*?)]\((.*?)\)", part)
        ]
        for part in parts
    }


def toml(value: Entry | list[Entry], indent: str = "") -> str:
    if isinstance(value, list):
        lines = [f"{indent}  {toml(each, indent + '  ')},\n" for each in value]
        return f"[\n{''.join(lines)}{indent}]"
    if isinstance(value, dict):
        ((title, target),) = value.items()
        return f"{{ {toml(title)} = {toml(target, indent)} }}"
    return json.dumps(value, ensure_ascii=False)


def config() -> str:
    """The site's configuration with a new `nav`."""
    nav = [{"Home": "README.md"}, *({title: pages} for title, pages in sections().items())]
    return re.sub(r"(?ms)^nav = \[.*?^]", lambda _: f"nav = {toml(nav)}", CONFIG.read_text())


def decisions() -> str:
    paths = decision_pages()
    links = [f"- [{path.read_text().splitlines()[0][2:]}]({path.name})" for path in paths]
    return page_of("Design decisions", ["\n".join(links)])
