"""A command reports success only for a message that has reached the broker's durability."""

import json

import pytest

from broker_trio.model.codes import RequestCode, ResponseCode

DEADLINE = "1"
"""Seconds, in which even a busy machine gets the response to the first attempt."""


def respond_late(cluster, count):
    """The next `count` sends are stored, but the slave does not confirm them."""
    store = cluster._store

    def store_late(name, command):
        response = store(name, command)
        if len(cluster.stored) <= count:
            response.code = ResponseCode.FLUSH_SLAVE_TIMEOUT
        return response

    cluster._store = store_late


def test_incomplete_line_is_sent_again_before_the_next(cluster, run):
    respond_late(cluster, 1)
    result = run("produce", "orders", "--json", stdin="a\nb\n", code=0)
    receipts = [json.loads(line) for line in result.stdout.splitlines()]
    assert [(one["status"], one["attempts"]) for one in receipts] == [
        ("SUCCESS", 2),
        ("SUCCESS", 1),
    ]
    assert [body for _, _, body, _ in cluster.stored] == [b"a", b"a", b"b"]


@pytest.mark.medium
def test_line_that_stays_incomplete_prints_no_receipt_that_looks_like_a_success(cluster, run):
    respond_late(cluster, 1_000)
    result = run("produce", "orders", "--deadline", DEADLINE, stdin="a\n", code=5)
    assert "offset" not in result.stdout


@pytest.mark.medium
def test_line_that_stays_incomplete_has_a_receipt_and_an_unknown_outcome(cluster, run, tmp_path):
    respond_late(cluster, 1_000)
    rejected = tmp_path / "rejected"
    words = ("produce", "orders", "--json", "--deadline", DEADLINE, "--rejected", str(rejected))
    result = run(*words, stdin="a\n", code=5)
    assert json.loads(result.stdout.splitlines()[0])["status"] == "FLUSH_SLAVE_TIMEOUT"
    assert "unknown: line 1: message " in result.stderr
    assert "0 stored, 0 refused, 0 not sent, 1 of unknown outcome" in result.output
    assert not rejected.exists()


@pytest.mark.medium
def test_each_line_of_a_batch_that_stays_incomplete_has_its_receipt(cluster, run):
    store = cluster._store

    def store_late_from_first_batch(name, command):
        response = store(name, command)
        if len(cluster.stored) > 32:
            response.code = ResponseCode.FLUSH_SLAVE_TIMEOUT
        return response

    cluster._store = store_late_from_first_batch
    result = run("produce", "orders", "--json", "--deadline", DEADLINE, stdin="a\n" * 34, code=5)
    statuses = [json.loads(line)["status"] for line in result.stdout.splitlines()]
    assert statuses == ["SUCCESS"] * 32 + ["FLUSH_SLAVE_TIMEOUT"] * 2
    assert "unknown: lines 33 to 34: " in result.stderr


@pytest.mark.parametrize(("flags", "code"), [((), 5), (("--resend-unknown",), 0)])
def test_line_without_a_response_is_sent_again_only_on_request(cluster, run, flags, code):
    respond, closed = cluster.respond, []

    def close_once(address, command):
        if command.code == RequestCode.SEND_MESSAGE_V2 and not closed:
            closed.append(command)
            return None
        return respond(address, command)

    cluster.respond = close_once
    run("produce", "orders", *flags, stdin="a\n", code=code)
    assert len(cluster.stored) == len(flags)


@pytest.mark.medium
def test_single_message_that_stays_incomplete_has_an_unknown_outcome(cluster, run):
    respond_late(cluster, 1_000)
    result = run("message", "send", "orders", "a", "--timeout", DEADLINE, code=5)
    assert "may be lost: FLUSH_SLAVE_TIMEOUT" in result.output
    assert "broker-trio doctor" in result.output


@pytest.mark.medium
def test_benchmark_counts_an_incomplete_send_as_an_error(cluster, run):
    respond_late(cluster, 1_000)
    run("bench", "produce", "load", "--count", "2", "--warm-up", "0", code=1)
