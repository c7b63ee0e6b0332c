"""Searches the histories of epochs_model.py while the list of nameservers changes.

An operator has planned some lists, one after the other, and may write any later one into any
replica's file at any time. What decides is the product: list_rules.py and `Machine`.

Lists change at the end of an epoch. Its master may then step on the word of the nameservers that
accepted it, and the others may take any list that a master has had. Every nameserver runs from the
beginning and has the first record, which is the least that a new one learns.

The model has no restarts with another list, no changes of peers and no nameservers that forget. The
simulations `three_lists` and `three_list_cuts` have the real servers.
"""

from collections.abc import Iterator
from functools import cache
from itertools import combinations

from broker_trio.broker.pair import list_rules
from broker_trio.broker.pair.machine import NEVER, Machine, Timing
from broker_trio.model.pair import DurableState, EpochRecord
from tests.unit.broker.pair.epochs_model import (
    A,
    B,
    C,
    Held,
    Renaming,
    Result,
    Rules,
    Search,
    Step,
    accepts,
    first_record,
    rename_floor,
    save,
)

STORES = (A, B, C)

Plan = tuple[str, ...]  # Each list is a text, with one letter for each nameserver.
Stages = tuple[int, ...]  # for each replica, the index of its list in the plan
State = tuple[int, tuple[Held, ...], Stages]


