"""Shows the remoting settings under Apache's names, for the tools that print them.

Features of Netty that this server lacks are shown as switched off, and thread counts as one.
"""

from broker_trio.model.addresses import host_of
from broker_trio.remoting.limits import RemotingLimits
from broker_trio.runtime.network import BACKLOG


def listener_settings(listen: str, limits: RemotingLimits) -> dict[str, str]:
    """The settings by Apache's names. `listen` is host:port. Size 0: the system's default."""
    settings: dict[str, int | str | bool] = {
        "bindAddress": host_of(listen).strip("[]"),
        "enableShutdownGracefully": False,
        "serverAsyncSemaphoreValue": limits.calls_max,
        "serverCallbackExecutorThreads": 0,
        "serverChannelMaxIdleTimeSeconds": int(limits.idle_s),
        "serverNettyWorkerGroupEnable": False,
        "serverOnewaySemaphoreValue": limits.calls_max,
        "serverPooledByteBufAllocatorEnable": False,
        "serverSelectorThreads": 1,
        "serverSocketBacklog": BACKLOG,
        "serverSocketRcvBufSize": 0,
        "serverSocketSndBufSize": 0,
        "serverWorkerThreads": 1,
        "shutdownWaitTimeSeconds": int(limits.stop_grace_s),
        "useEpollNativeSelector": False,
        "writeBufferHighWaterMark": limits.outbound_bytes_max,
        "writeBufferLowWaterMark": 0,
    }
    return as_texts(settings)


def as_texts(settings: dict[str, int | str | bool]) -> dict[str, str]:
    """Values as Java writes them."""
    return {
        name: str(value).lower() if isinstance(value, bool) else str(value)
        for name, value in settings.items()
    }
