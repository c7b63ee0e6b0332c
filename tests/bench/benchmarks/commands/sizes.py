"""Times every command and console page once at a usual size, and once at ten times that size."""

from tests.bench.benchmarks.commands import filling
from tests.bench.benchmarks.commands.cases import Case, choose_cases
from tests.bench.benchmarks.commands.filling import Size
from tests.bench.benchmarks.commands.timing import Operator
from tests.bench.harness.pages import Table
from tests.bench.harness.run import Run, say
from tests.bench.harness.turns import Figures
from tests.bench.harness.watchers import quiet_service

FACTOR = 10
QUICK = Size(
    topics=5, messages=400, lines=20, letters=20, timers=10, lite_topics=10, transactions=3,
    clients=2, changes=2,
)  # fmt: skip
LOAD_PER_S = 20  # A master that gets sends lets them interrupt its long responses.
SLOWEST = 10  # cases that have a row of their own


def time_cases(run: Run, name: str, size: Size, cases: list[Case]) -> dict[str, Figures]:
    """The figures of the cases that have succeeded, by title."""
    timed = {}
    with Operator(run, size, **filling.QUICK_CHECKS) as operator:
        say(f"{run.name}: filling the cluster of the {name}")
        filling.fill(operator.cluster, size)
        with quiet_service(operator.cluster, rate=LOAD_PER_S, fanout=0):
            for case in cases:
                with run.noting_failure(f"{case.title} at the {name}"):
                    timed[case.title] = operator.time(case)
                    run.report(name, case.title, timed[case.title])
    return timed


def measure(run: Run) -> Table:
    cases = choose_cases(run.only)
    if not cases:
        raise LookupError(f"no case begins with any of {run.only}")
    size = run.choose(Size(), quick=QUICK)
    usual = time_cases(run, "usual size", size, cases)
    # A second cluster would prove nothing more to a smoke test.
    large = usual if run.is_quick else time_cases(run, "large size", size.multiply(FACTOR), cases)
    both = [title for title in large if title in usual]
    slowest = sorted(both, key=lambda title: -large[title]["s"])
    rows = [[f"`{title}`", usual[title]["s"], *large[title].values()] for title in slowest]
    if others := rows[SLOWEST:]:
        _titles, *columns = zip(*others, strict=True)
        rows[SLOWEST:] = [[f"the other {len(others)}, at most", *map(max, columns)]]
    return Table(["seconds", "usual", "tenfold", "its CPU time", "the master's"], rows)
