"""When a master stops leaving the uploads to its slave."""

from types import SimpleNamespace

from broker_trio.ops.backup.bucket.turns import PIECE_S_MAX, SlaveUploads


def test_uploads_have_stalled_only_once_the_newest_mark_is_old() -> None:
    now_s, marks = [0.0], []
    uploads = SlaveUploads(SimpleNamespace(monotonic=lambda: now_s[0]))
    lineage = SimpleNamespace(list_begun=lambda _offset: marks)

    def look_after(seconds: float) -> tuple[bool, bool]:
        now_s[0] += seconds
        return uploads.are_running(lineage, 0), uploads.have_stalled()

    assert look_after(PIECE_S_MAX) == (False, False), "the slave has begun nothing"
    marks.append("first piece")
    assert look_after(0) == look_after(PIECE_S_MAX - 1) == (True, False)
    assert look_after(1) == (False, True)
    marks.append("second piece")
    assert look_after(0) == (True, False)
