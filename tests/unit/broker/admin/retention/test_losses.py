"""The cost of a deletion is counted exactly."""

import trio

from broker_trio.broker.balance.dismissals import DismissalRecord
from broker_trio.model.codes import RequestCode
from broker_trio.store.retention import Freeing
from broker_trio.wire.retention import DeletionLoss, SettingsPreview, SettingsQuestion
from tests.unit.broker.admin.retention.small_log import SEGMENT, ask, holding


async def predict(broker, hours):
    question = SettingsQuestion(changes={"retention_hours": str(hours)})
    preview, _ = await ask(broker, RequestCode.PREVIEW_SETTINGS, question, SettingsPreview)
    return preview.deletes


async def test_loss_has_only_what_is_still_there_and_would_go(autojump_clock):
    async with holding("T", "T", "T", "%DLQ%G", "rmq_sys_own", "U") as broker:
        for group, offset in (("ahead", 2), ("behind", 1), ("done", 3)):
            broker.parts.groups.find_or_create(group)
            broker.parts.offsets.commit(group, "T", 0, offset)
        broker.store.retention.freeing = Freeing(SEGMENT, heeds_groups=False)
        await trio.sleep(2)
        assert await predict(broker, 1) == DeletionLoss()
        loss = await predict(broker, 0)
        assert (loss.segments, loss.bytes, loss.unread) == (4, 4 * SEGMENT, 4)
        unread, letters = loss.deletion.topics
        assert (unread.unread_by, letters.dead_letters) == ({"behind": 2, "ahead": 1, "done": 0}, 1)
        assert {one.topic: one.messages for one in loss.deletion.topics} == {"T": 2, "%DLQ%G": 1}


async def test_dismissed_dead_letters_are_no_loss_and_keep_nothing(autojump_clock):
    async with holding("%DLQ%G", "%DLQ%G", "T") as broker:
        broker.parts.dismissals.append(DismissalRecord("%DLQ%G", 0, [(0, 1)]))
        broker.store.write_out()
        assert sum(one.dead_letters for one in (await predict(broker, 0)).deletion.topics) == 1
        broker.parts.dismissals.append(DismissalRecord("%DLQ%G", 0, [(1, 2)]))
        broker.store.write_out()
        holds = await broker.parts.holds.list_all(is_master=True)
        assert [hold.cause for hold in holds] == ["store", "pending"]
