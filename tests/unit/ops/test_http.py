"""One HTTP request: what counts as a response, and that no proxy is asked for our own servers."""

import socket
from functools import partial
from pathlib import Path

import pytest
import trio

from broker_trio.ops.drill.run.monitoring import annotate
from broker_trio.ops.http import HttpResult, http_get
from tests.unit.ops.grafana import TOKEN, serving

CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2\r\nde\r\n0\r\n\r\n"


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok", HttpResult(200, b"ok")),
        (b"HTTP/1.1 503 Busy\r\n\r\nwait", HttpResult(503, b"wait")),
        (CHUNKED, HttpResult(200, b"abcde")),
        (b"", None),
        (b"nothing of the kind\r\n\r\n", None),
    ],
)
async def test_responses_are_read_with_and_without_chunks(
    data: bytes, expected: HttpResult | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What is no HTTP answer is None; a proxy would get the whole URL."""
    requests = []

    async def serve(stream: trio.SocketStream) -> None:
        requests.append(bytes(await stream.receive_some()))
        await stream.send_all(data)
        await stream.aclose()

    async with trio.open_nursery() as nursery:
        (listener,) = await nursery.start(partial(trio.serve_tcp, serve, 0, host="127.0.0.1"))
        port = listener.socket.getsockname()[1]
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{port}")
        assert await http_get(f"127.0.0.1:{port}", "/readyz") == expected
        nursery.cancel_scope.cancel()
    assert requests[0].startswith(b"GET /readyz HTTP/")


def test_grafana_is_annotated_although_the_proxy_responds_to_nothing(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    token_file = tmp_path / "token"
    token_file.write_text(TOKEN)
    with socket.create_server(("127.0.0.1", 0)) as proxy, serving() as grafana:
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.getsockname()[1]}")
        monkeypatch.setenv("no_proxy", "127.0.0.0/8")
        annotate(grafana.address, token_file, {"text": "a drill"})
        assert grafana.taken == [{"text": "a drill"}]
