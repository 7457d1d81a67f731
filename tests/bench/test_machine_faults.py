"""The gap and the section of the benchmark of vanished machines."""

import shutil

import pytest
from tests.bench import machine_faults, report
from tests.bench.definitions import KAFKA, ODRADEK, RABBITMQ
from tests.bench.host_writers import longest_gap


@pytest.mark.parametrize(
    ("times", "gap"),
    [
        ([1, 9, 16, 17, 19], 7),  # open at the start; the longer one before does not count
        ([10, 11, 13, 12, 19], 6),  # threads note their times in any order
        ([10, 11, 12], 8),  # still open at the end
        ([], 10),
    ],
)
def test_the_gap_is_the_longest_that_reaches_into_the_fault(times, gap):
    assert longest_gap(times, start=10, end=20) == gap


def test_the_section_compares_odradek_with_the_rival_of_each_protocol(tmp_path, monkeypatch):
    for name in "PAGE", "README":
        shutil.copy(getattr(report, name), tmp_path / name)
        monkeypatch.setattr(report, name, tmp_path / name)
    samples = {"topic": {KAFKA: [12, 10, 40], ODRADEK: [2]}, "queue": {RABBITMQ: [1], ODRADEK: [4]}}
    report.write_tables("machines", {}, "from one round", machine_faults.table(samples, aligned=False))
    page = report.PAGE.read_text()
    assert "| What | unit | RabbitMQ | Kafka | Odradek | × RabbitMQ | × Kafka |\n" in page
    assert (
        "| topic | s |  | 12 | 2 |  | 6 |\n| queue | s | 1 |  | 4 | 0.25 |  |\n\n## Consumer groups" in page
    )
