"""A plan of what the machine is able to do, and the files that a run leaves."""

from pathlib import Path

from odradek.jepsen.nemesis.schedule import Step
from odradek.jepsen.run.options import Options
from odradek.jepsen.run.session import asked_of, steps_of


def _options(**more):
    return Options(seed=5, folder=Path("x"), seconds=60, **more)


def test_the_plan_holds_what_must_be_there():
    steps = steps_of(_options(at_least={"power-all": 2, "all": 8}), ["kill", "power-all"])
    names = [step.name for step in steps]
    assert names.count("power-all") >= 2
    assert sum(name in ("kill", "power-all") for name in names) >= 8


def test_what_the_machine_cannot_do_is_not_insisted_on():
    assert {step.name for step in steps_of(_options(at_least={"power-all": 2}), ["kill"])} == {"kill"}


def test_commits_are_promised_in_proportion_to_the_load():
    def asked(rate, *workloads):
        return asked_of(_options(workloads=workloads, rate=rate), []).transactions

    assert asked(1000, "queue") == 0
    assert (asked(1, "transactions"), asked(1000, "transactions", "queue")) == (10, 30)


def test_every_sick_fault_must_be_judged_where_a_workload_has_services():
    steps = [Step(1, 0.0, "sick-link", 30.0), Step(2, 40.0, "kill", 1.0), Step(3, 50.0, "sick-disk", 30.0)]

    def asked(*workloads):
        return asked_of(_options(workloads=workloads), steps).judged_faults

    assert (asked("amqp"), asked("metadata", "queue"), asked("metadata", "compaction")) == (2, 2, 0)


def test_records_are_promised_where_a_workload_sends_some():
    def asked(*workloads):
        return asked_of(_options(workloads=workloads, acknowledged=7), []).acknowledged

    assert (asked("queue"), asked("metadata", "queue"), asked("metadata")) == (7, 7, 0)
