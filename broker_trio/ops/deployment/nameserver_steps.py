"""Finds the steps by which the list of nameservers becomes the inventory's.

The list defines what a majority is, so it changes by one nameserver in each step, and every server
must have taken a step before the next begins (docs/internals/failover-rules.md). Nameservers leave
first, those that are down before the others, and then new ones join:

    {A, B, C down}  ─▶  {A, B}  ─▶  {A, B, D}

So a new nameserver copies its records only from nameservers whose firewalls admit it.
"""

from collections.abc import Iterator, Sequence

import msgspec

from broker_trio.ops.deployment.servers import DeployedServer, HostSurvey, Kind, of_kind


class NameserverStep(msgspec.Struct, frozen=True, kw_only=True):
    """One change of the list, to `nameservers`. Two sets of servers take it, one after the other.

    The nameserver on the host `joining` starts before the step, and the one on `leaving` stops
    after it. A step with neither finishes that of an interrupted run, or drops a lost nameserver.
    """

    nameservers: tuple[str, ...]
    first: list[Kind]
    second: list[Kind]
    text: str
    joining: str = ""
    leaving: str = ""


def list_wanted_nameservers(survey: HostSurvey) -> tuple[str, ...]:
    return tuple(one.address for one in of_kind(survey.inventory, "nameserver"))


def list_lists(server: DeployedServer) -> set[frozenset[str]]:
    """Return the lists of nameservers that a server has in its file, and in force."""
    found = {frozenset(server.nameservers)}
    if server.in_force:
        own = [server.address] if server.kind == "nameserver" else []
        found.add(frozenset([*server.in_force.nameservers, *own]))
    return found


def _list_deciding(survey: HostSurvey) -> list[DeployedServer]:
    """Return the servers whose lists count. Only brokers count majorities, so those come first."""
    keys = {one.key for one in survey.wanted}
    staying = [one for one in survey.deployed if one.key in keys]
    brokers = of_kind(staying, "broker")
    running = [one for one in brokers if one.is_running]
    return running or brokers or of_kind(staying, "nameserver")


def find_first_list(survey: HostSurvey) -> tuple[str, ...]:
    """Return the list that all servers get before the steps.

    After an interrupted step they have two. Either is safe, so this is the one nearer to the goal.
    """
    wanted = list_wanted_nameservers(survey)
    lists = [each for server in _list_deciding(survey) for each in list_lists(server)]
    nearest = min(lists, key=lambda each: len(each ^ set(wanted)), default=frozenset(wanted))
    return _in_order(nearest, wanted)


def _is_serving(survey: HostSurvey, address: str) -> bool:
    """Whether a nameserver responds during the steps. One that moves has stopped before them."""
    return survey.find_responding(address) is not None and address not in _list_moving(survey)


def _list_moving(survey: HostSurvey) -> list[str]:
    """Return the former addresses of the nameservers that move."""
    wanted = of_kind(survey.wanted, "nameserver")
    return [
        deployed.address
        for one in wanted
        if (deployed := survey.find_deployed(one)) and deployed.address != one.address
    ]


def _in_order(addresses: frozenset[str], wanted: Sequence[str]) -> tuple[str, ...]:
    """Sort as the inventory does, so that the last step writes the files that it asks for."""
    return (*(one for one in wanted if one in addresses), *sorted(addresses.difference(wanted)))


def _make_step(
    addresses: frozenset[str],
    survey: HostSurvey,
    text: str,
    *,
    joining: str = "",
    leaving: str = "",
) -> NameserverStep:
    # A nameserver that loses its disk meanwhile must copy from enough others for both lists. That
    # holds if the nameservers have the list of odd length while the brokers change.
    first: list[Kind] = ["nameserver" if len(addresses) % 2 else "broker"]
    second: list[Kind] = ["broker" if len(addresses) % 2 else "nameserver"]
    # A nameserver has routes only while the brokers list it.
    (second if joining else first).append("proxy")
    nameservers = _in_order(addresses, list_wanted_nameservers(survey))
    return NameserverStep(
        nameservers=nameservers,
        first=first,
        second=second,
        text=text,
        joining=joining,
        leaving=leaving,
    )


def list_steps(survey: HostSurvey) -> list[NameserverStep]:
    """Return the steps from `find_first_list` on; none if every server has the inventory's list."""
    wanted = of_kind(survey.inventory, "nameserver")
    goal = list_wanted_nameservers(survey)
    listed = frozenset(find_first_list(survey))
    keys = {one.key for one in wanted}
    deployed = of_kind(survey.deployed, "nameserver")
    leaving = {one.address: one.host for one in deployed if one.key not in keys}
    steps = []
    if any(list_lists(server) != {listed} for server in _list_deciding(survey)):
        steps.append(_make_step(listed, survey, "finish an interrupted change of the nameservers"))
    gone = listed.union(leaving).difference(goal)
    for address in sorted(gone, key=lambda one: (_is_serving(survey, one), one)):
        listed -= {address}
        host = leaving.get(address, "")
        text = f"remove the nameserver {address}, {_describe_fate(survey, address, host)}"
        steps.append(_make_step(listed, survey, text, leaving=host))
    for server in wanted:
        if server.address not in listed:
            listed |= {server.address}
            steps.append(_make_step(listed, survey, f"add {server.title}", joining=server.host))
    return steps


def _describe_fate(survey: HostSurvey, address: str, host: str) -> str:
    if host:
        return f"and stop it on {host}"
    return "which moves" if address in _list_moving(survey) else "which does not respond"


def list_step_problems(survey: HostSurvey) -> Iterator[str]:
    """Yield why the steps could lose a majority, or an epoch record, and what to do instead."""
    first = frozenset(find_first_list(survey))
    for server in _list_deciding(survey):
        if far := [each for each in list_lists(server) if len(each ^ first) > 1]:
            yield (
                f"{server.title} has the nameservers {', '.join(sorted(far[0]))}, which is more "
                f"than one change away from {', '.join(sorted(first))}: stop that server, and run "
                "this again"
            )
    goal = set(list_wanted_nameservers(survey))
    empty = {
        one.address
        for one in of_kind(survey.wanted, "nameserver")
        if one.address in first and survey.find_staying(one) is None
    }
    lost = {one for one in first - goal if survey.find_responding(one) is None}
    moving = first.intersection(_list_moving(survey))
    if lost and 2 * len(lost | empty) > len(first):
        yield (
            f"{len(lost | empty)} of the {len(first)} nameservers are lost, and the others may "
            "lack the newest epoch record of a pair: start them, or see 'Most hosts are lost' in "
            "docs/operating/recover.md"
        )
    elif moving and 2 * len(lost | empty | moving) > len(first) and first & goal:
        yield (
            f"{len(lost | empty | moving)} of the {len(first)} nameservers would be down, and the "
            "others are no majority: move one nameserver in each run"
        )
    elif not first & goal:
        yield (
            "no nameserver would stay, so none would have the epoch records and the accounts: keep "
            f"one of {', '.join(sorted(first))} in the inventory for this run, and remove it in "
            "the next"
        )
