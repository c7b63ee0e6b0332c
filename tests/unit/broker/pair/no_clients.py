"""Stands in for the pipeline of a broker to which no client is connected."""


class NoClients:
    """There is no response to send and no pull to wake."""

    def send_confirmed(self):
        pass

    def wake_pulls(self, _entries):
        pass

    def has_filter(self, _topic, _queue_id):
        return False
