"""Runs the real servers on simulated machines, with clients that record what they saw.

cluster.py starts and kills brokers and nameservers, pair.py those of a pair. producer.py and
consumer.py are the clients, history.py is their record, closing.py ends a run and has it judged.
"""
