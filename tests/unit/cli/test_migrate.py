"""`migrate config` turns a broker.conf into our file, and `migrate check` exits by its verdict."""

import json
import shlex
import tomllib

import pytest

from broker_trio.cli import migrate
from broker_trio.model.pair import SettingDifference
from broker_trio.ops.migration.comparison import BrokerComparison, ContentDifference
from tests.unit.cli.commands import Run, invoke
from tests.unit.cli.pair.fake_follower import MASTER, NAME, SLAVE, FakeFollower

CONF = """\
# comment
brokerClusterName = Shop
brokerName=broker-"b"
brokerId = 0
brokerIP1=10.0.0.11
namesrvAddr=10.0.0.1:9876;10.0.0.2:9876
deleteWhen = 04;16
fileReservedTime = 120\x20
brokerRole = SYNC_MASTER
flushDiskType = SYNC_FLUSH
autoCreateTopicEnable=false
messageDelayLevel=1s 2m 1d
diskMaxUsedSpaceRatio=80
storePathRootDir=/data/store
storePathCommitLog=/fast/commitlog
storePathIndex=/data/store/index/
sendMessageThreadPoolNums=64
"""


@pytest.fixture
def conf(tmp_path):
    path = tmp_path / "broker.conf"
    path.write_bytes("# 配置\n".encode("gbk") + CONF.encode())
    return str(path)


def test_config_translates_each_setting_or_names_it(conf):
    done = invoke("migrate", "config", conf, code=0)
    assert tomllib.loads(done.stdout) == {
        "broker_name": 'broker-"b"', "cluster_name": "Shop", "data": "/data/store",
        "listen": "10.0.0.11:10911", "nameservers": ["10.0.0.1:9876", "10.0.0.2:9876"],
        "store": {
            "delay_levels_s": [1, 120, 86_400], "delete_when_hours": [4, 16],
            "disk_used_ratio_delete": 0.8, "flush_disk_type": "SYNC_FLUSH", "retention_hours": 120,
        },
        "topics": {"auto_create_topic_enable": False},
    }  # fmt: skip
    assert "note: sendMessageThreadPoolNums: no equivalent" in done.stderr
    reported = json.loads(invoke("migrate", "config", conf, "--json", code=0).stdout)
    assert reported["notes"].keys() == {
        "brokerRole",
        "storePathCommitLog",
        "sendMessageThreadPoolNums",
    }
    assert ["allow_insecure_listen" in problem for problem in reported["problems"]] == [True]


def test_config_for_a_slave_has_neither_the_masters_address_nor_its_store(conf):
    tree = tomllib.loads(invoke("migrate", "config", conf, "--follow", MASTER, code=0).stdout)
    assert tree["classic"] == {"follow": MASTER}
    assert not tree.keys() & {"listen", "data"}


@pytest.mark.parametrize(
    "line", ["fileReservedTime=long", "messageDelayLevel=5x", "flushDiskType=SOON", "listenPort=x"]
)
def test_config_refuses_an_invalid_value(tmp_path, line):
    (tmp_path / "broker.conf").write_text(line)
    done = invoke("migrate", "config", str(tmp_path / "broker.conf"), code=1)
    assert (done.stdout, line.partition("=")[2] in done.stderr) == ("", True)


@pytest.mark.parametrize("name", ["broker.conf", "broker.toml", "my broker.conf"])
def test_hint_for_a_broker_conf_converts_it_and_overwrites_nothing(tmp_path, name):
    text = f"brokerName=broker-b\nstorePathRootDir={tmp_path}/store\n"
    before = {tmp_path / "broker.toml": "# mine", tmp_path / name: text}
    for path, content in before.items():
        path.write_text(content)
    done = invoke("broker", "--config", str(tmp_path / name), "--check", code=1)
    _, *hint = shlex.split(done.stderr.partition(" next: ")[2])
    invoke(*hint, code=0)
    invoke("broker", "--config", hint[-1], "--check", code=0)
    assert "exists already" in invoke(*hint, code=3).stderr
    assert before == {path: path.read_text() for path in before}


