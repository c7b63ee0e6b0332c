"""Makes undecided transactions for the console to show."""


async def send_half(cluster, key, broker="broker-a", group="checkout"):
    half = {"TRAN_MSG": "true", "PGROUP": group}
    return await cluster.send("orders", key.encode(), broker=broker, sys_flag=4, uniq=key, **half)


async def give_up(cluster, key, broker="broker-a", group="checkout"):
    offset_id = await send_half(cluster, key, broker, group)
    half = await cluster.admin.messages.by_id(offset_id)
    parts = cluster.brokers[broker].parts
    writer = parts.transactions.writer
    writer.give_up(writer.table.by_offset[half.queue_offset], half)
    parts.store.write_out()
