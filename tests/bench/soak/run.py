"""Runs the servers, the load and the chores together, until the time is over or one fails."""

import signal
import traceback

import trio

from broker_trio import TopicConfig, connect
from tests.bench.soak.chores import Chores
from tests.bench.soak.load import LedgerLoad, ledger_topic
from tests.bench.soak.record import SoakFailed, SoakRecord
from tests.bench.soak.report import describe_progress, say
from tests.bench.soak.samples import Sampler
from tests.bench.soak.schedule import ROUND_S
from tests.bench.soak.servers import Servers
from tests.bench.soak.visitors import Visitors
from tests.bench.soak.warm_up import fill_timelines

QUEUES = 4


async def soak(directory, seconds, rate):
    """Return what was observed, also after a failure or a signal."""
    record, servers, ending = SoakRecord(), Servers(directory), trio.Event()
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_end_on_signal, ending)
            say(f"starting a nameserver, a pair and a set of three in {directory}")
            for server in servers.plan.processes:
                await servers.start(server)
            async with connect(servers.nameserver) as mq:
                await _exercise(mq, servers, directory, record, seconds, rate, ending)
            nursery.cancel_scope.cancel()
    except* Exception as errors:  # noqa: BLE001 -- it is a finding, and the samples are still saved
        record.findings += _describe_errors(errors)
    finally:
        servers.kill_all()
    return record


async def _exercise(mq, servers, directory, record, seconds, rate, ending):
    all_chores, loads = [], []
    for name in servers.sets:
        own, roles_lock = directory / name, trio.Lock()
        chores = Chores(mq, servers, name, own, record, roles_lock)
        await chores.wait_until_healthy()
        await mq.admin.topics.put(TopicConfig(ledger_topic(name), QUEUES, QUEUES), broker=name)
        all_chores.append(chores)
        loads.append(LedgerLoad(servers.nameserver, name, own / "ledgers", record, roles_lock))
    say("filling the timelines")
    await fill_timelines(mq, servers)
    began = trio.current_time()
    try:
        async with trio.open_nursery() as background:
            background.start_soon(Sampler(servers, record).run, began)
            background.start_soon(Visitors(servers, record).run, mq)
            background.start_soon(_show_progress, record, began, seconds)
            load_ending = trio.Event()
            async with trio.open_nursery() as loading:
                for load in loads:
                    loading.start_soon(load.run, rate, load_ending)
                async with trio.open_nursery() as operating:
                    for chores in all_chores:
                        operating.start_soon(chores.run, ending)
                    with trio.move_on_after(seconds):
                        await ending.wait()
                    ending.set()
                load_ending.set()  # So the last reading comes after the last failover.
            servers.require_running()
            servers.check_logs(record.unconfirmed_deletions)
            background.cancel_scope.cancel()
    finally:
        record.seconds = round(trio.current_time() - began, 1)


async def _end_on_signal(ending):
    with trio.open_signal_receiver(signal.SIGINT, signal.SIGTERM, signal.SIGHUP) as signals:
        async for _ in signals:
            if ending.is_set():
                raise SoakFailed("a signal stopped the run before its last round was judged")
            ending.set()
            say("ending after this round; a second signal stops at once")


async def _show_progress(record, began, seconds):
    while True:
        await trio.sleep(ROUND_S)
        say(describe_progress(record, trio.current_time() - began, seconds))


def _describe_errors(error):
    if isinstance(error, BaseExceptionGroup):
        return [text for inner in error.exceptions for text in _describe_errors(inner)]
    if isinstance(error, SoakFailed):
        return [str(error)]
    return ["".join(traceback.format_exception(error))]
