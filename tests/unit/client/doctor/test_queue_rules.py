"""What `odradek doctor` says about a queue that a limit has stopped."""

from odradek.client.doctor.queue_rules import queue_findings
from odradek.client.queue_descriptions import Queue, QueueCounts, QueuePartition, QueueStop

MAX_OPEN = "odradek.share.max.open.records"


def findings(*stops, **numbers):
    counts = QueueCounts(**dict.fromkeys(QueueCounts._fields, 0) | numbers)
    partitions = tuple(QueuePartition("t", at, 0, counts, "", None, stop=one) for at, one in enumerate(stops))
    return list(queue_findings(Queue("q", {}, counts, partitions, (), 5, 0, 0, 0, "dlq.q", {}), 0))


def test_partitions_that_are_stopped_alike_share_a_finding():
    stop = QueueStop("retries", MAX_OPEN, 200, partial=False)
    (whole,) = findings(stop, stop)
    assert whole.severity == "warning"
    assert (
        whole.problem
        == f"Queue q delivers no new messages, because too many wait for a retry ({MAX_OPEN}=200)."
    )
    (part,) = findings(None, stop._replace(partial=True))
    assert part.problem.startswith("In t/1, queue q delivers no new messages of one tenant or priority")


def test_locks_are_a_note_until_messages_have_waited_long():
    stop = QueueStop("in_progress", "share.partition.max.record.locks", 2_000, partial=False)
    assert [one.severity for one in findings(stop)] == ["note"]
    backlog, stopped = findings(stop, oldest_ready_age_ms=600_001)
    assert stopped.severity == "warning"
    assert "workers" not in backlog.advice


def test_failures_in_a_queue_without_a_backoff_lead_to_one():
    counts = QueueCounts(**dict.fromkeys(QueueCounts._fields, 0) | {"last_failure_ms": 1})
    for backoff_ms in 0, 1000:
        (failed,) = queue_findings(Queue("q", {}, counts, (), (), 5, backoff_ms, 0, 0, "dlq.q", {}), 2)
        assert ("`odradek queue create --backoff 1s q`" in failed.advice) == (backoff_ms == 0)
