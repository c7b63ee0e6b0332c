"""Describes an alert: its rule, its runbook, and the series with which promtool tests it.

The other modules of this package define `AlertRule`s, and share the texts and labels below. From
each rule, `python -m grafana.src` generates:

    rules/<group>.yml                   what Prometheus loads
    rules_test/<group>.yml              cases in which it fires, and one in which it is silent
    docs/operating/runbooks/<name>.md   the instructions for the person on call
    broker_trio/ops/runbooks.json       the same, for `broker-trio runbook` and the web console
"""

from dataclasses import dataclass, field
from typing import Final

from grafana.src.scrapes import hold_over_missed_scrape

PLAY: Final = "ansible-playbook -i inventory/mine broker_trio.cluster."
"""The start of a playbook's command in a runbook."""
PAIR: Final = "`broker-trio pair status broker-a` shows the replicas and a verdict."
"""The first step of many runbooks."""
ASK_PAIR: Final = "Next: broker-trio pair status {{ $labels.node_id }}"
"""Ends the description of a paging alert on a pair. Only this command tells its states apart."""
IF_RECOVER: Final = (
    "If it says `recover`, most nameservers are silent: start those that it names. Only if their "
    f"hosts are lost for good, `{PLAY}recover_majority` shows what may be lost, and recovers "
    "without them."
)
"""The step in those alerts' runbooks for a pair without a majority of the nameservers.

Its "it" is the verdict, which the text before it must name.
"""
IF_HOST_LOST: Final = (
    "If its host is lost for good, replace it as [HostDown](HostDown.md) describes."
)
"""Ends a remedy that starts a server."""

BROKER: Final = 'cluster="c",node_type="broker",node_id="a",instance="a1"'
BROKER_2: Final = 'cluster="c",node_type="broker",node_id="a",instance="a2"'
NAMESERVER: Final = 'cluster="c",node_type="nameserver",node_id="n1",instance="n1"'
NAMESERVER_2: Final = 'cluster="c",node_type="nameserver",node_id="n2",instance="n2"'
"""Labels of series in cases: two replicas of one broker name, and two nameservers."""

RuleCase = dict[str, str]
"""Series with their labels, each with a value for every 15 s in promtool's notation.

"1x4" is five samples of 1, "0+5x4" grows by 5, `_` is a missing sample, and `stale` ends a series.
"""


@dataclass(frozen=True, kw_only=True)
class AlertRule:
    """One alert, in the order in which a reader meets it: the rule, its runbook, its cases."""

    name: str
    severity: str
    """`page`: users are affected, or will be within hours. `ticket`: this week. `info`: nobody."""
    expr: str
    wait: str = "0s"
    """How long `expr` must hold before the alert fires: Prometheus calls it `for`."""
    summary: str
    """It names a replica as `{{ $broker }}`, `{{ $server }}` or `{{ $slave }}`: see names.py."""
    description: str
    examples: dict[str, str] = field(default_factory=dict)
    """The summary's example of `$value`, and of labels that `runbooks.LABELS` lacks."""
    dashboard: str = "bt-overview"
    panel: str
    """The title of the panel on that dashboard that shows the cause. The alert links to it."""

    meaning: str
    """The runbook's first paragraph: the condition of `expr` in words, and its causes."""
    affected: str
    """Its section "Impact": who notices, and how."""
    steps: list[str]
    """Markdown. A test runs the commands that stand in backticks. Link to other runbooks, or to a
    page of the manual by its title, which is all that the package's copy keeps."""
    remedy: str
    """The last step. It says what to change, not what to look at."""
    if_that_fails: str = ""
    """A second remedy, where there is one."""
    history: str = ""
    """What the alert does while Prometheus lacks the past samples that it compares with."""

    checked_at: str | list[str]
    """When promtool checks the cases below: one time for all, or one for each in their order."""
    fires: list[RuleCase]
    """One for each cause: for each side of the `or` in `expr`, in their order."""
    silent: RuleCase
    """Series that come close to the condition, but must not fire the alert."""

    @property
    def shipped_expr(self) -> str:
        """The expression in the rule file."""
        return hold_over_missed_scrape(self.name, self.expr)

    @property
    def all_steps(self) -> list[str]:
        return [*self.steps, self.remedy]
