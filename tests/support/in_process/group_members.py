"""Members of groups of each type, which send their requests through the router of a node in this process."""

import asyncio

from odradek.node.api.grpc.methods import GrpcCall
from odradek.node.requests.context import RequestContext
from odradek.proto.kafka.messages.classic_group import JoinGroupRequest, SyncGroupRequest
from odradek.proto.kafka.messages.consumer_group import ConsumerGroupHeartbeatRequest
from odradek.proto.kafka.messages.streams import StreamsGroupHeartbeatRequest

CONTEXT = RequestContext("reader", "User:ANONYMOUS", "PLAINTEXT", "", 0, "test", "127.0.0.1")


async def join_classic(node, group, assignment=b"\0\0\0\0\0\0\xff\xff\xff\xff", protocol_type="consumer"):
    """The member id of the one member of a new, stable group. It subscribes to the topic of the group's name."""
    call = GrpcCall(node, CONTEXT)
    subscription = b"\0\0\0\0\0\1" + len(group).to_bytes(2) + group.encode() + b"\xff" * 4
    member = {"group_id": group, "group_instance_id": "static", "protocol_type": protocol_type}
    asked = JoinGroupRequest(**member, session_timeout_ms=60_000, rebalance_timeout_ms=60_000)
    asked.protocols = [asked.JoinGroupRequestProtocol(name="range", metadata=subscription)]
    member_id = (await call.send(asked)).member_id
    asked = SyncGroupRequest(**member, member_id=member_id, generation_id=1, protocol_name="range")
    asked.assignments = [asked.SyncGroupRequestAssignment(member_id=member_id, assignment=assignment)]
    assert not (await call.send(asked)).error_code
    return member_id


class ConsumerMember:
    """A member that takes what it is given. `joining` has fields of its first heartbeat."""

    def __init__(self, node, group_id, member_id, **joining):
        self._node, self._joining = node, joining | {"rebalance_timeout_ms": 60_000}
        self._ids = {"group_id": group_id, "member_id": member_id}
        self.epoch, self.owned = 0, []

    async def _send(self, request_class, **fields):
        fields |= self._ids | ({} if self.epoch else self._joining)
        response = await GrpcCall(self._node, CONTEXT).send(request_class(member_epoch=self.epoch, **fields))
        assert not response.error_code, response
        self.epoch = response.member_epoch
        return response

    async def beat(self):
        asking = ConsumerGroupHeartbeatRequest
        owned = [
            asking.TopicPartitions(topic_id=one.topic_id, partitions=one.partitions) for one in self.owned
        ]
        if assignment := (await self._send(asking, topic_partitions=owned)).assignment:
            self.owned = assignment.topic_partitions

    async def until_it_has(self, count):
        async with asyncio.timeout(20):
            while sum(len(one.partitions) for one in self.owned) != count:
                await self.beat()
                await asyncio.sleep(0.01)
        await self.beat()  # acknowledges them


class StreamsMember(ConsumerMember):
    """The same with one subtopology, "0". `owned` has its active tasks."""

    def __init__(self, node, group_id, member_id, sources, **joining):
        asking = StreamsGroupHeartbeatRequest
        joining |= {
            "topology": asking.Topology(
                subtopologies=[asking.Subtopology(subtopology_id="0", source_topics=sources)]
            ),
            "process_id": f"process-{member_id}",
            "user_endpoint": asking.Endpoint(host="host", port=80),
        }
        super().__init__(node, group_id, member_id, **joining)

    async def beat(self):
        asking = StreamsGroupHeartbeatRequest
        owned = [asking.TaskIds(subtopology_id="0", partitions=one.partitions) for one in self.owned]
        response = await self._send(asking, active_tasks=owned, standby_tasks=[], warmup_tasks=[])
        if response.active_tasks is not None:
            self.owned = response.active_tasks
