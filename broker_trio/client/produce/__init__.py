"""Sends messages: `Producer` checks and encodes them, `Deliveries` brings each to a broker.

message.py has the checks and message ids, delivery.py the attempts of one send, retry.py the choice
of queue and the brokers to avoid, receipt.py the response that a program gets, incomplete.py the
end of a send that was stored without the broker's durability, timers.py `delay`, `at` and recalls.
codecs.py encodes bodies, with annotations.py, pydantic_types.py, aliases.py and unions.py.
"""
