"""Options that make no sense are refused with what is allowed."""

from pathlib import Path

import pytest

from odradek.jepsen.run.options import Options, OptionsError


@pytest.mark.parametrize(
    ("wrong", "named"),
    [
        ({"flavour": "redpanda"}, "odradek, kafka"),
        ({"nodes": 0}, "1 to 7"),
        ({"nodes": 8}, "1 to 7"),
        ({"seconds": 4}, "the least is 5"),
        ({"workloads": ()}, "is empty"),
        ({"interval_s": (30.0, 15.0)}, "the lower number first"),
        ({"interval_s": (0.5, 1.0)}, "1 or more"),
        ({"flavour": "kafka", "command": ("odradek",)}, "cannot be used with --cluster kafka"),
        ({"flavour": "kafka", "tiers": True}, "--tiers cannot be used with --cluster kafka"),
        ({"workloads": ("amqp",), "tiers": True}, "--tiers needs the workload queue"),
    ],
)
def test_what_makes_no_sense_is_refused(wrong, named):
    with pytest.raises(OptionsError, match=named):
        Options(seed=1, folder=Path("x"), **wrong)


def test_only_a_run_with_tiers_has_tiered_topics():
    workloads = "queue", "transactions", "compaction"
    assert Options(1, Path("x"), workloads=workloads).tiered_topics == {}
    assert Options(1, Path("x"), workloads=workloads, tiers=True).tiered_topics == {"q3": 2, "t1": 2}
