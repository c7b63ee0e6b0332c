"""Builds the settings that the proxy sends to a gRPC client on its Telemetry stream.

A client sends its own settings, and gets them back completed with the cluster's: the size limit and
retry policy for a producer, and the group's ordering and retry policy for a consumer. Some official
clients fail at valid values, so the form depends on what each of them can read.
"""

from typing import Final

from broker_trio.model.group import ExponentialRetryPolicy, SubscriptionGroupConfig, retry_delay_ms
from broker_trio.model.lite import LITE_NAME_LENGTH_MAX, bound_parent, lite_client_quota
from broker_trio.model.message import DELAY_LEVELS_S
from broker_trio.proxy.calls.reservations import INVISIBLE_MS_MAX
from broker_trio.proxy.grpc.schema import Proto, pb, set_time
from broker_trio.wire.pop.headers import POP_COUNT_MAX

SEND_ATTEMPTS: Final = 3
SEND_BACK_OFF: Final = ExponentialRetryPolicy(initial=10, max=1_000)
POLL_MS: Final = 20_000
STEPS_MAX: Final = 1_024
LITE_CONSUMERS: Final = (pb.ClientType.LITE_PUSH_CONSUMER, pb.ClientType.LITE_SIMPLE_CONSUMER)


def complete_settings(
    given: Proto, group: SubscriptionGroupConfig | None, body_bytes_max: int
) -> Proto:
    """The settings to send back. Without `group` a consumer gets those of a new group."""
    settings = pb.Settings()
    settings.CopyFrom(given)
    settings.metric.Clear()
    settings.metric.on = False  # or clients export OpenTelemetry to the proxy
    policy = settings.backoff_policy
    if not given.HasField("subscription"):
        settings.publishing.max_body_size = body_bytes_max
        settings.publishing.validate_message_type = True
        policy.max_attempts = SEND_ATTEMPTS
        _set_exponential(policy, SEND_BACK_OFF)  # Java does not start with another, and Node dies
        return settings
    group = group or SubscriptionGroupConfig("")
    subscription = settings.subscription
    subscription.fifo = group.consume_message_orderly
    subscription.receive_batch_size = POP_COUNT_MAX
    set_time(subscription.long_polling_timeout, POLL_MS)
    if given.client_type in LITE_CONSUMERS or bound_parent(group) is not None:
        subscription.lite_subscription_quota = min(lite_client_quota(group), (1 << 31) - 1)
        subscription.max_lite_topic_size = LITE_NAME_LENGTH_MAX
    _set_retries(policy, group, given.user_agent.language)
    return settings


def _set_retries(policy: Proto, group: SubscriptionGroupConfig, language: int) -> None:
    """Translate the group's limit of retries and their delays."""
    policy.max_attempts = min(max(group.retry_max_times, 0) + 1, (1 << 31) - 1)
    retry = group.group_retry_policy
    custom = retry.customized_retry_policy
    delays = custom.next if custom and custom.next else DELAY_LEVELS_S
    steps = min(len(delays), STEPS_MAX)
    steps_ms = [retry_delay_ms(retry, attempt) for attempt in range(1, steps + 1)]
    if retry.type == "EXPONENTIAL":
        _set_exponential(policy, retry.exponential_retry_policy or ExponentialRetryPolicy())
    elif language == pb.Language.NODE_JS:  # it ignores a customized one
        _set_exponential(policy, ExponentialRetryPolicy(steps_ms[0], max(steps_ms)))
    else:
        policy.customized_backoff.Clear()
        for step_ms in steps_ms:
            set_time(policy.customized_backoff.next.add(), min(step_ms, INVISIBLE_MS_MAX))


def _set_exponential(policy: Proto, wanted: ExponentialRetryPolicy) -> None:
    back_off = policy.exponential_backoff
    set_time(back_off.initial, min(wanted.initial, INVISIBLE_MS_MAX))
    set_time(back_off.max, min(wanted.max, INVISIBLE_MS_MAX))
    back_off.multiplier = min(max(wanted.multiplier, 1), 1 << 31)
