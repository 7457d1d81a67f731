"""The request by which the processes of one host wait for each other's AMQP clients. They all have one release."""

from __future__ import annotations

from odradek.proto.kafka.schema import Message, Request, array, boolean, int16, string


class AwaitClientsResponse(Message, key=10040, versions="0", flexible="0+"):
    error_code: int = int16("0+")


class AwaitClientsRequest(Request[AwaitClientsResponse], key=10040, versions="0", flexible="0+"):
    """Is answered when what a node's AMQP clients have sent so far has taken effect."""

    queue_key: str = string("0+")
    """Wait for the messages that they have published or requeued to this queue. Empty for no queue."""
    awaits_closing: bool = boolean("0+")
    """Wait until the connections that have ended are cleaned up."""
    spare_groups: list[str] = array(string, "0+", tag=0)
    """Wait until the members of the consumers that they have cancelled have left these groups."""
