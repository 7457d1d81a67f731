"""The members of one consumer group, each with a connection of its own. They speak ConsumerGroupHeartbeat v1."""

import asyncio
import time
import uuid

from tests.bench.stage import PATIENCE_S
from tests.support.processes.servers import HOST

from odradek.proto.kafka.api import response_class
from odradek.proto.kafka.codec import decode
from odradek.proto.kafka.headers import RequestHeader, decode_response_header, encode_request_frame
from odradek.proto.kafka.messages.consumer_group import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupHeartbeatRequest,
)

_VERSION = 1
_LOOK_S = 0.05


class GroupConnection:
    async def open(self, port):
        self._reader, self._writer = await asyncio.open_connection(HOST, port)
        return self

    async def call(self, request):
        key = request.INFO.key
        self._writer.write(b"".join(encode_request_frame(RequestHeader(key, _VERSION, 0, "bench"), request)))
        frame = await self._reader.readexactly(int.from_bytes(await self._reader.readexactly(4)))
        return decode(response_class(key), _VERSION, frame, decode_response_header(frame, key, _VERSION)[1])

    def close(self):
        self._writer.close()


def _partitions(assignment):
    return {(topic.topic_id, index) for topic in assignment.topic_partitions for index in topic.partitions}


class Heartbeater:
    """A member. It takes or gives up partitions as soon as it is told, and acknowledges that at once."""

    def __init__(self, group, connection):
        self.member_id, self.epoch, self.owned = str(uuid.uuid4()), 0, set()
        self.is_acknowledged = True
        self._group, self._connection = group, connection
        self._is_ending = self._says_goodbye = False

    def start(self, due):
        self.task = asyncio.create_task(self._run(due))

    async def end(self, says_goodbye):
        """Leaves in place of its next heartbeat, or falls silent right after it. Returns the time of that request."""
        self._is_ending, self._says_goodbye = True, says_goodbye
        return await self.task

    def close(self):
        self.task.cancel()
        self._connection.close()

    async def _run(self, due):
        fields = {
            "rebalance_timeout_ms": 300_000,
            "subscribed_topic_names": self._group.topics,
            "topic_partitions": [],
        }
        while True:
            await asyncio.sleep(due - time.monotonic())
            sent = time.monotonic()
            if self._says_goodbye:
                self._own(set())
                self.epoch = -1
            interval_s = await self._heartbeat(**fields)
            fields = {}
            while not self.is_acknowledged and not self._says_goodbye:
                interval_s = await self._heartbeat(topic_partitions=self._listed())
            if self._is_ending and (self.epoch == -1 or not self._says_goodbye):
                self._own(set())
                self._connection.close()
                return sent
            # A slow response does not shift the phase. Otherwise all that wait for one pause would stay in step.
            due += interval_s * (1 + (time.monotonic() - due) // interval_s)

    async def _heartbeat(self, **fields):
        """Returns the seconds until the next one."""
        request = ConsumerGroupHeartbeatRequest(
            group_id=self._group.group_id, member_id=self.member_id, member_epoch=self.epoch, **fields
        )
        response = await self._connection.call(request)
        assert not response.error_code, response
        assigned = self.owned if response.assignment is None else _partitions(response.assignment)
        self.is_acknowledged = assigned == self.owned
        if not self.is_acknowledged or response.member_epoch != self.epoch:
            self._group.changed_at = time.monotonic()
            self.epoch = response.member_epoch
            self._own(assigned)
        return response.heartbeat_interval_ms / 1000

    def _own(self, partitions):
        owners = self._group.owners
        for partition in self.owned - partitions:
            del owners[partition]
        for partition in partitions - self.owned:
            assert owners.setdefault(partition, self) is self, f"{partition} has two owners"
        self.owned = partitions

    def _listed(self):
        by_topic = {}
        for topic_id, index in self.owned:
            by_topic.setdefault(topic_id, []).append(index)
        listed = ConsumerGroupHeartbeatRequest.TopicPartitions
        return [listed(topic_id=topic_id, partitions=indexes) for topic_id, indexes in by_topic.items()]


class HeartbeatingGroup:
    """`owners` has the member of each partition. `changed_at` is when a member last got a new epoch or assignment."""

    def __init__(self, port, topics, partitions):
        self.group_id, self.topics = f"bench-{uuid.uuid4()}", topics
        self.members, self.owners, self.changed_at = [], {}, 0
        self._port, self._partitions = port, partitions

    async def join(self, delays_s):
        """Connects a member for each delay, after which it joins. Returns the time from which they count."""
        new = [Heartbeater(self, await GroupConnection().open(self._port)) for _ in delays_s]
        began = time.monotonic()
        for member, delay_s in zip(new, delays_s, strict=True):
            member.start(began + delay_s)
        self.members += new
        return began

    async def remove(self, says_goodbye):
        """Ends a member with the most partitions, and returns the time of its last request."""
        member = max(self.members, key=lambda member: len(member.owned))
        self.members.remove(member)
        return await member.end(says_goodbye)

    async def settled(self):
        """Waits until the group is Stable and each member owns its target. Returns the time of the last change.

        The members' own state says when to ask, because describing a large group again and again would be a load."""
        end = time.monotonic() + PATIENCE_S
        while not (self._looks_settled() and await self._is_stable()):
            assert time.monotonic() < end, f"not settled: {len(self.owners)} partitions have an owner"
            await asyncio.sleep(_LOOK_S)
        return self.changed_at

    def _looks_settled(self):
        for member in self.members:
            if member.task.done():
                member.task.result()
        epochs = {member.epoch if member.is_acknowledged else 0 for member in self.members}
        return len(self.owners) == self._partitions and len(epochs) == 1 and 0 not in epochs

    async def _is_stable(self):
        connection = await GroupConnection().open(self._port)
        (group,) = (await connection.call(ConsumerGroupDescribeRequest(group_ids=[self.group_id]))).groups
        connection.close()
        assert not group.error_code, group
        targets = {member.member_id: _partitions(member.target_assignment) for member in group.members}
        return group.group_state == "Stable" and targets == {one.member_id: one.owned for one in self.members}

    async def leave(self):
        await asyncio.gather(*(member.end(says_goodbye=True) for member in self.members))

    def close(self):
        for member in self.members:
            member.close()
