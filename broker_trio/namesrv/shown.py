"""Lists a nameserver's settings under Apache's names, as GET_NAMESRV_CONFIG returns them."""

from typing import Final

from broker_trio.model.addresses import port_of
from broker_trio.namesrv.config import NameserverConfig
from broker_trio.namesrv.kv import FILE
from broker_trio.remoting.apache_settings import as_texts, listener_settings

FIXED: Final[dict[str, int | str | bool]] = {
    "clientRequestThreadPoolNums": 1,
    "clientRequestThreadPoolQueueCapacity": 0,
    "clusterTest": False,
    "configBlackList": "configBlackList;configStorePath;kvConfigPath",
    "configStorePath": "",
    "defaultThreadPoolNums": 1,
    "defaultThreadPoolQueueCapacity": 0,
    "enableControllerInNamesrv": False,
    "notifyMinBrokerIdChanged": False,
    "productEnvName": "center",
    "unRegisterBrokerQueueCapacity": 0,
}
"""Settings with one value here: there are no thread pools, and requests store no settings."""


def shown_settings(config: NameserverConfig, hot: dict[str, str]) -> dict[str, str]:
    """All settings; `hot` are the present values of the switches that may change."""
    own: dict[str, int | str | bool] = {
        "kvConfigPath": f"{config.data}/{FILE}",
        "listenPort": port_of(config.listen),
        "rocketmqHome": config.data,
        "scanNotActiveBrokerInterval": int(config.routes.scan_interval_s * 1_000),
        "waitSecondsForService": int(config.routes.not_ready_s),
    }
    return {**listener_settings(config.listen, config.remoting), **as_texts(FIXED | own), **hot}
