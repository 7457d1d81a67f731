"""The requests that only Odradek's nodes send, to a controller listener. Their API keys are far above Kafka's."""

from __future__ import annotations

from odradek.proto.kafka.schema import (
    Message,
    Struct,
    array,
    boolean,
    int16,
    int32,
    int64,
    octets,
    string,
    uuid,
)


class OpenRaftStreamRequest(Message, key=10000, versions="0", flexible="0+"):
    """After a response without an error, the connection carries Raft: as frames (`raft/transport/connection`) if both
    nodes have set `uses_frames`, and else as gRPC, which is all that an earlier release knows."""

    uses_frames: bool = boolean("0+", tag=0)


class OpenRaftStreamResponse(Message, key=10000, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    error_message: str | None = string("0+", nullable="0+", default=None)
    uses_frames: bool = boolean("0+", tag=0)


class PollControllerRequest(Message, key=10001, versions="0", flexible="0+"):
    """Waits until the controller has news for a broker.

    `groups`: the Raft groups that this controller led in its last response. `working_on`: the ids of its relayed
    requests that the broker has taken and not answered yet. `topic_ids`: a few topics of the broker's metadata, if
    that has its registration.
    """

    broker_id: int = int32("0+")
    applied_index: int = int64("0+")
    wants_snapshot: bool = boolean("0+")
    max_wait_ms: int = int32("0+")
    groups: list[int] = array(int32, "0+")
    working_on: list[int] = array(int64, "0+")
    topic_ids: list[bytes] = array(uuid, "0+", tag=0)


class PollControllerResponse(Message, key=10001, versions="0", flexible="0+"):
    """Only the active controller sends metadata. `needs_snapshot`: it no longer has the next entry of the broker."""

    class Leadership(Struct):
        group: int = int32("0+")
        term: int = int64("0+")

    class Voter(Struct):
        node_id: int = int32("0+")
        host: str = string("0+")
        port: int = int32("0+")

    class Entry(Struct):
        previous_index: int = int64("0+")
        index: int = int64("0+")
        data: bytes = octets("0+")

    class Relayed(Struct):
        request_id: int = int64("0+")
        frame: bytes = octets("0+")

    error_code: int = int16("0+")
    node_id: int = int32("0+")
    leads: list[Leadership] = array("Leadership", "0+")
    voters: list[Voter] = array("Voter", "0+")
    entries: list[Entry] = array("Entry", "0+")
    needs_snapshot: bool = boolean("0+")
    snapshot_index: int = int64("0+")
    snapshot: bytes = octets("0+")
    relayed: list[Relayed] = array("Relayed", "0+")
    error_message: str | None = string("0+", nullable="0+", default=None, tag=0)


class AnswerControllerRequest(Message, key=10002, versions="0", flexible="0+"):
    """The response of a broker to a relayed request."""

    broker_id: int = int32("0+")
    request_id: int = int64("0+")
    frame: bytes = octets("0+")


class AnswerControllerResponse(Message, key=10002, versions="0", flexible="0+"):
    error_code: int = int16("0+")


class ReadIndexRequest(Message, key=10003, versions="0", flexible="0+"):
    """Asks for an index of the metadata log that covers everything committed before."""


class ReadIndexResponse(Message, key=10003, versions="0", flexible="0+"):
    error_code: int = int16("0+")
    index: int = int64("0+")


class FindQuorumRequest(Message, key=10004, versions="0", flexible="0+"):
    """A node asks a controller which quorum it belongs to."""


class FindQuorumResponse(Message, key=10004, versions="0", flexible="0+"):
    class Controller(Struct):
        node_id: int = int32("0+")
        host: str = string("0+")
        port: int = int32("0+")

    class Shard(Struct):
        number: int = int32("0+")
        term: int = int64("0+")
        voters: list[int] = array(int32, "0+")
        current_voters: list[int] = array(int32, "0+")

    error_code: int = int16("0+")
    node_id: int = int32("0+")
    directory_id: bytes = uuid("0+")
    cluster_id: str = string("0+")
    has_log: bool = boolean("0+")
    history: str = string("0+")
    """The ids that identify the lineage of the node's Raft log (`History` in `raft/transport/handshake`)."""
    leader_id: int = int32("0+", default=-1)
    voters: list[int] = array(int32, "0+")
    """Without a log: those that it would found a quorum with."""
    controllers: list[Controller] = array("Controller", "0+")
    tells_shards: bool = boolean("0+", tag=0)
    """False from an earlier release."""
    shards: list[Shard] = array("Shard", "0+", tag=1)
    """The coordinator shards that it leads."""
    error_message: str | None = string("0+", nullable="0+", default=None, tag=2)
    own_user: bytes = octets("0+", tag=3)
    """A `ScramRecord` of the metadata, for the user with which it logs in. Only on a controller listener."""
    coordinator_shards: int = int32("0+", tag=4)
    """How many it has, or would give a new cluster. 0 from an earlier release."""
    guesses_shards: bool = boolean("0+", tag=5)
    """Whether it has yet to check and store that number."""
