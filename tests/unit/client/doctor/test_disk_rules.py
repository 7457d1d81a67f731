"""The rules of `odradek doctor` about disks."""

import pytest

from odradek.client.descriptions import ClusterNode, Listener
from odradek.client.doctor.disk_rules import temporary_directories
from odradek.client.doctor.facts import Facts, StorageFact


@pytest.mark.parametrize(
    ("host", "path", "severity"),
    [
        ("localhost", "/tmp/kafka-logs", "warning"),
        ("localhost", "/tmp/kraft-combined-logs", "warning"),
        ("node1.example", "/var/tmp/data", "warning"),
        ("localhost", "/tmp/trial/1", "note"),
    ],
)
def test_temporary_data_is_a_problem_unless_a_trial_has_chosen_the_folder(host, path, severity):
    node = ClusterNode(1, True, "", 0, 0, (Listener("PLAINTEXT", host, 9092),))
    facts = Facts(nodes=(node,), storage=(StorageFact(1, {}, (), temporary=[path]),))
    (finding,) = temporary_directories(facts)
    assert (finding.severity, finding.subject) == (severity, f"node 1 {path}")
