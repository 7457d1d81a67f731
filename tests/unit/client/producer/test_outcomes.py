import pytest

from odradek.client.errors import OdradekError, from_reason
from odradek.client.producer.outcomes import BatchAction, BatchOutcome, batch_outcome, is_worth_splitting


def failed_call(status, reason=""):
    return OdradekError(reason or status, status=status)


@pytest.mark.parametrize(
    "reason",
    ["LEADER_NOT_AVAILABLE", "UNKNOWN_TOPIC_OR_PARTITION", "FENCED_LEADER_EPOCH"],
)
def test_the_wrong_node_was_asked(reason):
    assert batch_outcome(from_reason(reason)) == BatchOutcome(
        BatchAction.RETRY, is_unknown=False, is_misdirected=True
    )


def test_a_leader_that_is_replaced_may_have_written_it():
    assert batch_outcome(from_reason("NOT_LEADER_OR_FOLLOWER")) == BatchOutcome(
        BatchAction.RETRY, is_unknown=True, is_misdirected=True
    )


def test_too_few_replicas_before_and_after_the_append():
    assert batch_outcome(from_reason("NOT_ENOUGH_REPLICAS")) == BatchOutcome(
        BatchAction.RETRY, is_unknown=False
    )
    assert batch_outcome(from_reason("NOT_ENOUGH_REPLICAS_AFTER_APPEND")) == BatchOutcome(
        BatchAction.RETRY, is_unknown=True
    )


@pytest.mark.parametrize("status", ["UNAVAILABLE", "DEADLINE_EXCEEDED", "CANCELLED", "INTERNAL", "UNKNOWN"])
def test_a_call_that_broke_may_have_been_carried_out(status):
    outcome = batch_outcome(failed_call(status))
    assert outcome == BatchOutcome(BatchAction.RETRY, is_unknown=True, is_misdirected=True)


def test_a_refusal_with_a_reason_is_no_proof_either():
    """A node that stops refuses the call as a whole, though some batches of it may be written."""
    assert batch_outcome(failed_call("UNAVAILABLE", "BROKER_NOT_AVAILABLE")).is_unknown


@pytest.mark.parametrize("status", ["INVALID_ARGUMENT", "PERMISSION_DENIED", "UNIMPLEMENTED"])
def test_a_call_that_is_not_allowed_is_not_repeated(status):
    assert batch_outcome(failed_call(status)) == BatchOutcome(BatchAction.FAIL)


@pytest.mark.parametrize(
    "reason", ["OUT_OF_ORDER_SEQUENCE_NUMBER", "UNKNOWN_PRODUCER_ID", "INVALID_PRODUCER_EPOCH"]
)
def test_the_partition_lost_sight_of_the_producer(reason):
    assert batch_outcome(from_reason(reason)).action is BatchAction.RENUMBER


def test_too_large_is_split_whether_the_topic_or_the_node_says_so():
    assert batch_outcome(from_reason("MESSAGE_TOO_LARGE")).action is BatchAction.SPLIT
    assert batch_outcome(failed_call("RESOURCE_EXHAUSTED", "MESSAGE_TOO_LARGE")).action is BatchAction.SPLIT
    words = OdradekError(
        "RESOURCE_EXHAUSTED", "SERVER: Received message larger than max", status="RESOURCE_EXHAUSTED"
    )
    assert batch_outcome(words).action is BatchAction.SPLIT
    assert batch_outcome(failed_call("RESOURCE_EXHAUSTED")).action is BatchAction.RETRY, (
        "too many calls at once"
    )


def test_a_refused_record_fails():
    assert batch_outcome(from_reason("UNSUPPORTED_COMPRESSION_TYPE")) == BatchOutcome(BatchAction.FAIL)


def test_an_unknown_reason_follows_what_the_node_says_of_it():
    assert batch_outcome(from_reason("SOMETHING_NEW", is_retriable=True)).action is BatchAction.RETRY
    assert batch_outcome(from_reason("SOMETHING_NEW", is_retriable=False)).action is BatchAction.FAIL


@pytest.mark.parametrize(
    ("reason", "first", "second", "is_split"),
    [
        ("INVALID_RECORD", (1, b"k"), (1, None), True),
        ("INVALID_RECORD", (1, None), (2, None), False),
        ("INVALID_TIMESTAMP", (1, None), (10**18, None), True),
        ("INVALID_TIMESTAMP", (10**18, None), (10**18 + 1, None), False),
    ],
)
def test_a_rejected_batch_is_split_if_some_records_may_be_right(reason, first, second, is_split):
    error = from_reason(reason)
    assert batch_outcome(error).action is BatchAction.SPLIT
    assert is_worth_splitting([(*first, b"", ()), (*second, b"", ())], error) is is_split
