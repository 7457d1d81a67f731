"""What the only controller answers to a broker's ReadIndex while it stops."""

from tests.sim.health.checks import CONTEXT, CheckedStage

from odradek.node.api.kafka.handlers import feed
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.between_nodes import ReadIndexRequest


def test_a_controller_whose_raft_has_stopped_sends_the_broker_away():
    with CheckedStage(brokers=2) as stage:
        controller = stage.cluster.nodes[-1]
        node = controller.broker._node
        stage.stop(controller)
        response = stage.run(lambda: feed.read_index(node, CONTEXT, ReadIndexRequest(), 0))
        assert response.error_code == ErrorCode.NOT_CONTROLLER
