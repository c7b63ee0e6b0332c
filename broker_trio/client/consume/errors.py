"""The errors that only consumers raise."""

from broker_trio.client.errors import ClientError, InvalidArgument


class GroupTaken(InvalidArgument):
    """This client is already a member of the group, and cannot join it twice."""

    def __init__(self, group: str) -> None:
        super().__init__(
            f"group {group} is subscribed to by this client already; one subscription can have "
            "several topics, and a second member of the group needs a client of its own"
        )
        self.group = group


class MessageSettled(ClientError):
    """The message was handled already: it cannot be entered, retried or rejected again."""

    def __init__(self, message_id: str) -> None:
        super().__init__(
            f"message {message_id} was handled already: settle each message once, and call ack(), "
            "retry() or reject() inside of its block, or without one"
        )
        self.message_id = message_id


class NotSubscribed(ClientError):
    """The subscription is used outside of its `async with`."""

    def __init__(self, group: str) -> None:
        super().__init__(f"enter the subscription of group {group} first: async with subscribe(…)")
