"""Consumes messages: subscriptions as members of a consumer group, and the pull API.

A `Subscription` joins its group, divides the topics' queues with the other members (`Assignment`)
and pulls its own share through queues/. In mode "pop" it reserves single messages through pop/
instead, including those of lite topics (lite/). `Puller` leaves queues and offsets to the
application. `GroupCalls` sends the requests that both need.

A *member* is one client in a consumer group. A message is *handed out* when the application gets
it.

The *inbox* has a subscription's fetched messages. A pulled message is *committable* when the
committed offset may pass it: it is acknowledged, or stored by the broker for a retry.
"""
