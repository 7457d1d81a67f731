"""Who works in a workload, under which names, and with which values."""

from pathlib import Path

import pytest

from odradek.jepsen.workloads.spec import (
    final_workers,
    topics_for,
    workers_for,
    workloads,
)
from odradek.jepsen.workloads.worker import executor

GRPC = "h:50051"


def _workers(workload, grpc=GRPC, rate=None):
    options = {} if rate is None else {"rate": rate}
    return workers_for(workload, "h:9092", grpc, topics_for(workload), 7, Path("/histories"), options)


@pytest.mark.parametrize("workload", workloads())
def test_names_numbers_and_files_are_unique_and_roles_are_known(workload):
    specs = _workers(workload)
    for part in ("name", "number", "history", "seed"):
        assert len({getattr(spec, part) for spec in specs}) == len(specs)
    for spec in specs:
        assert spec.rate > 0 and spec.workload == workload
        executor(spec.role)


@pytest.mark.parametrize("workload", workloads())
def test_without_grpc_nobody_goes_through_its_door(workload):
    assert all(spec.api != "grpc" for spec in _workers(workload, grpc=""))
    assert all(spec.api == "kafka" for spec in final_workers(workload, "h:1", "", {}, Path("/h"), {}))


def test_both_doors_are_on_the_same_keys_of_the_queue():
    specs = _workers("queue")
    assert {spec.api for spec in specs} == {"kafka", "grpc"}
    assert len({tuple(spec.keys) for spec in specs}) == 1
    assert {spec.options["mode"] for spec in specs if spec.role == "kafka-read"} == {"assign", "subscribe"}


def test_who_takes_a_place_has_another_name_other_values_and_another_file():
    first = _workers("queue")[1]
    second = first.again()
    third = second.again()
    assert [spec.name for spec in (first, second, third)] == [
        "kafka-send-1",
        "kafka-send-1.1",
        "kafka-send-1.2",
    ]
    assert third.history == "/histories/kafka-send-1.2.jsonl"
    values = [spec.first_value for spec in (first, second, third)]
    assert values == [1_000_000_000_000, 1_001_000_000_000, 1_002_000_000_000]
    assert first.number == third.number and first.seed == third.seed


@pytest.mark.parametrize("workload", workloads())
def test_a_low_rate_leaves_something_for_every_worker(workload):
    assert all(spec.rate > 0 for spec in _workers(workload, rate=20))
