"""Checks that no alert fires or resolves because one scrape was missed."""

from pathlib import Path

import pytest

from grafana.src.alerts import ALERTS
from grafana.src.alerts.alert import AlertRule
from grafana.src.scrapes import INTERVAL_MAX_S
from tests.unit.grafana.missed_scrapes import STEP_S, assert_undisturbed

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("scrape_s", [STEP_S, INTERVAL_MAX_S])
@pytest.mark.parametrize("alert", ALERTS, ids=lambda alert: alert.name)
def test_a_missed_scrape_neither_fires_nor_resolves_it(
    alert: AlertRule, scrape_s: int, tmp_path: Path
) -> None:
    assert_undisturbed(tmp_path, [*alert.fires, alert.silent], [alert.name], scrape_s)
