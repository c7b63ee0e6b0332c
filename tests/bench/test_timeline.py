"""The timeline finds every step of a send in a real pair."""

import xml.etree.ElementTree as ET

import pytest

from tests.bench import timeline


@pytest.mark.bench
def test_response_leaves_only_after_both_fsyncs(tmp_path):
    events_us = timeline.main(["--sends", "100", "--output", str(tmp_path / "timeline.svg")])
    fsyncs_end_us = max(events_us["master _publish begins"], events_us["slave _publish begins"])
    assert fsyncs_end_us < events_us["master _send_outbox begins"] < events_us[timeline.RECEIVED]
    bars = ET.parse(tmp_path / "timeline.svg").findall("{*}rect")[1:]
    assert len(bars) == len(timeline.STEPS)
