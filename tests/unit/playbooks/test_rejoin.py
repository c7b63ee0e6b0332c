"""What bringing a member back means: whom it degrades, what it refuses, what it says before."""

from typing import Any

import pytest

from broker_trio.client.admin.pairs.verdict import verdict
from broker_trio.model.pair import MemberStatus, PairState
from tests.unit.client.admin.pairs.views import (
    ALONE,
    INSTANCES,
    NEW,
    A,
    emptied,
    printed,
    record,
    replica,
    view,
)
from tests.unit.playbooks.playbooks import filters

f = filters()


def todo(
    *replicas: MemberStatus, rebuild: str = "", empty: str = "", no_log: str = ""
) -> dict[str, Any]:
    """What is to be done; the host `empty` has no store, and that of `no_log` no commit log."""
    hostvars = {}
    for host in ("mq-1", "mq-2"):
        begun = [] if host == empty else ["/srv/store"]
        facts = {"stores_begun": begun, "stores": [] if host == no_log else begun}
        hostvars[host] = {"rejoin_host": {"facts": facts}}
    text = printed(view(*replicas))
    found: dict[str, Any] = f.rejoin_plan(text, "broker-a", INSTANCES, hostvars, rebuild)
    return found


LEADING = replica(1, PairState.MASTER)
BACK = "start stopped replicas, wait until the slave of broker-a is in sync"


def test_rejoin_with_the_old_store_does_not_degrade() -> None:
    for replicas in (
        (LEADING, replica(2, PairState.SLAVE)),
        (LEADING,),
        (replica(1, PairState.MASTER, ALONE), replica(2, PairState.LEARNER, ALONE, store=NEW)),
        (replica(1, PairState.MASTER, ALONE),),
        (),
    ):
        found = todo(*replicas)
        assert (found["problem"], found["degrade"], found["text"]) == ("", "", BACK)


@pytest.mark.parametrize("empty", ["mq-2", ""], ids=["an empty disk", "a new store that runs"])
def test_a_lost_copy_is_named_before_anything_is_done(empty: str) -> None:
    """Without the operator's word it is refused, with it the other replica degrades first."""
    replicas = (LEADING,) if empty else (LEADING, replica(2, PairState.LEARNER, store=NEW))
    refused = todo(*replicas, empty=empty)
    assert refused["problem"] == (
        "broker-a/2 on mq-2 has an empty or new store, and the in-sync replica is store bbbbbbbb: "
        "mount the volume of /srv/store, or, if it is lost for good, -e rebuild=broker-a/2"
    )
    assert refused["degrade"] == ""
    reported = todo(*replicas, rebuild="broker-a/2", empty=empty)
    assert (reported["problem"], reported["degrade"]) == ("", "broker-a/1")
    assert reported["text"].startswith(
        "run broker-a/1 on mq-1 degraded without store bbbbbbbb, copy everything from it to "
        "broker-a/2 on mq-2, wait"
    )


def test_store_that_never_got_a_message_is_started_as_it_is() -> None:
    found = todo(LEADING, no_log="mq-2")
    assert (found["problem"], found["degrade"], found["text"]) == ("", "", BACK)


def test_store_that_lost_its_log_can_be_rebuilt() -> None:
    assert todo(LEADING, no_log="mq-2", rebuild="broker-a/2")["degrade"] == "broker-a/1"


def test_two_stores_under_the_same_path_are_distinguished() -> None:
    """Each member is compared with its own host's directories."""
    assert todo(LEADING, rebuild="broker-a/2", empty="mq-2")["degrade"] == "broker-a/1"
    assert todo(LEADING, rebuild="broker-a/2", empty="mq-1")["degrade"] == ""


def test_a_copy_that_counts_is_not_thrown_away() -> None:
    """Asked to rebuild what counts, or what may: nobody is degraded; nor by a second run."""
    for replicas in ((LEADING, replica(2, PairState.SLAVE)), (LEADING,)):
        found = todo(*replicas, rebuild="broker-a/2")
        assert (found["problem"], found["degrade"]) == ("", "")


def test_rebuild_needs_a_healthy_source() -> None:
    proposal = record(4, A, NEW)
    for other in (
        (replica(1, PairState.NO_LEASE),),
        (replica(1, PairState.FENCED),),
        (replica(1, PairState.PROPOSING, proposed=proposal),),
        (),
    ):
        found = todo(*other, emptied(2), rebuild="broker-a/2", empty="mq-2")
        reported = (
            "broker-a/2 on mq-2 cannot be rebuilt while the pair has no master with a complete "
            f"copy: {verdict(view(*other, emptied(2))).instruction.text}"
        )
        assert (found["problem"], found["degrade"]) == (reported, "")


def test_the_master_is_not_rebuilt() -> None:
    """It is what others are rebuilt from."""
    assert "broker-a/1 on mq-1 is the master" in todo(LEADING, rebuild="broker-a/1")["problem"]
    assert todo(LEADING, rebuild="broker-b/1")["problem"] == (
        "broker-b/1 is not one of broker-a/1 on mq-1, broker-a/2 on mq-2"
    )


def test_a_run_that_ended_while_it_degraded_is_finished() -> None:
    """The master proposes to degrade: the same action again."""
    half = replica(1, PairState.PROPOSING, proposed=ALONE)
    found = todo(half, rebuild="broker-a/2", empty="mq-2")
    assert (found["problem"], found["degrade"]) == ("", "broker-a/1")


def test_a_response_that_cannot_be_read_is_nobodys() -> None:
    """Then nothing is degraded; the gate at the end says what is wrong."""
    for text in ("", "no json", "[]"):
        found = f.rejoin_plan(text, "broker-a", INSTANCES, {"mq-1": {}, "mq-2": {}}, "")
        assert (found["problem"], found["degrade"], found["responded"]) == ("", "", [])
