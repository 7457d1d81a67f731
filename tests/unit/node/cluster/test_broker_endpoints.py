"""At which of its endpoints another broker is asked."""

from odradek.node.cluster.broker_endpoints import BrokerEndpoints
from odradek.node.metadata.image import BrokerImage, ListenerEndpoint


def broker(*names):
    endpoints = {
        name: ListenerEndpoint(name.lower(), port, "PLAINTEXT") for port, name in enumerate(names, 1)
    }
    return BrokerImage(2, 7, bytes(16), endpoints)


async def test_at_the_one_that_this_node_names():
    assert BrokerEndpoints("B", lambda node_id: broker("A", "B"))(2) == ("b", 2)


async def test_one_that_lacks_it_is_asked_at_another_and_the_log_says_so(caplog):
    find = BrokerEndpoints("NEW", lambda node_id: broker("GRPC", "OLD"))
    assert [find(2), find(2)] == [("old", 2)] * 2
    (warning,) = [record.getMessage() for record in caplog.records if record.levelname == "WARNING"]
    assert "node 2 does not advertise a listener NEW (inter.broker.listener.name)" in warning


async def test_nowhere():
    assert BrokerEndpoints("A", lambda node_id: None)(2) is None
    assert BrokerEndpoints("A", lambda node_id: broker("GRPC", "GRPC_NODES"))(2) is None
