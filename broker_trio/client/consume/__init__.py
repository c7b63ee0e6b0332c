"""Consumes messages: subscriptions as members of a consumer group, and the pull API.

A `Subscription` joins its group, shares the topics' queues with the other members (`Assignment`)
and reads its own through queues/, or shares single messages through pop/, also those of lite
topics (lite/). `Puller` leaves queues and offsets to the program. Both send their requests through
`GroupCalls`.
"""
