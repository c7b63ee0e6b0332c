"""Holds the secret and the rights of the canary's account."""

from broker_trio.model.names import CANARY_GROUP, CANARY_TOPIC

SECRET = "a-secret-of-some-length"
RIGHTS = [
    {"topic": CANARY_TOPIC, "actions": ["Pub", "Sub"]},
    {"group": f"{CANARY_GROUP}*", "actions": ["Sub"]},
]
