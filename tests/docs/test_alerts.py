"""Each alert rule has a test, a section of the manual with a command, and a finding of `odradek doctor`."""

import re

import pytest
import yaml
from tests.support.places import ROOT

from odradek.client.descriptions import (
    ClusterNode,
    LogDir,
    NodeCondition,
    QuorumVoter,
    Transaction,
    UnreachablePeer,
)
from odradek.client.doctor.diagnosis import diagnose, tls_failure
from odradek.client.doctor.facts import Facts, GroupSample, LagFact, PartitionFact, StorageFact
from odradek.client.errors import from_reason
from odradek.client.queue_descriptions import Queue, QueueCounts, QueuePartition
from odradek.client.tiers import PartitionTiers, UnreadableRange
from odradek.proto.progress_notes import ProgressNote, ProgressReport, Task

NOW_MS = 10**12
FOLDER = ROOT / "deploy" / "monitoring"
GROUPS = yaml.safe_load((FOLDER / "alerts.yaml").read_text())["groups"]
RULES = {rule["alert"]: rule for group in GROUPS for rule in group["rules"]}
_, *_PARTS = re.split(r"^## (\w+)\n", (ROOT / "docs/operate/alerts.md").read_text(), flags=re.MULTILINE)
SECTIONS = dict(zip(_PARTS[::2], _PARTS[1::2], strict=True))


def queue(error="", full=False, blocking_key=None, **numbers):
    counts = QueueCounts(**dict.fromkeys(QueueCounts._fields, 0) | numbers)
    partition = QueuePartition("mails", 0, 0, counts, error, None, full=full, blocking_key=blocking_key)
    mails = Queue("mails", {}, counts, (partition,), (), 5, 0, 0, 0, "dlq.mails", {})
    return Facts(now_ms=3_601_000, queues=(mails,))


def partition(leader, in_sync):
    return Facts(partitions=(PartitionFact("t", 0, leader, (1, 2, 3), in_sync, 2),))


def voters(heard_ms):
    return Facts(
        voters=(QuorumVoter(1, 0, 0, True), QuorumVoter(2, 0, 0, True), QuorumVoter(3, 0, heard_ms, True))
    )


def unreachable(*running):
    """Node 1 cannot reach node 2, and these other nodes answer."""
    first = NodeCondition(
        1, 1, unreachable_peers=(UnreachablePeer(2, "b:9092", "no connection can be made"),)
    )
    return Facts(controller_id=1, conditions=(first, *(NodeCondition(one, 1) for one in running)))


def progress(task, **fields):
    note = ProgressNote(task, "/backups", since_ms=NOW_MS, noted_ms=NOW_MS, **fields)
    return Facts(progress=ProgressReport(NOW_MS, True, [note], 1, int(task == Task.COPY)))


