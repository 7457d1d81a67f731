"""What an operator is told about nodes whose settings differ."""

import pytest

from odradek.client.filling.node_settings import HIDDEN, differences, differences_after_restore
from odradek.client.filling.settings import BROKER
from odradek.v1.backup_service_pb2 import ClusterSnapshot

EVERYONE = "allow.everyone.if.no.acl.found"


def cluster(values, at_runtime=(), **fields):
    dynamic = {"resource_type": BROKER, "values": {name: values[name] for name in at_runtime}}
    return ClusterSnapshot(node_settings=values, settings=[dynamic], **fields)


def test_a_difference_has_both_values_and_what_to_set():
    source = {"transaction.max.timeout.ms": "3600000", "num.partitions": "1", "only.here": "1"}
    target = cluster({"transaction.max.timeout.ms": "900000", "num.partitions": "1", "only.there": "1"})
    assert differences([source, source], target) == [
        "transaction.max.timeout.ms is 3600000 at the source, and 900000 at the target: to keep it, set"
        " transaction.max.timeout.ms=3600000 on all nodes"
    ]


@pytest.mark.parametrize(
    ("name", "values", "fields", "said"),
    [
        (
            "num.partitions",
            ["1", "6"],
            {},
            "is 1 or 6 at the source, and 1 at the target: the source's brokers",
        ),
        ("default.replication.factor", ["3"], {"host_count": 1}, "needs 3 machines"),
        ("default.replication.factor", ["3"], {"host_count": 3}, "to keep it"),
        (EVERYONE, [HIDDEN], {"has_authorizer": True}, "copy it from the brokers' file"),
        (
            "max.connections",
            ["9"],
            {"at_runtime": ["max.connections"]},
            "config set cluster max.connections=9",
        ),
    ],
)
def test_the_advice_can_be_followed(name, values, fields, said):
    (line,) = differences([{name: one} for one in values], cluster({name: "1"}, **fields))
    assert said in line


def test_a_setting_of_the_authorizer_does_not_matter_without_one():
    assert not differences([{EVERYONE: "true"}], cluster({EVERYONE: "false"}))


def test_an_old_backup_without_values_shows_no_difference():
    assert not differences([{}], cluster({"num.partitions": "1"}))


def test_what_a_restore_brings_is_no_difference():
    names = ["max.connections", "message.max.bytes", "num.partitions"]
    source = cluster(dict.fromkeys(names, "5"), at_runtime=names[:2])
    target = cluster(dict.fromkeys(names, "1"), at_runtime=names[1:2])
    assert [line.split()[0] for line in differences_after_restore(source, target)] == names[1:]
