"""Checks that we record only names of rocketmq-exporter, and say why each other one is missing."""

from prometheus_client.utils import floatToGoString

from broker_trio.runtime.histogram import PUT_SECONDS
from grafana.src.exporter import EXPORTED, OMITTED
from grafana.src.exporter_cases import BUCKETS, EXPECTED

OTHERS = """
broker_commitlog_diff broker_qps broker_tps client_consume_fail_msg_count
client_consume_fail_msg_tps client_consume_ok_msg_tps client_consume_rt client_consumer_pull_rt
client_consumer_pull_tps consumer_message_size consumer_offset consumer_tps
group_consume_total_offset group_consume_tps group_count group_diff group_dlqdiff
group_get_latency_by_storetime group_retrydiff producer_count producer_message_size
producer_offset producer_tps send_back_nums topic_dlq_offset topic_retry_offset
"""
BROKERUNTIME = """
commitlog_disk_ratio commitlog_maxoffset commitlog_minoffset commitlogdir_capacity_free
commitlogdir_capacity_total consumequeue_disk_ratio dispatch_behind_bytes dispatch_maxbuffer
earliest_message_timestamp getfound_tps10 getfound_tps60 getfound_tps600
getmessage_entire_time_max getmiss_tps10 getmiss_tps60 getmiss_tps600 gettotal_tps10
gettotal_tps60 gettotal_tps600 gettransfered_tps10 gettransfered_tps60 gettransfered_tps600
msg_gettotal_today_now msg_gettotal_todaymorning msg_gettotal_yesterdaymorning
msg_put_total_today_now msg_puttotal_todaymorning msg_puttotal_yesterdaymorning
pagecache_lock_time_mills pmdt_0ms pmdt_0to10ms pmdt_100to200ms pmdt_10stomore pmdt_10to50ms
pmdt_1to2s pmdt_200to500ms pmdt_2to3s pmdt_3to4s pmdt_4to5s pmdt_500to1s pmdt_50to100ms
pmdt_5to10s pull_threadpoolqueue_capacity pull_threadpoolqueue_headwait_timemills
pull_threadpoolqueue_size put_latency_99 put_latency_999 put_message_average_size
put_message_size_total put_tps10 put_tps60 put_tps600 putmessage_entire_time_max
putmessage_times_total query_threadpool_queue_capacity query_threadpoolqueue_headwait_timemills
query_threadpoolqueue_size remain_howmanydata_toflush remain_transientstore_buffer_numbs
send_threadpool_queue_size send_threadpoolqueue_capacity send_threadpoolqueue_headwait_timemills
start_accept_sendrequest_time
"""
"""The gauges of apache/rocketmq-exporter's RMQMetricsCollector, June 2025, `rocketmq_` left out."""
WRITTEN = {f"rocketmq_{one}" for one in OTHERS.split()} | {
    f"rocketmq_brokeruntime_{one}" for one in BROKERUNTIME.split()
}


def test_each_name_is_one_that_the_exporter_writes_and_has_its_case() -> None:
    """A name that nobody asks for helps no dashboard."""
    recorded = {rule.name for rule in EXPORTED}
    assert recorded <= WRITTEN
    assert recorded == EXPECTED.keys()


def test_a_name_that_is_not_there_has_its_reason() -> None:
    """The page says it to who misses one."""
    omitted = [f"rocketmq_{one}" for names in OMITTED.values() for one in names]
    assert sorted(omitted) == sorted(WRITTEN - {rule.name for rule in EXPORTED})


def test_buckets_are_named_as_a_broker_writes_them() -> None:
    """`le="1"` finds nothing where the page says `le="1.0"`."""
    assert set(BUCKETS) <= {floatToGoString(bound) for bound in (*PUT_SECONDS, float("inf"))}
