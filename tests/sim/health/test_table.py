"""Each state of the manual's table of failures shows in the checks that the table names, and no longer when it ends."""

import subprocess
from typing import NamedTuple

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families
from tests.sim.health.checks import Verdict, sound_cluster
from tests.sim.health.states import SCENARIOS, SINGLE, fill, log_dirs
from tests.support.clients.toolchains import needed
from tests.support.places import ROOT

RULES = ROOT / "deploy/monitoring/alerts.yaml"
RECOVERY_S = 20
WELL = Verdict("good", set())
#: The scenarios that `make test` runs.
BASIC = {
    "records_fill_all_disks-single",
    "the_raft_log_hangs-single",
    "tasks_use_up_their_attempts-single",
    "a_queue_has_no_worker-single",
    "a_queue_is_idle-single",
}


class Row(NamedTuple):
    health: str
    tone: str
    alert: str
    ready: str


def _table():
    page = (ROOT / "docs/reference/nodes.md").read_text()
    section = page.partition("## Which check shows which failure")[2].partition("\n## ")[0]
    rows = [line.strip("| ").split(" | ") for line in section.splitlines() if line.startswith("|")]
    return {state: Row(*cells) for state, *cells in rows[2:]}


TABLE = _table()


def assert_well(stage):
    assert stage.health().report()["healthy"]
    assert stage.doctor() == WELL, stage.findings()
    assert stage.console() == WELL
    for node in stage.cluster.nodes:
        assert stage.probes(node) == {"live", "ready", "in-sync"}


def test_each_state_has_a_scenario():
    assert {one.state for one in SCENARIOS.values()} == {"", *TABLE}
    assert BASIC.issubset(SCENARIOS)


@pytest.mark.ci
@pytest.mark.parametrize(
    "name",
    [pytest.param(name, marks=() if name in BASIC else pytest.mark.ci) for name in SCENARIOS],
)
def test_the_checks(name):
    state, layout, play = SCENARIOS[name]
    with sound_cluster(layout) as stage:
        for node in play(stage):
            if not state:
                assert_well(stage)
                continue
            row = TABLE[state]
            assert stage.health().report()["healthy"] == (row.health == "passes")
            for verdict in stage.doctor(), stage.console():
                assert verdict.tone == row.tone and row.alert in verdict.alerts, stage.findings()
            probes = stage.probes(node)
            assert ("ready" in probes) == (row.ready == "yes")
            assert ("live" in probes) == node.is_running
        stage.wait(RECOVERY_S)
        assert_well(stage)


def test_a_single_node_logs_a_disk_that_hangs_although_nobody_asks(caplog):
    with sound_cluster(SINGLE) as stage:
        for log_dir in log_dirs(stage.node):
            log_dir.flusher.hang()
        stage.send("t")
        stage.wait(5)
        assert "takes no writes: its disk hangs" in caplog.text
        for log_dir in log_dirs(stage.node):
            log_dir.flusher.resume()
        stage.wait(2)
        assert "takes writes again" in caplog.text


@pytest.mark.ci
@pytest.mark.parametrize(("full", "may_stop"), [([1], [1]), ([1, 2, 3], [1, 2, 3])])
def test_a_full_node_may_stop_but_stands_in_for_no_other(full, may_stop):
    with sound_cluster("combined") as stage:
        fill(stage, [stage.cluster.nodes[one - 1] for one in full])
        report = stage.health().report()
        assert (report["nodes_refusing_writes"], report["nodes_that_may_stop"]) == (full, may_stop)


PHASE_MINUTES = (5, 20, 70)
"""How long Prometheus sees the sound cluster, the state, and the time after it. Alerts are read at each end."""


def _series(stage, end_minute):
    """Scrape all nodes. Points in time are moved so that the scrape is at that minute of promtool's clock."""
    shift_s = end_minute * 60 - stage.now_ms() / 1000
    rules = RULES.read_text()
    found = {}
    for node_id, page in stage.scrape().items():
        for family in text_string_to_metric_families(page):
            for name, labels, value, *_ in family.samples:
                if name in rules:
                    pairs = ",".join(f'{key}="{text}"' for key, text in labels.items())
                    is_time = name.endswith("_timestamp_seconds") and value
                    found[f'{name}{{instance="{node_id}",job="o",{pairs}}}'] = value + shift_s * bool(is_time)
    return found


def _rule_test(name):
    """Play a scenario, and return a test for promtool that has the nodes' own metrics as its input."""
    state, layout, play = SCENARIOS[name]
    before, during, after = (sum(PHASE_MINUTES[: count + 1]) - 1 for count in range(3))
    with sound_cluster(layout) as stage:
        phases = [_series(stage, before)]
        phases += [_series(stage, during) for _ in play(stage)]
        stage.wait(RECOVERY_S)
        phases.append(_series(stage, after))
    series = []
    for one in sorted(set().union(*phases)):
        # The counters of a new queue or topic have been 0.
        absent = "0" if "_total{" in one or "_current_offset{" in one else "stale"
        values = (f"{phase.get(one, absent)} " * minutes for phase, minutes in zip(phases, PHASE_MINUTES))
        series.append({"series": one, "values": "".join(values).strip()})
    checks = [{"expr": "ALERTS", "eval_time": f"{before}m"}, {"expr": "ALERTS", "eval_time": f"{after}m"}]
    if state:
        firing = f'group(ALERTS{{alertname="{TABLE[state].alert}",alertstate="firing"}})'
        checks.append(
            {"expr": firing, "eval_time": f"{during}m", "exp_samples": [{"labels": "{}", "value": 1}]}
        )
    else:
        checks.append({"expr": "ALERTS", "eval_time": f"{during}m"})
    return {"name": name, "interval": "1m", "input_series": series, "promql_expr_test": checks}


@pytest.mark.long
@pytest.mark.parametrize("name", SCENARIOS)
def test_the_alerts(name, tmp_path):
    promtool = needed("promtool", "it evaluates the alert rules")
    tests = {"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": [_rule_test(name)]}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump(tests))
    done = subprocess.run(
        [promtool, "test", "rules", tmp_path / "test.yaml"], capture_output=True, check=False
    )
    assert done.returncode == 0, (done.stdout + done.stderr).decode()
