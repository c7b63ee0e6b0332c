"""Serves the consumers of lite topics, by a kind of ordered pop, and expires lite topics.

A *name* is one lite topic, such as "chat-17" in the parent "chats". A *lite group* is *bound* to
one parent by its attribute `lite.bind.topic`. A name is *in work* for a group while the group is
consuming it, so that it has a queue in the reservation table, and *idle* otherwise. A
*wildcard group* consumes all names of its parent without subscribing. In a *shared* group, any one
subscriber of a name gets each message. In an *exclusive* group, each name has at most one
subscriber: the member that subscribed last. A *start option* says where a new subscriber begins,
such as at the first message or a given offset.

The *reservation table* (broker/pop/) has the unacknowledged messages in memory, and a *lite cursor*
is the lite offset up to which a group has consumed a name. Subscriptions and pops pass through the
modules as follows:

    subscribing ─▶ subscriptions ─▶ ready: the names that a client can pop now
    popping ─▶ ready ─▶ cursors: a name in work is an ordered queue of the reservation table
                          │ once it is idle: a record of its cursor
                          ▼
                        the index of the store, in which an idle name is only rows

docs/internals/lite-storage.md has the rules.
"""
