"""The commit log holds the records of all messages in the order of their arrival.

commit_log.py   buffers and writes records; segments.py: its files; flush.py: fsyncs them
appender.py     turns messages into records; scan.py: reads records in sequence
reader.py       reads for pulls and queries; read_plan.py: plans reads; verify.py: checks records
suspects.py     lets reads wait for repairs; placeholders.py: stands in for lost records
"""
