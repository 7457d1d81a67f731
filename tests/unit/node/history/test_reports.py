"""Nodes of earlier releases are not sent a request that they do not know."""

import pytest

from odradek.node.history.reports import TrafficReports
from odradek.node.requests.router import NoAnswerError
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import FindQuorumResponse, ReportTrafficResponse

CLOSED = NoAnswerError(ErrorCode.REQUEST_TIMED_OUT, "the connection broke")
DOWN = NoAnswerError(ErrorCode.BROKER_NOT_AVAILABLE, "connection refused")
OLD, NEW, REPORT = FindQuorumResponse(), FindQuorumResponse(reports_traffic=True), ReportTrafficResponse()


class ScriptedRouter:
    own = None

    def __init__(self, answers):
        self.answers, self.asked = list(answers), ""

    async def attempt(self, context, request, deadline, to):
        self.asked += type(request).__name__[0]
        if isinstance(answer := self.answers.pop(0), Exception):
            raise answer
        return answer


@pytest.mark.parametrize(
    ("answers", "asked", "reports"),
    [
        ([NEW, REPORT, REPORT, REPORT], "FRRR", 3),
        ([OLD, DOWN, NEW, REPORT], "FFFR", 1),
        ([NEW, REPORT, DOWN, OLD], "FRRF", 1),
        ([CLOSED], "F", 0),
    ],
    ids=["this release", "upgraded", "downgraded", "without FindQuorum"],
)
async def test_three_rounds(answers, asked, reports):
    router = ScriptedRouter(answers)
    asking = TrafficReports(router, 1)
    assert sum([len(await asking.of_all([2])) for _ in range(3)]) == reports
    assert router.asked == asked
