"""Completes a client's settings with those of the cluster, in a form that every client survives."""

from typing import Final

from broker_trio.model.group import ExponentialRetryPolicy, SubscriptionGroupConfig, retry_delay_ms
from broker_trio.model.message import DELAY_LEVELS_S
from broker_trio.proxy.calls.leases import INVISIBLE_MS_MAX
from broker_trio.proxy.grpc.schema import Proto, pb, set_time
from broker_trio.wire.pop.headers import POP_COUNT_MAX

SEND_ATTEMPTS: Final = 3
SEND_BACK_OFF: Final = ExponentialRetryPolicy(initial=10, max=1_000)
POLL_MS: Final = 20_000
STEPS_MAX: Final = 1_024


def completed(given: Proto, group: SubscriptionGroupConfig | None, body_bytes_max: int) -> Proto:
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
        _exponential(policy, SEND_BACK_OFF)  # Java does not start with another, and Node dies
        return settings
    group = group or SubscriptionGroupConfig("")
    subscription, retry = settings.subscription, group.group_retry_policy
    subscription.fifo, subscription.receive_batch_size = (
        group.consume_message_orderly,
        POP_COUNT_MAX,
    )
    set_time(subscription.long_polling_timeout, POLL_MS)
    policy.max_attempts = min(max(group.retry_max_times, 0) + 1, (1 << 31) - 1)
    custom = retry.customized_retry_policy
    steps = min(len((custom and custom.next) or DELAY_LEVELS_S), STEPS_MAX)
    steps_ms = [retry_delay_ms(retry, attempt + 1) for attempt in range(steps)]
    if retry.type == "EXPONENTIAL":
        _exponential(policy, retry.exponential_retry_policy or ExponentialRetryPolicy())
    elif given.user_agent.language == pb.Language.NODE_JS:  # it ignores a customized one
        _exponential(policy, ExponentialRetryPolicy(steps_ms[0], max(steps_ms)))
    else:
        policy.customized_backoff.Clear()
        for step_ms in steps_ms:
            set_time(policy.customized_backoff.next.add(), min(step_ms, INVISIBLE_MS_MAX))
    return settings


def _exponential(policy: Proto, wanted: ExponentialRetryPolicy) -> None:
    back_off = policy.exponential_backoff
    set_time(back_off.initial, min(wanted.initial, INVISIBLE_MS_MAX))
    set_time(back_off.max, min(wanted.max, INVISIBLE_MS_MAX))
    back_off.multiplier = min(max(wanted.multiplier, 1), 1 << 31)
