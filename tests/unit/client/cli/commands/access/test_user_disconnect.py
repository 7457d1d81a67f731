"""`odradek user disconnect`."""

from odradek.client.cli import exits
from odradek.node.api.grpc.admin import disconnecting


def test_it_says_what_the_nodes_confirmed(odradek):
    done = odradek("user", "disconnect", "User:alice")
    assert (done.code, done.out) == (exits.OK, "alice: closed 0 connections; 1 of 1 node confirmed\n")


def test_a_node_that_cannot_close_connections_is_named_and_fails_the_command(odradek, monkeypatch):
    monkeypatch.setattr(disconnecting, "PATIENCE_S", 0)
    done = odradek("user", "disconnect", "alice")
    assert done.code == exits.PARTLY and "0 of 1 node" in done.out
    assert "alice may still be connected to node 1: it does not answer" in done.err
