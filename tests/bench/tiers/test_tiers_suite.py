"""The loads of the suite run at their smallest size, and the suite writes its section of the page."""

import shutil
import socket
import time

import pytest
from tests.bench import report
from tests.bench.definitions import KAFKA, ODRADEK
from tests.bench.tiers import loads, suite
from tests.bench.tiers.slow_link import SlowLink
from tests.support.places import ROOT
from tests.support.processes.servers import HOST

LOADS = {load.name: load for scenario in loads.SCENARIOS for load in scenario.loads}


@pytest.mark.parametrize(
    "name",
    [
        pytest.param("writes-latency", marks=pytest.mark.ci),
        pytest.param("folder-seek", marks=pytest.mark.ci),
        pytest.param("memory", marks=pytest.mark.long),
        pytest.param("start-1000", marks=pytest.mark.long),
        pytest.param("minio-seek", marks=pytest.mark.long),
        pytest.param("downloads-consume", marks=pytest.mark.long),
    ],
)
@pytest.mark.timeout(600)
def test_a_load_measures_each_of_its_lines(name, tmp_path):
    options = suite.arguments(f"--only {name} --no-kafka --rounds 1 --scale {suite.SMALLEST_SCALE}".split())
    turns = suite.measure(options.scenarios[0], options, tmp_path / "nodes")
    assert not turns.failures
    (values,) = turns.samples[name][ODRADEK]
    assert len(values) == len(LOADS[name].lines)


def test_the_link_delays_and_counts_a_request_once_however_many_pieces_it_has():
    with socket.create_server((HOST, 0)) as listener, SlowLink(listener.getsockname()[1]) as link:
        link.delay_s = 0.02
        with socket.create_connection((HOST, link.port)) as client, listener.accept()[0] as server:
            began_s = time.monotonic()
            for _ in range(2):
                for sender, receiver in (client, server), (client, server), (server, client):
                    sender.sendall(b"x")
                    assert receiver.recv(1) == b"x"
            assert time.monotonic() - began_s >= 2 * link.delay_s
    assert (link.requests, link.received_bytes) == (2, 2)


@pytest.mark.parametrize(("share", "verdict"), [(0.95, True), (0.85, False)])
def test_writes_with_tiers_must_keep_most_of_the_rate(share, verdict):
    rows = report.rows_of([LOADS["writes-rate"]], {"writes-rate": {ODRADEK: [[100, 100 * share, share]]}})
    assert [row.verdicts() for row in rows] == [{}, {}, {"≥ 0.9": verdict}]


def test_the_section_has_every_line_and_leaves_the_rest_of_the_page(tmp_path, monkeypatch):
    for name in "PAGE", "README":
        shutil.copy(getattr(report, name), tmp_path / name)
        monkeypatch.setattr(report, name, tmp_path / name)
    heading = report.OWN_SECTIONS["tiers"][0]
    before = report.PAGE.read_text(encoding="utf-8").partition(heading)[0]

    def samples(load):
        values = {ODRADEK: 6} | dict.fromkeys(load.rivals, 4)
        return {column: [[value] * len(load.lines)] * 3 for column, value in values.items()}

    results = {"facts": {}, "samples": {name: samples(load) for name, load in LOADS.items()}}
    suite.write_section(results)
    rest, section = report.PAGE.read_text(encoding="utf-8").split(heading)
    assert rest == before
    assert "| Reading 100 partitions | MB/s | 4 | 6 | 1.5 |\n" in section
    assert all(f"| {line.words}" in section for load in LOADS.values() for line in load.lines)

    del results["samples"]["folder-1"][KAFKA]
    with pytest.raises(SystemExit, match="Figures are missing"):
        suite.write_section(results)


def test_the_method_explains_every_load():
    method = (ROOT / "docs/benchmark-method.md").read_text(encoding="utf-8")
    assert [name for name in LOADS if f"`{name}`" not in method] == []
