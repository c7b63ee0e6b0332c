"""The console behind a reverse proxy, which rewrites Host and hides the visitors' addresses."""

import pytest

from broker_trio.console.config import ConsoleAuth, ConsoleConfig, check
from broker_trio.console.sessions import ATTEMPTS_OF_ADDRESS_MAX

from .served import ADMIN, served

pytestmark = pytest.mark.rocketmq(accounts=[ADMIN])

SETTINGS = {"hosts": ("console.example",), "auth": ConsoleAuth(mode="enforcing")}
ORIGIN = "http://console.example:8080"


async def test_form_passes_if_host_has_lost_its_port_or_is_forwarded(rocketmq):
    async with served(rocketmq, **SETTINGS) as web:
        for headers in ({"host": "console.example"}, {"x_forwarded_host": "console.example:8080"}):
            assert (await web.sign_in(ADMIN, origin=ORIGIN, **headers)).status == 303
        for origin in ("http://other.example:8080", "http://console.example.other", "null"):
            assert (await web.sign_in(ADMIN, origin=origin, host="console.example")).status == 403


async def test_form_that_is_refused_for_a_rewritten_host_names_the_cause(web):
    response = await web.sign_in(ADMIN, origin=ORIGIN)
    assert response.status == 403
    assert f"came from '{ORIGIN}' and asks for '{web.address}'" in response.text
    assert "proxy_set_header Host $http_host;" in response.text


async def test_cookie_is_secure_if_tls_ends_at_the_reverse_proxy(web):
    assert "Secure" not in (await web.sign_in(ADMIN)).headers["set-cookie"]
    assert "; Secure" in (await web.sign_in(ADMIN, x_forwarded_proto="https")).headers["set-cookie"]


@pytest.mark.parametrize(("trusted", "expected"), [("127.0.0.1", 303), ("192.0.2.0/24", 429)])
async def test_only_a_trusted_proxy_tells_visitors_apart(rocketmq, trusted, expected):
    mistyped = ADMIN | {"secret": "not the secret"}
    async with served(rocketmq, forwarded_from=(trusted,), **SETTINGS) as web:
        for number in range(ATTEMPTS_OF_ADDRESS_MAX):
            await web.sign_in(mistyped, x_forwarded_for=f"203.0.113.{number}, 198.51.100.1")
        assert (await web.sign_in(ADMIN, x_forwarded_for="198.51.100.1")).status == 429
        assert (await web.sign_in(ADMIN, x_forwarded_for="198.51.100.2")).status == expected
        assert (await web.get("/sign-in", x_forwarded_for="no address")).status == 200


def test_forwarded_from_that_is_no_network_is_refused():
    (problem,) = check(ConsoleConfig(forwarded_from=("balancer",)))
    assert problem.startswith("forwarded_from: 'balancer'")