class ListSearch(Search):
    """A search in which nameservers have names, and each replica has a list of them."""

    def __init__(self, plan: Plan, rules: Rules) -> None:
        super().__init__(rules)
        self._plan = plan
        self._everyone = "".join(sorted(set("".join(plan))))
        self._list_steps = cache(self._list_steps)
        self._list_stages = cache(self._list_stages)
        self._list_acceptances = cache(self._list_acceptances)
        self._list_outcomes = cache(self._list_outcomes)

    def _list_first_states(self) -> list[State]:
        ((number, (held, *_)),) = super()._list_first_states()
        nameservers = (held,) * len(self._everyone)
        all_stages = self._list_stages((0, 0, 0), first_record(), self._everyone)
        return [(number, nameservers, stages) for stages in all_stages]

    def run(self, epochs_max: int) -> Result:
        """Search all but the last epoch in full. Of that one, only the harmful ends matter."""
        result = super().run(epochs_max - 1)
        if result.problem:
            return result
        for state in self._before:
            for _, step, text in self._list_ends(state, only_harmful=True):
                return Result(result.states, epochs_max, step.problem, (*self._tell(state), text))
        return result._replace(epochs=epochs_max)

    def _expand(self, state: State, reached: list[State]) -> tuple[str, tuple[str, ...]] | None:
        for following, step, text in self._list_ends(state, only_harmful=False):
            if step.problem:
                return step.problem, (*self._tell(state), text)
            self._before[following] = (state, text)
            reached.append(following)
        return None

    def _list_ends(self, state: State, *, only_harmful: bool) -> Iterator[tuple[State, Step, str]]:
        """Yield each end of the next epoch that is new or breaks a promise, and tell it."""
        number, nameservers, stages = state
        for record, steps in self._list_steps(number, only_harmful):
            if not self._may_propose(number, stages, record):
                continue
            for after, step in steps:
                outcomes = self._list_outcomes(
                    nameservers, stages, record, step.renaming, step.grants, step.is_in_force
                )
                for held, new_stages, accepters in outcomes:
                    following = (after, held, new_stages)
                    if step.problem or following not in self._before:
                        lists = ", ".join(self._plan[stage] for stage in new_stages)
                        yield following, step, f"{step.text}; [{accepters}] accept; lists {lists}"

    def _list_steps(
        self, number: int, only_harmful: bool
    ) -> list[tuple[EpochRecord, list[tuple[int, Step]]]]:
        found = (
            (record, [(after, step) for after, step in steps if step.problem or not only_harmful])
            for record, steps in self._list_epochs(number)
        )
        return [(record, steps) for record, steps in found if steps]

    def _may_propose(self, number: int, stages: Stages, record: EpochRecord) -> bool:
        master = STORES.index(record.master)
        slave = record.other(record.master)
        if not slave or slave in self._replicas[number].each[master].state.established.members:
            return True
        theirs = self._plan[stages[STORES.index(slave)]]
        return not list_rules.against_restoring(self._plan[stages[master]], theirs)

    def _list_outcomes(
        self,
        nameservers: tuple[Held, ...],
        stages: Stages,
        record: EpochRecord,
        renaming: Renaming,
        grants: int,
        is_in_force: bool,
    ) -> list[tuple[tuple[Held, ...], Stages, str]]:
        """Return what the nameservers hold and the replicas list afterwards, and who accepted."""
        own_list = self._plan[stages[STORES.index(record.master)]]
        found = {}
        for accepted, accepters in self._list_acceptances(nameservers, record):
            if grants and not is_majority(self._rules.machine, own_list, accepters):
                continue
            held = rename_each(accepted, renaming)
            for after in self._list_stages(stages, record, accepters) if is_in_force else [stages]:
                found.setdefault((held, after), accepters)
        return [(held, after, accepters) for (held, after), accepters in found.items()]

    def _list_acceptances(
        self, nameservers: tuple[Held, ...], record: EpochRecord
    ) -> list[tuple[tuple[Held, ...], str]]:
        """Return each set of nameservers that may accept the record, and what all then hold."""
        before = dict(zip(self._everyone, nameservers, strict=True))
        willing = [name for name, held in before.items() if accepts(held, record)]
        new = Held(record.floor.counter, record.master)
        return [
            (tuple(new if name in some else held for name, held in before.items()), "".join(some))
            for count in range(len(willing) + 1)
            for some in combinations(willing, count)
        ]

    def _list_stages(self, stages: Stages, record: EpochRecord, confirmers: str) -> list[Stages]:
        """Return all lists that the replicas may come to have while this record is in force."""
        found = [stages]
        for before in found:  # The loop also visits what it appends.
            found.extend(set(self._take_one_list(before, record, confirmers)) - set(found))
        return sorted(found)

    def _take_one_list(
        self, stages: Stages, record: EpochRecord, confirmers: str
    ) -> Iterator[Stages]:
        plan = self._plan
        slave = record.other(record.master)
        peer_lists = {slave: plan[stages[STORES.index(slave)]]} if slave else {}
        for index, stage in enumerate(stages):
            for later, wanted in list(enumerate(plan))[stage + 1 :]:
                if STORES[index] == record.master:
                    is_taken = not list_rules.against_master_step(
                        plan[stage], wanted, confirmers=confirmers, peer_lists=peer_lists
                    )
                else:
                    is_taken = any(
                        not list_rules.against_following_step(wanted, masters_list)
                        for masters_list in plan[: max(stages) + 1]
                    )
                if is_taken:
                    yield (*stages[:index], later, *stages[index + 1 :])

    def list_reached_stages(self) -> set[Stages]:
        return {stages for _, _, stages in self._before}


def search_lists(plan: Plan, epochs_max: int, rules: Rules | None = None) -> Result:
    """Return a shortest history that loses a message, or how many states lose none."""
    return ListSearch(plan, rules or Rules()).run(epochs_max)


@cache
def is_majority(kind: type[Machine], listed: str, confirmers: str) -> bool:
    """Return whether these confirmations give a lease to a master that has just taken this list."""
    record = first_record()
    state = DurableState(store_id=A, established=record, promised=record.epoch)
    machine = kind(state, Timing(), confirmers)
    machine.must_renew = False
    for name in confirmers:
        machine.nameserver_confirmed(name, record.epoch, 0.0, 0.0)
    machine.change_nameservers(listed, 0.0)
    save(machine)
    return machine.nameservers_until > NEVER


@cache
def rename_each(nameservers: tuple[Held, ...], renaming: Renaming) -> tuple[Held, ...]:
    return tuple(Held(rename_floor(one.floor, renaming), one.master) for one in nameservers)
