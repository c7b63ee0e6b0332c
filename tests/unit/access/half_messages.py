"""Makes half messages and their commits."""

from broker_trio.wire.frames.command import Command
from tests.unit.access.rig import position_of

HALF = "TRAN_MSG\x01true\x02PGROUP\x01pg\x02"


def commit(half, topic="t", number=0):
    position = {
        "tranStateTableOffset": half.ext["queueOffset"],
        "commitLogOffset": position_of(half),
    }
    rest = {"producerGroup": "pg", "commitOrRollback": 8, "msgId": f"{number:032X}"}
    return Command(37, ext={"topic": topic, **position, **rest})
