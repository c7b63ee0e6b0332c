"""The format of the trace topic, to which clients of any age and anybody else may write."""

from broker_trio.wire.records.traces import TraceStep, decode_steps, encode_step, in_order, keys_of


def body(text: str) -> bytes:
    return text.replace("|", "\x01").replace(";", "\x02").encode()


def test_a_users_text_cannot_add_a_field_or_a_step() -> None:
    """Separators become spaces, and a long text is cut."""
    step = TraceStep(kind="Pub", message_id="M", tag="a\x01b\x02Pub", keys="k" * 30_000, size=7)
    (found,) = decode_steps(encode_step(step), "")
    assert (found.tag, len(found.keys), found.size, found.topic) == ("a b Pub", 1_000, 7, "")
    assert len(" ".join(keys_of(step))) == 1_000


def test_unreadable_steps_do_not_hide_the_others() -> None:
    """Unknown kinds, words for numbers, missing ids and bytes that are no text are left out."""
    text = body("Other|1;Recall|soon|r|g|t|M|true;Pub|1;;Recall|5|r|g|t|M|true|more;") + b"\xff"
    assert [(step.event, step.at_ms) for step in decode_steps(text, "")] == [("recalled", 5)]


def test_steps_are_completed_ordered_and_shown_once() -> None:
    """Older clients give a SubAfter neither time nor group, and a trace may be stored twice."""
    text = body("SubAfter|d|M|7|false|k|2;SubBefore|100|r|g|d|M|1|k;")
    steps = in_order(decode_steps(text, "h:1") + decode_steps(text, "h:2"))
    assert [(step.event, step.at_ms, step.group, step.retries) for step in steps] == [
        ("received", 100, "g", 1),
        ("failed", 107, "g", 1),
    ]