@pytest.mark.parametrize(
    ("program", "text", "expected"),
    [
        ("broker", 'namesrvAddr = "a:9876"', "namesrvAddr is Apache's name; ours is nameservers"),
        ("broker", "[store]\nfileReservedTime = 9", "ours is retention_hours, in [store]"),
        ("broker", 'brokerIP1 = "10.0.0.1"', "ours is listen"),
        ("broker", 'data = "d"\nbrokerName = broker-a', "text needs quotes"),
        ("proxy", 'namesrvAddr = "a:9876"', "ours is nameservers"),
        ("nameserver", "listenPort = 9876", "ours is listen"),
        ("nameserver", "fileReservedTime = 9", "no key named fileReservedTime"),
    ],
)
def test_our_file_with_a_key_of_apaches_gets_our_key_named(tmp_path, program, text, expected):
    (tmp_path / "my.toml").write_text(text)
    done = invoke(program, "--config", str(tmp_path / "my.toml"), "--check", code=1)
    assert expected in done.stderr
    assert "migrate" not in done.stderr


@pytest.mark.parametrize(
    "data",
    [
        CONF.replace("\n", "\r\n").encode("utf-8-sig"),
        (CONF + "aclEnable=False").encode(),
    ],
    ids=["windows", "letter-case"],
)
def test_config_reads_a_file_of_any_editor_like_the_clean_one(conf, tmp_path, data):
    (tmp_path / "other.conf").write_bytes(data)
    done = invoke("migrate", "config", str(tmp_path / "other.conf"), code=0)
    assert invoke("migrate", "config", conf, code=0).output == done.output


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"", "is empty"),
        (b'broker_name = "a"', "no setting of Apache's"),
        (b"fileReservedTime=168 # a week", "move the comment"),
        (b"brokerName=a  # checked", "move the comment"),
        (b"autoCreateTopicEnable=true # for now", "move the comment"),
        (b'brokerName="a"', "reads quotes as part"),
        (b"fileReservedTime=7d", "not a whole number"),
        (b"\xef\xbb\xbf\nstorePathRootDir=/gr\xf6\xdfe", "line 2 is not UTF-8"),
        (CONF.encode("utf-16"), "save it as UTF-8"),
        (CONF.encode("utf-16-le"), "save it as UTF-8"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_config_names_the_cause_instead_of_guessing(tmp_path, data, cause):
    (tmp_path / "broker.conf").write_bytes(data)
    done = invoke("migrate", "config", str(tmp_path / "broker.conf"), code=1)
    assert done.stdout == ""
    assert cause in done.stderr


@pytest.fixture
def run():
    return Run(FakeFollower().connect, ("-n", "127.0.0.1:9876"))


SHORTER = SettingDifference("fileReservedTime", "120", "72", "store.retention_hours", True)
SMALLER = SettingDifference("maxMessageSize", "9", "8", "store.message_size_max")


@pytest.mark.parametrize(
    ("differences", "settings", "words", "code", "verdict"),
    [
        ([], [SMALLER], (), 0, "equal"),
        ([], [SHORTER], (), 1, "weaker"),
        ([], [SHORTER], ("--accept-settings",), 0, "equal"),
        ([ContentDifference("queue", "T/0 end", 2, 5)], [], (), 1, "different"),
    ],
)
def test_check_exits_by_its_verdict(run, monkeypatch, differences, settings, words, code, verdict):
    async def compared(*_arguments, **_options):
        return BrokerComparison(differences, settings, {"queue": 1}, 0)

    monkeypatch.setattr(migrate, "compare_brokers", compared)
    reported = run.json("migrate", "check", f"{NAME}/1", *words, code=code)
    assert (reported["verdict"], reported["apache"], reported["ours"]) == (verdict, MASTER, SLAVE)
    shown = run("migrate", "check", SLAVE, *words, code=code).stdout
    assert all(one.name in shown for one in (*differences, *settings))


def test_check_of_a_broker_that_follows_nobody_needs_the_other_address(run):
    assert "--apache HOST:PORT" in run("migrate", "check", MASTER, code=2).stderr


def test_check_of_an_unreachable_broker_exits_4():
    async def refused(_address):
        raise ConnectionRefusedError

    Run(refused, ("-n", "127.0.0.1:9876"))("migrate", "check", SLAVE, "--apache", MASTER, code=4)
