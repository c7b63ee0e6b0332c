"""`connect()` without nameservers finds its cluster as the command line does."""

import pytest

from broker_trio import InvalidArgument, connect

PROFILES = """
[default]
nameservers = "home:9876"
user = "ada"
secret_file = "secret"

[shop]
nameservers = "rocketmqs://shop:9876"
"""


@pytest.fixture(autouse=True)
def variables(monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    for name in ("NAMESERVER", "PROFILE", "USER", "SECRET_FILE", "TLS", "CA_FILE"):
        monkeypatch.delenv(f"BROKER_TRIO_{name}", raising=False)

    def set_all(**named):
        for name, value in named.items():
            monkeypatch.setenv(f"BROKER_TRIO_{name}", value)

    return set_all


def target_of(client):
    return client.nameservers, client.options.user, bool(client.options.tls)


def test_without_anything_it_is_the_local_cluster():
    assert target_of(connect()) == (("127.0.0.1:9876",), "", False)


def test_variables_name_the_cluster_unless_the_program_does(variables):
    variables(NAMESERVER="rocketmqs://a;b:1", USER="shop", SECRET_FILE="secret")
    assert target_of(connect()) == (("a:9876", "b:1"), "shop", True)
    assert target_of(connect(user="own", secret="s")) == (("a:9876", "b:1"), "own", True)
    assert target_of(connect("other")) == (("other:9876",), "", False)


def test_the_default_profile_signs_only_for_its_own_cluster(variables, tmp_path):
    (tmp_path / "broker-trio").mkdir()
    for name, text in (("profiles.toml", PROFILES), ("secret", "only-in-tests")):
        (tmp_path / "broker-trio" / name).touch(0o600)
        (tmp_path / "broker-trio" / name).write_text(text)
    assert target_of(connect()) == (("home:9876",), "ada", False)
    variables(NAMESERVER="other")
    assert target_of(connect()) == (("other:9876",), "", False)
    variables(NAMESERVER="", PROFILE="shop")
    assert target_of(connect()) == (("shop:9876",), "", True)


@pytest.mark.parametrize(
    ("named", "text"),
    [
        ({"NAMESERVER": "a:port"}, "BROKER_TRIO_NAMESERVER: "),
        ({"NAMESERVER": "rocketmqs://a", "TLS": "0"}, "asks for TLS"),
        ({"TLS": "maybe"}, "write true or false"),
        ({"USER": "shop"}, "BROKER_TRIO_SECRET_FILE"),
        ({"PROFILE": "absent"}, "no profile absent"),
    ],
)
def test_a_wrong_variable_is_named(variables, named, text):
    variables(**named)
    with pytest.raises(InvalidArgument, match=text):
        connect()
