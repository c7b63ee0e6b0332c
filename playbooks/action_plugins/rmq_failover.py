"""Keeps the short name `rmq_failover` for operators' plays: the module needs its action."""

from ansible_collections.broker_trio.cluster.plugins.action import rmq_failover


class ActionModule(rmq_failover.ActionModule):
    """The same action, under the short name."""
