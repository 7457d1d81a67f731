"""Calls the actions of SQS on a node of a `Stage`, without HTTP."""

import typing
from dataclasses import replace

from tests.support.in_process.sqs_queues import run_on

from odradek.node.aws.call import AwsCall
from odradek.node.aws.sqs.actions import SQS

ARN = "arn:aws:sqs:us-east-1:000000000000:"


class StagedSqs:
    """A client of one node, by default of node 1. A queue's name serves as its URL."""

    def __init__(self, stage, node=None, user=None):
        self._user = user
        self._stage = stage
        self._node = node or stage.node

    def __call__(self, action, queue=None, **fields):
        """Return the action's result. Raises AwsError and QueueError."""
        return run_on(self._stage, self._run(action, queue, fields), self._node)

    def begin(self, action, queue=None, **fields):
        """Return at once with the action's task."""
        return self._node.machine.loop.create_task(self._run(action, queue, fields))

    async def _run(self, action, queue, fields):
        queues = self._node.broker._node.queues
        context = queues.ports.router.own
        if self._user:
            context = replace(context, principal=f"User:{self._user}", is_node=False)
        call = AwsCall(
            context,
            queues.ports,
            queues,
            action,
            "http://h",
            "us-east-1",
            "000000000000",
            "id",
        )
        handler = SQS.actions[action]
        if queue is not None:
            fields["queue_url"] = queue
        return await handler(call, typing.get_type_hints(handler)["request"](**fields))

    def create(self, name, **attributes):
        if name.endswith(".fifo"):
            attributes.setdefault("FifoQueue", "true")
        return self("CreateQueue", queue_name=name, attributes=attributes).queue_url

    def create_here(self, name, **attributes):
        """Create a queue that this client's node leads."""
        self.create(name, **attributes)
        own = self._node.node_id
        replicas = self._stage.partition(f"sqs.{name}").replica_nodes
        others = [one for one in replicas if one != own]
        self._stage.reassign(f"sqs.{name}", own, *others[: len(replicas) - 1])
        assert self._stage.partition(f"sqs.{name}").leader_id == own

    def set(self, queue, **attributes):
        self("SetQueueAttributes", queue, attributes=attributes)

    def get(self, queue, *names):
        return self("GetQueueAttributes", queue, attribute_names=list(names or ["All"])).attributes

    def counts(self, queue):
        """Return the numbers of visible, in-flight and delayed messages."""
        names = [f"ApproximateNumberOfMessages{ending}" for ending in ("", "NotVisible", "Delayed")]
        return tuple(map(int, self.get(queue, *names).values()))
