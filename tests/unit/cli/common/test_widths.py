"""Column widths: what gives way on a narrow terminal, in which order, and what never does."""

from broker_trio.cli.common.progress import cut_line
from broker_trio.cli.common.widths import fit, widths_of
from broker_trio.cli.up.view import COLUMNS

ADDRESS = "127.0.0.1:10911"
UP = (
    "nameserver-1",
    "nameserver",
    ADDRESS,
    "4194304",
    "53 MB",
    f"http://{ADDRESS}/metrics",
    "/tmp/x" * 9,
)


def up_columns(room: int) -> list[str]:
    """Which columns of `up` a terminal has room for; all that are there are whole."""
    needed = [
        widths_of(column.give, column.heading, [cell])
        for column, cell in zip(COLUMNS, UP, strict=True)
    ]
    fitted = fit(needed, [column.give == "spare" for column in COLUMNS], room)
    there = [wide is not None for wide in fitted]
    assert all(wide in {None, widths[0]} for wide, widths in zip(fitted, needed, strict=True))
    return [column.heading for column, stays in zip(COLUMNS, there, strict=True) if stays]


def test_up_keeps_address_role_and_pid_on_any_terminal() -> None:
    """Nothing is folded; what can be spared goes, the last column first."""
    everything = ["name", "role", "address", "pid", "memory", "metrics", "data"]
    assert up_columns(240) == everything
    assert up_columns(110) == everything[:6]
    assert up_columns(80) == everything[:5]
    assert up_columns(55) == everything[:4]
    assert up_columns(40) == up_columns(10) == ["role", "address", "pid"]


def test_bodies_are_cut_before_texts_are_folded_and_names_last() -> None:
    """Texts fold between words, names anywhere, and an address nowhere."""
    body = widths_of("cut", "body", ["x" * 50])
    text = widths_of("fold", "proves that", ["nothing that was acknowledged is lost"])
    name = widths_of("fold", "topic", ["orders-of-the-northern-warehouse"])
    address = widths_of("fold", "addresses", [f"0={ADDRESS}, 2={ADDRESS}"])
    number = widths_of("number", "group is at", ["12"])
    columns = [body, text, name, address, number]
    assert fit(columns, [False] * 5, 200) == [50, 37, 32, 36, 11]
    assert fit(columns, [False] * 5, 140) == [16, 37, 32, 36, 11]
    assert fit(columns, [False] * 5, 88) == [12, 12, 32, 18, 6]
    assert fit(columns, [False] * 5, 60) == [12, 8, 9, 18, 5]
    assert fit(columns, [False] * 5, 1) == [12, 6, 5, 18, 5]


def test_a_moving_line_leaves_room_for_ctrl_c() -> None:
    """A terminal shows `^C` behind it; on a full line that would begin the next one."""
    assert cut_line("x" * 100, 80).plain == "x" * 77 + "…"
    assert cut_line("short", 80).plain == "short"
