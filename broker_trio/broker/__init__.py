"""The broker stores the messages of producers and serves them to consumers.

app.py          starts and stops; config.py: the settings
core.py         creates the tables and services; assembly.py: adds the request handlers
registrar.py    registers at the nameservers; announcer.py: holds responses until a route exists
produce/        sends; consume/: pulls and consumers; admin/: the requests of tools
confirming.py   holds the response to a change until it is as durable as a send
pending/        the register of delayed messages, timers/ and transactions/
tables/         the settings of topics and groups; groups/: where each group stands
balance/        what each group has consumed; counters.py: traffic; metrics/: samples of all this
role.py         tells features whether this is the master; pairing.py: connects a pair's parts
store_user.py   tells the store which old messages are still needed; keeping/: who waits for them
pair/           replication and failover; apache/: replication with an Apache broker
failover/       actions that a replica takes by itself; forwarding/: holds sends and forwards them
pop/            consumption by single messages; lite/: the same for lite topics
integrity/      repairs damaged files; address/: one address for a pair

Begin with pipeline.py, which follows a send from the socket to its response.

Long work is cut into *slices*, between which other tasks run. A request handler returns a
`Response`, a `Later` (an async function that a task runs), or `PARKED` (some later event responds).
A *table* is state that the commit log cannot rebuild, such as the topics, groups or consumer
offsets. It is kept in memory, saved in a file of its own, and copied to the slave. role.py says
when a write is confirmed, and groups/ what a group's start is.
"""
