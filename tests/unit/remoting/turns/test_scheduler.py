"""The scheduler bounds each round, serves light connections first, and lets nobody starve."""

import trio

from broker_trio.remoting.turns import scheduler
from broker_trio.remoting.turns.scheduler import FairScheduler, FairShare, RoundSteps, TurnEnd

ENDLESS = 10**9


class Client:
    def __init__(self, rig, waiting, *, reads_backlog=False):
        self._scheduler = rig.scheduler
        self.share = FairShare()
        self.share.reads_backlog = reads_backlog
        self.waiting = 0
        self.ask(waiting)

    def ask(self, count):
        self.waiting += count
        self._scheduler.wake(self, 1_000 * self.waiting)

    def take_turn(self, work_max, now, *, may_send):
        if not may_send:
            return TurnEnd.STALLED
        work = min(work_max, self.waiting)
        self.share.work += work
        self.waiting -= work
        return TurnEnd.MORE if self.waiting else TurnEnd.DRAINED


class Rig(RoundSteps):
    def __init__(self):
        self.scheduler = FairScheduler(self)
        self.congestion = 0.0

    def measure_congestion(self):
        return self.congestion

    def serve(self, rounds=1):
        for _ in range(rounds):
            self.scheduler.serve_round()


def work_of(clients):
    return sum(client.share.work for client in clients)


async def test_a_round_is_bounded_and_a_small_request_goes_before_thousands(autojump_clock):
    rig = Rig()
    heavy = [Client(rig, ENDLESS) for _ in range(4_000)]
    lease = Client(rig, 1)
    rig.serve()
    assert (lease.waiting, work_of(heavy)) == (0, scheduler.ROUND_WORK)


async def test_a_client_below_its_share_never_waits_and_the_others_share_equally(autojump_clock):
    rig = Rig()
    heavy = [Client(rig, ENDLESS) for _ in range(100)]
    quiet = Client(rig, 0)
    rig.serve(10)
    for _ in range(500):
        quiet.ask(2)
        rig.serve()
        assert quiet.waiting == 0
    works = [client.share.work for client in heavy]
    assert max(works) - min(works) <= scheduler.TURN_WORK_MIN


async def test_many_backlog_readers_get_less_than_one_sender_but_each_gets_some(autojump_clock):
    rig = Rig()
    readers = [Client(rig, ENDLESS, reads_backlog=True) for _ in range(80)]
    sender = Client(rig, ENDLESS)
    rig.serve(40)
    assert sender.share.work == 2 * work_of(readers)
    assert all(reader.share.work for reader in readers)


async def test_a_relay_gets_the_share_of_many_clients(autojump_clock):
    rig = Rig()
    relay, *others = [Client(rig, ENDLESS) for _ in range(101)]
    relay.share.mark_as_relay()
    rig.serve(500)
    assert 25 < relay.share.work / others[0].share.work < 40


async def test_a_slow_slave_stalls_only_heavy_senders_until_it_catches_up(autojump_clock, nursery):
    rig = Rig()
    heavy = Client(rig, 2_000)
    rig.serve(2)
    rig.congestion = 0.5
    nursery.start_soon(rig.scheduler.run)
    quiet = Client(rig, 3)
    await trio.sleep(1)
    assert (quiet.waiting, heavy.share.work) == (0, 2 * scheduler.ROUND_WORK)
    assert rig.scheduler.saturated_s > 0.9
    rig.congestion = 0.0
    await trio.sleep(2 * scheduler.STALL_S)
    assert heavy.waiting == 0
