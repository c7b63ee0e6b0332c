"""The site's ranking answers everyday questions with its first hit."""

import json
import re
import shutil
import subprocess

import pytest

from tests.docs.navigation import DOCS

pytestmark = [
    pytest.mark.slow,  # It needs more than the README's command may expect.
    pytest.mark.skipif(not shutil.which("node"), reason="needs node"),
]

ANSWERS = {
    "How do I add a broker?": "operating/scaling",
    "What do I lose if both replicas lose power?": "operating/promises",
    "Which port does a Go client use?": "operating/ports",
    "How do I restore backups?": "operating/recover",
    "How do I create a user?": "operating/accounts",
    "How do I rotate a TLS certificate?": "operating/security",
    "How long are messages kept?": "operating/retention",
    "How do I resend dead letters?": "commands",
    "Is gRPC supported?": "compatibility",
    "How do I change how long messages are kept?": "operating/retention",
    "The disk is almost full, what do I do?": "operating/troubleshooting",
    "Why is my consumer group falling behind?": "operating/troubleshooting",
    "How do I replay messages from yesterday?": "commands",
    "How do I renew the TLS certificates?": "operating/security",
    "How do I send messages in order?": "client/consuming",
    "Where do messages go after too many retries?": "client/consuming",
    "How do I upgrade without downtime?": "operating/upgrade",
    "How do I reboot a host for OS patches?": "operating/systems",
    "The master is down, how do I fail over?": "operating/failover",
    "How many messages per second can one broker handle?": "operating/capacity",
    "How do I send alerts to Slack or PagerDuty?": "operating/monitoring",
    "Where are the broker logs?": "operating/troubleshooting",
    "How do I find a message by its key?": "commands",
    "What is the maximum message size?": "operating/capacity",
    "How do I give an application read-only access to one topic?": "operating/accounts",
    "Why do I get the same message twice?": "client/sending",
    "How do I run it in Docker or Kubernetes?": "operating/install",
    "How do I increase the number of partitions?": "operating/topics",
    "The broker won't start after a crash": "operating/troubleshooting",
    'My producer gets "No route info of this topic"': "operating/troubleshooting",
    "Does it support exactly-once delivery?": "operating/promises",
    "How do I connect from Java?": "operating/ports",
    "Can I run across two data centers?": "operating/pairs",
    "exponential backoff": "client/consuming",
    "graceful shutdown": "client/workers",
    "django": "client/django",
    "celery": "client/celery",
    "ReplicationLag": "operating/runbooks/ReplicationLag",
    "what is the": None,
}
KEYWORDS = {
    "visibility timeout": "client/pop",
    "authentication password": "operating/accounts",
    "dead letter queue": "commands",
    "schedule a message for later": "client/timers",
    "mock the broker in unit tests": "testing",
    "rate limiting": "operating/overload",
    "high availability": "operating/failover",
    "consumer lag": "operating/balance",
    "fifo": "client/consuming",
    "rpc": "client/replies",
    "docker compose": "containers",
    "prometheus scrape config": "operating/monitoring",
    "web ui": "console",
    "disaster recovery": "operating/backup",
    "encryption in transit": "operating/security",
    "hardware requirements": "operating/capacity",
    "quick start": "tutorial",
    "deduplication idempotent": "operating/promises",
    "outbox pattern": "client/transactions",
    "message ttl": "operating/retention",
    "pub sub fan out": "client/consuming",
    "getting started": "tutorial",
    "retention": "operating/retention",
    "spring boot": "clients",
    "queue per conversation": "client/lite-topics",
    "lite topic": "client/lite-topics",
    "connection refused": "operating/troubleshooting",
    "chaos testing": "operating/drills",
}
"""The words of other brokers and of the field, with which a newcomer searches."""
PROGRAM = """
import { readFileSync } from "node:fs";
import { ranking } from "./.theme/ranking.mjs";
const [sections, questions] = JSON.parse(readFileSync(0, "utf8"));
const find = ranking(sections);
const pages = questions.map((question) => find(question).slice(0, 3).map((hit) => hit.location));
console.log(JSON.stringify(pages));
"""


def sections():
    """The pages, split at their headings as the site's index has them."""
    for path in sorted(set(DOCS.rglob("*.md")) - {DOCS / "README.md"}):
        text = re.sub(r"]\(.*?\)|<!--.*?-->", "", path.read_text())
        parts = [part.partition("\n") for part in re.split(r"\n##+ ", text)]
        location = path.relative_to(DOCS).with_suffix("").as_posix()
        for title, _, body in parts:
            yield {"location": location, "page": parts[0][0], "title": title, "text": body}


def find_first_three(requests):
    done = subprocess.run(
        ["node", "--input-type=module", "--eval", PROGRAM], cwd=DOCS, check=True, timeout=60,
        input=json.dumps([list(sections()), list(requests)]), stdout=subprocess.PIPE, text=True,
    )  # fmt: skip
    return dict(zip(requests, json.loads(done.stdout), strict=True))


def test_first_hit_is_the_page_with_the_answer():
    hits = find_first_three(ANSWERS)
    assert {request: next(iter(pages), None) for request, pages in hits.items()} == ANSWERS


def test_keywords_find_their_page_among_the_first_three():
    hits = find_first_three(KEYWORDS)
    assert {words: pages for words, pages in hits.items() if KEYWORDS[words] not in pages} == {}
