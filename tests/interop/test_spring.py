"""An application with Apache's starter for Spring Boot sends, commits and consumes in order."""

import sys

from tests.interop import cache
from tests.interop.grpc.clients import no_dns
from tests.interop.secured.site import java_program, outcomes

SPRING = cache.HERE / "spring"


def test_template_sends_what_the_listener_consumes(ours, topic, tmp_path):
    create = [sys.executable, "-m", "broker_trio", "topic", "create", topic, "--queues", "1"]
    cache.run([*create, "-n", ours.nameserver])
    command = java_program(
        SPRING / "SpringShop.java", SPRING / "pom.xml", tmp_path, no_dns(tmp_path)
    )
    settings = {
        "topic": topic,
        "rocketmq.name-server": ours.nameserver,
        "rocketmq.producer.group": "shop",
        "rocketmq.producer.send-message-timeout": 20_000,
    }
    command += [f"--{name}={value}" for name, value in settings.items()]
    assert outcomes(command) == ["placed", "paid", "packed", "committed"]
