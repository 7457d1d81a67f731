"""The HTTP listener that a node has without asking for it never stops a start."""

import socket

import pytest
from tests.unit.node.whole_node import started

from odradek.node.config import ConfigError


async def test_a_taken_port_stops_only_a_required_listener(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as other:
        taken = f"127.0.0.1:{other.getsockname()[1]}"
        settings = "odradek.grpc.listener=", f"odradek.http.listener={taken}"
        with pytest.raises(ConfigError, match=r"odradek\.http\.listener"):
            await started(tmp_path, *settings)
        node = await started(tmp_path, *settings, "odradek.http.required=false")
        try:
            host, _, port = node.http_address.partition(":")
            assert node.http_address != taken
            socket.create_connection((host, port)).close()
        finally:
            await node.stop()


@pytest.mark.parametrize("protocol", ["SSL", "SASL_PLAINTEXT"])
async def test_a_default_listener_that_cannot_be_secured_stays_closed(tmp_path, caplog, protocol):
    protocols = f"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,HTTP:{protocol}"
    node = await started(tmp_path, "odradek.grpc.listener=", protocols)
    await node.stop()
    assert node.http_address is None
    assert "starts without the console" in caplog.text
