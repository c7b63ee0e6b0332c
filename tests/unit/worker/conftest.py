import pytest

from broker_trio.testing.options import Options
from broker_trio.testing.threaded import open_threaded
from tests.unit.worker.services import Service


@pytest.fixture(scope="module")
def threaded_cluster():
    with open_threaded(Options()) as running:
        yield running


@pytest.fixture(
    params=[
        ("asyncio", "cluster"),
        pytest.param(("asyncio", "pop"), marks=pytest.mark.medium),
        pytest.param(("trio", "cluster"), marks=pytest.mark.medium),
        pytest.param(("trio", "pop"), marks=pytest.mark.medium),
    ],
    ids="-".join,
)
def service(request, threaded_cluster, monkeypatch):
    monkeypatch.setattr("broker_trio.client.consume.subscribe.CAUGHT_UP_S", 0.005)
    return Service(threaded_cluster, *request.param)


@pytest.fixture(params=["async", "plain"])
def style(request):
    """Of a handler, for `in_style`."""
    return request.param
