"""Keeps the short names that filters had up to 0.9.0, such as `bt_local`, for operators' plays.

Today's names have no short form: without a prefix they could hide an operator's own filters.
"""

from ansible_collections.broker_trio.cluster.plugins.filter.broker_trio import FILTERS_BY_OLD_NAME


class FilterModule:
    """The filters, for Ansible."""

    def filters(self):
        return FILTERS_BY_OLD_NAME
