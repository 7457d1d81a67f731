"""What the machine cannot do is left out and said; without a cluster there is no run."""

from pathlib import Path

import pytest

from odradek.jepsen.db.capabilities import ESSENTIAL, Capabilities, Capability
from odradek.jepsen.nemesis.kinds import KINDS
from odradek.jepsen.run.machine import CannotRun, survey
from odradek.jepsen.run.options import Options, OptionsError


def _machine(missing=()):
    names = {*ESSENTIAL, *(need for kind in KINDS.values() for need in kind.needs), "kafka"}
    return Capabilities([Capability(name, name not in missing, "tried", "a use") for name in sorted(names)])


def _options(**more):
    return Options(seed=1, folder=Path("x"), **more)


def test_what_is_missing_is_left_out_loudly():
    told = survey(_options(nemeses=("kill", "partition-one", "clock-step")), _machine(("nft", "faketime")))
    assert told.able == ["kill"]
    skipped = [line for line in told.lines if "SKIPPED" in line]
    assert len(skipped) == 2 and "partition-one" in "".join(skipped) and "clock-step" in "".join(skipped)
    assert [one.name for one in told.capabilities if not one.present] == ["faketime", "nft"]


def test_sick_faults_need_three_replicas_and_kafka_gets_them_only_by_name():
    def has_sick(nemesis, **more):
        return "sick-link" in survey(_options(nemeses=(nemesis,), **more), _machine()).able

    assert has_sick("default")
    assert has_sick("default", nodes=6, controllers=3)
    assert not has_sick("sick", nodes=2)
    assert not has_sick("sick", nodes=4, controllers=1)
    assert not has_sick("default", flavour="kafka")
    assert has_sick("sick", flavour="kafka")
    assert has_sick("sick-link", flavour="kafka")


def test_answers_are_lost_on_purpose_only_where_links_can_lead_through_the_proxy():
    options = _options(workloads=("queue", "idempotent"), nemeses=("kill",))
    assert survey(options, _machine()).loses_answers
    assert not survey(_options(nemeses=("kill",)), _machine()).loses_answers
    for tool in ("nft", "ss-kill"):
        told = survey(options, _machine((tool,)))
        assert not told.loses_answers
        (skipped,) = (line for line in told.lines if "SKIPPED" in line)
        assert tool in skipped and "lost answers of idempotent producers" in skipped


def test_faults_that_need_more_nodes_or_another_cluster_are_left_out():
    alone = survey(_options(nodes=1, nemeses=("kill", "pause-kill")), _machine())
    assert alone.able == ["kill"] and "not possible with 1 nodes" in alone.lines[-1]
    kafka = survey(_options(flavour="kafka", nemeses=("kill", "membership")), _machine())
    assert kafka.able == ["kill"]


def test_a_secured_run_leaves_out_what_must_read_frames():
    told = survey(
        _options(secure=True, processes=2, tiers=True, workloads=("idempotent",), nemeses=("all",)),
        _machine(),
    )
    assert set(KINDS) - set(told.able) == {"acks-dropped", "request-delayed"} and not told.loses_answers
    assert told.lines[-1].endswith(
        "SKIPPED: acks-dropped, request-delayed, lost answers of idempotent producers"
    )


@pytest.mark.parametrize("asked", [{"nemeses": ("acks-dropped",)}, {"at_least": {"request-delayed": 1}}])
def test_a_secured_run_refuses_such_a_fault_by_name(asked):
    with pytest.raises(OptionsError, match="cannot be used with --secure"):
        survey(_options(secure=True, **asked), _machine())


def test_faults_for_single_processes_need_nodes_that_have_several():
    assert survey(_options(nemeses=("process",)), _machine()).able == ["kill", "pause", "pause-kill"]
    assert "kill-process" in survey(_options(nemeses=("process",), processes=2), _machine()).able
    with pytest.raises(OptionsError, match="kill-process needs --processes 2"):
        survey(_options(nemeses=("kill-process",)), _machine())


def test_without_its_jars_there_is_no_apache_kafka():
    with pytest.raises(CannotRun, match="Apache Kafka"):
        survey(_options(flavour="kafka"), _machine(("kafka",)))


def test_only_a_run_with_tiers_has_faults_of_the_store():
    assert "store-away" in survey(_options(nemeses=("default",), tiers=True), _machine()).able
    assert "store-away" not in survey(_options(nemeses=("default",)), _machine()).able
    with pytest.raises(OptionsError, match="store-away needs --tiers"):
        survey(_options(nemeses=("store-away",)), _machine())
