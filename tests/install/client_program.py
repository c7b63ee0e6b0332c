"""Uses the client on asyncio and blocking, at the cluster in argv; prints the loaded modules."""

import asyncio
import sys

from broker_trio import Json, connect
from broker_trio.client import blocking


async def main(url):
    async with connect(url) as mq:
        await mq.send("orders", {"number": 1}, codec=Json(dict))
        await (await mq.send("orders", "later", delay="1h")).recall()
        async with mq.subscribe("orders", group="readers", start="first") as orders:
            message = await anext(orders)
            async with message:
                assert message.decode(Json(dict)) == {"number": 1}
        assert (await mq.admin.offsets.lag("readers")).messages == 0


asyncio.run(main(sys.argv[1]))
with blocking.connect(sys.argv[1]) as mq:
    mq.send("orders", "blocking")
sys.stdout.write(" ".join(sys.modules))
