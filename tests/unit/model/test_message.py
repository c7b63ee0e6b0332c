"""Tests the attributes that a decoded message derives from its fields and properties."""

from broker_trio.model.message import MessageExt


def message(**properties):
    return MessageExt(
        topic="T",
        queue_id=0,
        queue_offset=0,
        physical_offset=1000,
        store_host="127.0.0.1:10911",
        properties=properties,
    )


def test_properties_have_names():
    """Tags, keys and the unique key come from the properties."""
    full = message(TAGS="TagA", KEYS="k1  k2", UNIQ_KEY="U1")
    assert (full.tags, full.keys, full.uniq_key) == ("TagA", ["k1", "k2"], "U1")
    bare = message()
    assert (bare.tags, bare.keys, bare.uniq_key) == (None, [], None)


def test_a_message_has_its_producer_s_id_and_one_of_its_offset():
    """The producer's where it gave one, else the offset's, which is always there as well."""
    position = "7F00000100002A9F00000000000003E8"
    assert (message().message_id, message().offset_message_id) == (position, position)
    named = message(UNIQ_KEY="U1")
    assert (named.message_id, named.offset_message_id) == ("U1", position)
