"""Gives broker_trio.cluster.progress its short name."""

from ansible_collections.broker_trio.cluster.plugins.callback import progress

DOCUMENTATION = progress.DOCUMENTATION


class CallbackModule(progress.CallbackModule):
    pass
