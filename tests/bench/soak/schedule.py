"""The times of a soak run. They do not depend on its duration, so a long run only has more cycles.

The pair, broker-a:

round     1      2            3        4      5      6
rate      low    mean         peak     low    mean   high
chore            switchover   backup          kill
master    1      2            2        2      1      1

The set of three, broker-b, has a cycle that is twice as long. Its first four chores follow each
other as soon as it is healthy again:

after                            master  slave  learner
the start                        1       2      3
a switchover                     2       1      3
a switchover to the learner      3       2      1
a kill of the slave              3       1      2
a kill of the master             1       2      3
a backup                         1       2      3

Replica 1 of each set is never killed, because a killed process forgets its leak. It lives through
the whole run, as the nameserver does, and has every role in each cycle.
"""

PAIR, THREE = "broker-a", "broker-b"
ROUND_S = 15
RATE_FACTORS = (0.25, 1, 2, 0.25, 1, 1.5)  # Their mean is 1.
CYCLE_S = ROUND_S * len(RATE_FACTORS)
SWITCHOVER_AT_S = ROUND_S + 5
KILL_AT_S = 4 * ROUND_S + 5
THREE_CYCLE_S = 2 * CYCLE_S
THREE_FAULTS_AT_S = 5
THREE_BACKUP_AT_S = CYCLE_S + 3 * ROUND_S
RETENTION_S = 5 * ROUND_S  # Each message is read after its own round and after the next.
SCRUB_INTERVAL_S = 30
SAMPLE_INTERVAL_S = 3
