"""Two clusters and three drivers, each started when the first test asks for it.

Tests kill masters and restart proxies, so each file has its own clusters.
"""

import functools
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing

import pytest

from broker_trio.cli.up.secure import SecureFiles
from tests.interop.driver import LineProcess
from tests.interop.grpc.clients import LANGUAGES, GrpcClient, start_driver
from tests.interop.grpc.site import GrpcSite


@pytest.fixture(scope="session")
def secure_files(tmp_path_factory: pytest.TempPathFactory) -> SecureFiles:
    files = SecureFiles(tmp_path_factory.mktemp("secure"))
    files.make()
    return files


@pytest.fixture(scope="module")
def open_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GrpcSite]:
    with ExitStack() as stack:
        yield GrpcSite(tmp_path_factory.mktemp("open"), None, stack)


@pytest.fixture(scope="module")
def secured_site(tmp_path_factory, secure_files) -> Iterator[GrpcSite]:
    with ExitStack() as stack:
        yield GrpcSite(tmp_path_factory.mktemp("secured"), secure_files, stack)


@pytest.fixture(params=["open", "secured"])
def site(request: pytest.FixtureRequest) -> GrpcSite:
    return request.getfixturevalue(f"{request.param}_site")


@pytest.fixture(params=LANGUAGES)
def language(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="session")
def driver_of(tmp_path_factory, secure_files) -> Iterator[Callable[[str], LineProcess]]:
    with ExitStack() as stack:

        @functools.cache
        def driver(language: str) -> LineProcess:
            home, ca_file = tmp_path_factory.mktemp(language), secure_files.directory / "ca.pem"
            return stack.enter_context(closing(start_driver(language, home, ca_file)))

        yield driver


@pytest.fixture
def start(driver_of) -> Iterator[Callable[..., GrpcClient]]:
    """`start(language, site, kind, *topics, **options)` gives a client until the test ends."""
    with ExitStack() as stack:

        def client(language: str, site: GrpcSite, kind: str, *topics: str, **options) -> GrpcClient:
            options = {**site.access, "topics": ",".join(topics), **options}
            if language == "node" and "tls" in options:  # Node.js refuses TLS to an IP address.
                options["endpoint"] = str(options["endpoint"]).replace("127.0.0.1", "localhost")
            given = {name: value for name, value in options.items() if value is not None}
            return stack.enter_context(closing(GrpcClient(driver_of(language), kind, given)))

        yield client
