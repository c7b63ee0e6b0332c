"""Makes dead letters for the console to show."""


async def dead_letters(cluster, causes):
    await cluster.topic("orders")
    await cluster.admin.groups.create("billing", {})
    for cause in causes:
        await cluster.kill_off("billing", await cluster.send("orders", b"x"), cause=cause)