#: For each alert: facts with its condition, and similar ones without it.
CONDITIONS = {
    "OdradekNoController": (Facts(voters=None), voters(0)),
    "OdradekShardWithoutLeader": (Facts(leaderless_shards=(0,)), Facts()),
    "OdradekLinkCut": (unreachable(2, 3), unreachable(3)),
    "OdradekBrokerDown": tuple(
        Facts(controller_id=1, nodes=(ClusterNode(2, alive, "", 0, 0),)) for alive in (False, True)
    ),
    "OdradekVoterDown": (voters(60_000), voters(100)),
    "OdradekCertificateExpires": tuple(
        Facts(security=(tls_failure("cluster", text),)) for text in ("certificate has expired", "unknown ca")
    ),
    "OdradekPartitionsOffline": (partition(-1, (1,)), partition(1, (1, 2, 3))),
    "OdradekPartitionsUnderMinIsr": (partition(1, (1,)), partition(1, (1, 2, 3))),
    "OdradekPartitionsUnderReplicated": (partition(1, (1, 2)), partition(1, (1, 2, 3))),
    "OdradekDiskFailed": tuple(
        Facts(log_dirs=((1, LogDir("/d", -1, -1, error=error)),))
        for error in (from_reason("KAFKA_STORAGE_ERROR", ""), None)
    ),
    "OdradekDiskTakesNoWrites": tuple(
        Facts(storage=(StorageFact(1, reasons, ()),)) for reasons in ({"/d": "its disk hangs"}, {})
    ),
    "OdradekDiskSlow": tuple(
        Facts(storage=(StorageFact(1, {}, (), slow_ms=slow),)) for slow in ({"/d": 300}, {})
    ),
    "OdradekDiskSpaceLow": tuple(Facts(log_dirs=((1, LogDir("/d", 100, free)),)) for free in (9, 10)),
    "OdradekCompactionFails": tuple(Facts(storage=(StorageFact(1, {}, logs),)) for logs in (["t-0"], [])),
    "OdradekGroupStalled": tuple(Facts(lags=(LagFact("g", "t", 2, ms),)) for ms in (900_000, 899_000)),
    "OdradekRebalanceStuck": tuple(
        Facts(groups=(GroupSample("g", "reconciling", frozenset("m"), waited_ms=ms),))
        for ms in (120_000, 900)
    ),
    "OdradekTransactionHangs": tuple(
        Facts(now_ms=ms, transactions=(Transaction("x", "prepare_abort", 1, 0, 10_000, 0, 1, False),))
        for ms in (70_001, 70_000)
    ),
    "OdradekQueueBacklog": (queue(oldest_ready_age_ms=600_001), queue(oldest_ready_age_ms=600_000)),
    "OdradekQueueFull": (queue(full=True), queue(refused=1)),
    "OdradekQueueBlockedByKey": (queue(blocking_key=b""), queue(blocked=1)),
    "OdradekQueueMessagesFail": (queue(last_failure_ms=1001), queue(last_failure_ms=1000, dead=1)),
    "OdradekQueueMessagesExpire": (queue(last_expiry_ms=1001), queue(last_expiry_ms=1000, expired=1)),
    "OdradekDeadLetterTopicGrows": (Facts(growing_letter_topics=("t.dlq",)), Facts()),
    "OdradekDeadLettersStuck": (queue("no such topic", dead_pending=1), queue(dead_pending=1)),
    "OdradekQueueHoldsRetention": (queue(held_bytes=1), queue(ready=1)),
    "OdradekQueueLostMessages": (queue(lost=1), queue(discarded=1)),
    "OdradekUploadsWait": tuple(
        Facts(tiers=(PartitionTiers("t", 0, waiting_ms=ms),)) for ms in (900_001, 900_000)
    ),
    "OdradekTieredRecordsLost": tuple(
        Facts(tiers=(PartitionTiers("t", 0, unreadable=lost),)) for lost in ((UnreadableRange(0, 5),), ())
    ),
    "OdradekStoreReadsFail": tuple(
        Facts(storage=(StorageFact(1, {}, (), read_error=error),)) for error in ("it has not answered", "")
    ),
    "OdradekBackupOverdue": tuple(
        progress(Task.BACKUP, interval_ms=30_000, reached_ms=NOW_MS - ms) for ms in (90_001, 90_000)
    ),
    "OdradekBackupDamaged": tuple(progress(Task.BACKUP, damaged_file_count=count) for count in (1, 0)),
    "OdradekStandbyStopped": tuple(progress(Task.STANDBY, has_ended=ended) for ended in (True, False)),
    "OdradekStandbyBehind": tuple(
        progress(Task.STANDBY, interval_ms=30_000, reached_ms=NOW_MS - ms) for ms in (180_001, 180_000)
    ),
    "OdradekMigrationStopped": tuple(progress(Task.COPY, topic_count=count) for count in (0, 1)),
}


def test_rules_tests_sections_and_findings_have_the_same_alerts():
    tests = yaml.safe_load((FOLDER / "alerts.test.yaml").read_text())["tests"]
    checks = [check for test in tests for check in test["alert_rule_test"]]
    for fires in True, False:
        assert {check["alertname"] for check in checks if bool(check["exp_alerts"]) == fires} == set(RULES)
    assert list(SECTIONS) == list(RULES) == list(CONDITIONS)
    source = "".join(path.read_text() for path in (ROOT / "client/odradek/client/doctor").glob("*.py"))
    assert set(re.findall(r'"(Odradek\w+)"', source)) == set(RULES)


@pytest.mark.parametrize("alert", RULES)
def test_the_alert_and_the_finding_lead_to_the_same_section(alert):
    rule, (ill, well) = RULES[alert], CONDITIONS[alert]
    (finding,) = diagnose(ill)
    assert (finding.alert, finding.manual) == (alert, rule["annotations"]["runbook_url"])
    assert not [one for one in diagnose(well) if one.alert]
    assert SECTIONS[alert].startswith(f"\n{rule['labels']['severity'].capitalize()}. ")
    assert "```sh\nodradek " in SECTIONS[alert]
