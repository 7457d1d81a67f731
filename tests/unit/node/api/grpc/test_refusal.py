import pytest
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status
from grpc import StatusCode

from odradek.node.api.grpc.refusal import StatusError, default_message, details, refused, status_of
from odradek.proto.kafka.errors import ErrorCode


def unpacked(refusal):
    """(status, ErrorInfo, RetryInfo or None)"""
    status = Status.FromString(details(refusal))
    info = ErrorInfo()
    assert status.details[0].Unpack(info)
    retry = RetryInfo() if len(status.details) > 1 else None
    assert retry is None or status.details[1].Unpack(retry)
    return status, info, retry


def test_the_details_hold_the_name_and_when_to_try_again():
    refusal = refused(ErrorCode.NOT_CONTROLLER, "nobody leads", node="3")
    status, info, retry = unpacked(refusal)
    assert (status.code, status.message) == (14, "nobody leads")
    assert (info.reason, info.domain, dict(info.metadata)) == ("NOT_CONTROLLER", "odradek.dev", {"node": "3"})
    assert retry.retry_delay.ToMilliseconds() == 100


def test_what_stays_as_it_is_says_nothing_of_trying_again():
    for error in (
        ErrorCode.TOPIC_ALREADY_EXISTS,
        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
        ErrorCode.NON_EMPTY_GROUP,
    ):
        assert unpacked(refused(error))[2] is None


def test_a_group_with_members_explains_why_a_stopped_consumer_counts():
    assert "until its session times out" in default_message(ErrorCode.NON_EMPTY_GROUP)


def test_every_error_has_a_status_and_a_sentence():
    for error in ErrorCode:
        status = status_of(error)
        assert status is not StatusCode.OK, error
        assert default_message(error).strip(), error
        if status is StatusCode.INTERNAL:
            assert not error.retriable, f"{error}: INTERNAL is not tried again"


@pytest.mark.parametrize(
    ("error", "status"),
    [
        (ErrorCode.NOT_LEADER_OR_FOLLOWER, StatusCode.UNAVAILABLE),
        (ErrorCode.BROKER_NOT_AVAILABLE, StatusCode.UNAVAILABLE),
        (ErrorCode.KAFKA_STORAGE_ERROR, StatusCode.UNAVAILABLE),
        (ErrorCode.NETWORK_EXCEPTION, StatusCode.UNAVAILABLE),
        (ErrorCode.REQUEST_TIMED_OUT, StatusCode.DEADLINE_EXCEEDED),
        (ErrorCode.INVALID_COMMIT_OFFSET_SIZE, StatusCode.INVALID_ARGUMENT),
        (ErrorCode.FENCED_INSTANCE_ID, StatusCode.ABORTED),
        (ErrorCode.UNKNOWN_SERVER_ERROR, StatusCode.INTERNAL),
    ],
)
def test_statuses(error, status):
    assert status_of(error) is status


def test_metadata_of_one_refusal_is_not_that_of_another():
    one, other = refused(ErrorCode.INVALID_REQUEST), refused(ErrorCode.INVALID_REQUEST)
    one.metadata["records"] = "3"
    assert other.metadata == {} and StatusError(StatusCode.ABORTED, "A", "b").metadata == {}
