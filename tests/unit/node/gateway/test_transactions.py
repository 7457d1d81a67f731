"""What the node tells a gRPC producer after it has repeated an EndTxn."""

from types import SimpleNamespace

import pytest

from odradek.node.gateway.transactions import ProducerTransaction, TransactionError, TransactionRequests
from odradek.node.requests.router import NoAnswerError, after
from odradek.node.transactions.states import ProducerIdAndEpoch
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.transactions import EndTxnResponse


@pytest.mark.parametrize(
    ("commits", "errors", "expected"),
    [
        (True, "PRODUCER_FENCED", "PRODUCER_FENCED"),
        (True, "REQUEST_TIMED_OUT PRODUCER_FENCED", "REQUEST_TIMED_OUT"),
        (True, "NOT_COORDINATOR CONCURRENT_TRANSACTIONS INVALID_TXN_STATE", "INVALID_TXN_STATE"),
        (False, "REQUEST_TIMED_OUT PRODUCER_FENCED", "PRODUCER_FENCED"),
    ],
)
async def test_a_commit_that_may_have_succeeded_is_not_reported_as_fenced(commits, errors, expected):
    answers = (ErrorCode[name] for name in errors.split())

    async def attempt(*_, version):
        if (error := next(answers)) is ErrorCode.REQUEST_TIMED_OUT:
            raise NoAnswerError(error, "")
        return EndTxnResponse(error_code=error)

    calls = TransactionRequests(SimpleNamespace(attempt=attempt), None, after(10))
    with pytest.raises(TransactionError, match=expected):
        await calls.end(ProducerTransaction("t", ProducerIdAndEpoch(1, 0), {}), commits=commits)
