"""The asyncio admin client, for topics, configs, groups, queues, transactions, placement, users, ACLs and quotas.

Every method is one call of the API with the same name. Lists are async iterators that fetch page after page. A call
goes to one of the given nodes, and to another one if that node does not answer.

Every method raises the OdradekError for its reason (`errors`), and ValueError for arguments that no request can
hold."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from types import TracebackType
from typing import TYPE_CHECKING

from odradek.client.admin.access_keys import AccessKeyCalls
from odradek.client.admin.messages import (
    acl_message,
    acl_of,
    assignment_messages,
    config_texts,
    partition_messages,
    resource_message,
)
from odradek.client.admin.offset_lookup import ask_leaders
from odradek.client.admin.queue_rules import check_rules
from odradek.client.connection.admin_calls import AdminTransport
from odradek.client.connection.cluster import DEFAULT_CLIENT_ID, DEFAULT_TIMEOUT_MS, ClusterConnection
from odradek.client.definitions import DefinitionsCalls
from odradek.client.errors import from_proto
from odradek.client.records import Position, TopicPartition, check_int, isolation_of
from odradek.client.runtime.lazy import LazyModule
from odradek.client.security import Security
from odradek.client.topic_descriptions import (
    Config,
    ConfigChange,
    ConfigResource,
    Partition,
    Topic,
    config_of,
    topic_of,
    value_of,
)
from odradek.v1 import cluster_service_pb2 as cluster_pb
from odradek.v1 import config_service_pb2 as config_pb
from odradek.v1 import record_pb2
from odradek.v1 import topic_service_pb2 as topic_pb
from odradek.v1.error_pb2 import Error

if TYPE_CHECKING:
    from odradek.client import aws_descriptions, descriptions, lag, policies, queue_descriptions, tiers
    from odradek.client.aws_descriptions import SnsTopic
    from odradek.client.descriptions import (
        Acl,
        Cluster,
        DelegationToken,
        Feature,
        FeatureUpgrade,
        Group,
        GroupOffset,
        LogDir,
        NodeDisconnection,
        NodeStatus,
        PartitionOutcome,
        Quorum,
        QuorumProbe,
        Quota,
        QuotaEntity,
        Reassignment,
        Transaction,
        User,
    )
    from odradek.client.lag import GroupLag
    from odradek.client.policies import AmqpPolicy
    from odradek.client.queue_descriptions import (
        AmqpExchange,
        BoundQueue,
        CreatedQueue,
        PeekedMessage,
        Queue,
        RedriveOutcome,
    )
    from odradek.client.tiers import PartitionTiers
    from odradek.v1 import group_service_pb2 as group_pb
    from odradek.v1 import queue_service_pb2 as queue_pb
    from odradek.v1 import security_service_pb2 as security_pb
    from odradek.v1 import transaction_service_pb2 as transaction_pb
else:
    aws_descriptions = LazyModule("odradek.client.aws_descriptions")
    descriptions = LazyModule("odradek.client.descriptions")
    lag = LazyModule("odradek.client.lag")
    policies = LazyModule("odradek.client.policies")
    queue_descriptions = LazyModule("odradek.client.queue_descriptions")
    tiers = LazyModule("odradek.client.tiers")
    group_pb = LazyModule("odradek.v1.group_service_pb2")
    queue_pb = LazyModule("odradek.v1.queue_service_pb2")
    security_pb = LazyModule("odradek.v1.security_service_pb2")
    transaction_pb = LazyModule("odradek.v1.transaction_service_pb2")


class Admin(DefinitionsCalls, AccessKeyCalls):
    """Manages topics, groups, queues, nodes and users: `async with Admin("localhost:50051") as admin`.

    `bootstrap` has the gRPC addresses of one or more nodes. Without it, the first call finds addresses and credentials
    as the `odradek` command does. `timeout_ms` limits each call, including its retries.
    `client_id` names your program to the cluster, and `security` has the TLS settings and credentials.

    Read the result of a method that returns an `AsyncIterator` with `async for`. With `validate_only=True`, a method
    checks the request and changes nothing. An `Admin` works on only one event loop.
    """

    def __init__(
        self,
        bootstrap: str | AdminTransport | None = None,
        *,
        client_id: str = DEFAULT_CLIENT_ID,
        timeout_ms: int = DEFAULT_TIMEOUT_MS,
        security: Security | None = None,
    ) -> None:
        self._transport = (
            bootstrap
            if callable(bootstrap)
            else ClusterConnection(bootstrap, client_id=client_id, security=security)
        )
        self._timeout_ms = timeout_ms

    async def __aenter__(self) -> Admin:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the connections, if you do not use `async with`."""
        if isinstance(self._transport, ClusterConnection):
            await self._transport.close()

    # -- topics

    async def list_topics(
        self, name_pattern: str = "", *, include_configs: bool = False
    ) -> AsyncIterator[Topic]:
        """Yield the topics, sorted by name. `name_pattern` is a regular expression that must match the whole name."""
        request = topic_pb.ListTopicsRequest(name_pattern=name_pattern, include_configs=include_configs)
        async for page in self._pages(request):
            for message in page.topics:
                yield topic_of(message)

    async def get_topic(self, name: str) -> Topic:
        """Return the description of a topic, including the settings that were set explicitly for this topic."""
        return topic_of((await self._call(topic_pb.GetTopicRequest(name=name))).topic)

    async def create_topic(
        self,
        name: str,
        *,
        partition_count: int | None = None,
        replication_factor: int | None = None,
        configs: Mapping[str, str | int] | None = None,
        assignments: Sequence[Sequence[int]] = (),
        validate_only: bool = False,
    ) -> Topic:
        """Create a topic with the settings in `configs`. Raises TopicExistsError if the name is taken.

        The partition count and the replication factor default to the cluster's settings. To place the replicas
        yourself, pass `assignments` instead: a list of node ids for each partition."""
        request = topic_pb.CreateTopicRequest(
            name=name,
            partition_count=partition_count,
            replication_factor=replication_factor,
            configs=config_texts(configs),
            assignments=assignment_messages(assignments),
            validate_only=validate_only,
        )
        return topic_of((await self._call_once(request)).topic)

    async def delete_topic(self, name: str) -> None:
        """Delete a topic and all its records. This cannot be undone."""
        await self._call_once(topic_pb.DeleteTopicRequest(name=name))

    async def list_partitions(
        self, topic: str = "", *, only_unhealthy: bool = False
    ) -> AsyncIterator[Partition]:
        """Yield the partitions of a topic, or of all topics. `only_unhealthy` selects the partitions that have no
        leader or have a replica that is out of sync."""
        request = topic_pb.ListPartitionsRequest(topic=topic, only_unhealthy=only_unhealthy)
        async for page in self._pages(request):
            for message in page.partitions:
                yield value_of(Partition, message)

    async def list_tiers(self, topic: str = "") -> AsyncIterator[PartitionTiers]:
        """Yield the sizes, waiting uploads and lost offsets of each partition with tiered storage, of a topic or of
        all topics."""
        async for page in self._pages(topic_pb.ListPartitionsRequest(topic=topic, only_tiered=True)):
            for message in page.partitions:
                yield tiers.tiers_of(message)

    async def create_partitions(
        self,
        topic: str,
        partition_count: int,
        *,
        assignments: Sequence[Sequence[int]] = (),
        validate_only: bool = False,
    ) -> None:
        """Give a topic more partitions. `partition_count` is the new total."""
        request = topic_pb.CreatePartitionsRequest(
            topic=topic,
            partition_count=partition_count,
            assignments=assignment_messages(assignments),
            validate_only=validate_only,
        )
        await self._call_once(request)

    async def delete_records(self, before: Mapping[TopicPartition, int]) -> dict[TopicPartition, int]:
        """Delete the records before these offsets (-1: all records). Returns the oldest offsets that remain."""
        request = topic_pb.DeleteRecordsRequest(
            before=[
                record_pb2.TopicPartitionOffset(topic=topic, partition=partition, offset=offset)
                for (topic, partition), offset in before.items()
            ]
        )
        answer = await self._call(request)
        return {TopicPartition(one.topic, one.partition): one.offset for one in answer.log_start_offsets}

    # -- settings

    async def list_configs(
        self, resource: ConfigResource, names: Iterable[str] = ()
    ) -> AsyncIterator[Config]:
        """Yield the settings of a topic, group or node, sorted by name. Pass `names` to get only those settings."""
        request = config_pb.ListConfigsRequest(resource=resource_message(resource), names=list(names))
        async for page in self._pages(request):
            for message in page.configs:
                yield config_of(message)

    async def update_configs(
        self, resource: ConfigResource, changes: Iterable[ConfigChange], *, validate_only: bool = False
    ) -> None:
        """Change the settings of a topic, group or node. If one change is invalid, no change is applied."""
        messages = [
            config_pb.ConfigChange(
                name=change.name,
                operation=f"CONFIG_OPERATION_{change.operation.upper()}",
                value=str(change.value),
            )
            for change in changes
        ]
        request = config_pb.UpdateConfigsRequest(
            resource=resource_message(resource), changes=messages, validate_only=validate_only
        )
        await self._call(request)

    # -- groups

    async def list_groups(
        self, states: Iterable[str] = (), types: Iterable[str] = ()
    ) -> AsyncIterator[Group]:
        """Yield the groups in order of name, without their member lists. Pass `states` or `types` to get only some
        groups, such as `states=["empty"]` for groups that have no members. `Group` explains all states and types.

        If only some groups can be listed, the iterator yields those groups and then raises an error."""
        request = group_pb.ListGroupsRequest(
            states=[f"GROUP_STATE_{state.upper()}" for state in states],
            types=[f"GROUP_TYPE_{kind.upper()}" for kind in types],
        )
        failed: list[Error] = []
        async for page in self._pages(request):
            for message in page.groups:
                yield descriptions.group_of(message)
            failed += page.errors
        if failed:
            raise from_proto(failed[0])

    async def get_group(self, group_id: str) -> Group:
        """Describe a group of any type, including its members and its last rebalances."""
        return descriptions.group_of((await self._call(group_pb.GetGroupRequest(group_id=group_id))).group)

    async def delete_group(self, group_id: str) -> None:
        """Delete a group that has no members, and its offsets. A queue is refused: use `delete_queue`."""
        await self._call_once(group_pb.DeleteGroupRequest(group_id=group_id))

    async def list_group_offsets(
        self, group_id: str, *, include_lag_ms: bool = False
    ) -> AsyncIterator[GroupOffset]:
        """Yield a group's committed offset and consumer lag for each partition. An unknown group yields nothing.

        With `include_lag_ms`, each result also has the age of the partition's first unread record."""
        request = group_pb.ListGroupOffsetsRequest(group_id=group_id, include_lag_ms=include_lag_ms)
        async for page in self._pages(request):
            for message in page.offsets:
                yield descriptions.group_offset_of(message)

    async def list_group_lags(
        self, *group_ids: str, topic: str = "", include_partitions: bool = False, include_ages: bool = False
    ) -> AsyncIterator[GroupLag]:
        """Yield the consumer lag of the named groups, or of all groups. `topic` limits the result to one topic.

        `include_partitions` adds the lag of each partition, and `include_ages` adds the age of the first unread record.
        Both options need `group_ids`."""
        request = group_pb.ListGroupLagsRequest(
            group_ids=group_ids, topic=topic, include_partitions=include_partitions, include_ages=include_ages
        )
        async for page in self._pages(request):
            if page.errors:
                raise from_proto(page.errors[0])
            for message in page.groups:
                yield lag.group_lag_of(message)

    async def set_group_offsets(
        self, group_id: str, positions: Mapping[TopicPartition, Position | int]
    ) -> dict[TopicPartition, int]:
        """Reset a group's committed offsets, and return the new offsets. Stop the group's consumers first."""
        request = group_pb.SetGroupOffsetsRequest(
            group_id=group_id,
            positions=[
                group_pb.GroupPosition(
                    topic=topic, partition=partition, position=Position.of(place).to_proto()
                )
                for (topic, partition), place in positions.items()
            ],
        )
        answer = await self._call(request)
        return {TopicPartition(one.topic, one.partition): one.offset for one in answer.offsets}

    async def delete_group_offsets(self, group_id: str, partitions: Iterable[TopicPartition]) -> None:
        """Delete the committed offsets of a group in these partitions."""
        request = group_pb.DeleteGroupOffsetsRequest(
            group_id=group_id, partitions=partition_messages(partitions)
        )
        await self._call(request)

    async def remove_group_member(self, group_id: str, *, member_id: str = "", instance_id: str = "") -> None:
        """Remove a member from a group. Pass its `member_id` or its `instance_id`, as `get_group` shows them."""
        if bool(member_id) == bool(instance_id):
            raise ValueError("give either member_id or instance_id")
        request = group_pb.RemoveGroupMemberRequest(group_id=group_id)
        if member_id:
            request.member_id = member_id
        else:
            request.instance_id = instance_id
        await self._call_once(request)

    # -- queues

    async def create_queue(
        self,
        name: str,
        *,
        topic: str = "",
        bindings: Iterable[str] = (),
        partition_count: int | None = None,
        replication_factor: int | None = None,
        max_deliveries: int | None = None,
        backoff_ms: int | None = None,
        backoff_max_ms: int | None = None,
        lock_duration_ms: int | None = None,
        dead_letter_topic: str | None = None,
        start: str | None = None,
        start_offsets: Mapping[int, int] | None = None,
        configs: Mapping[str, str | int] | None = None,
        topic_configs: Mapping[str, str | int] | None = None,
        ordered: bool | None = None,
        max_length: int | None = None,
        max_bytes: int | None = None,
    ) -> CreatedQueue:
        """Create a queue with its topic and dead-letter topic, or change the given settings of an existing queue.

        * `topic` (the queue's name): the topic that the queue takes its messages from. An existing queue reads it in
          addition to its other topics.
        * `bindings`: patterns such as `order.*`. The queue gets only messages whose `route` matches a pattern. In an
          existing queue, these patterns replace the old ones. The call fails if a waiting message would not match.
        * `partition_count`, `replication_factor`, `topic_configs`: the settings of the topic, if the call creates it.
        * `max_deliveries` (5): how many times a message is delivered before it becomes a dead letter.
        * `backoff_ms` (1000): the delay before the first retry. The delay doubles up to `backoff_max_ms` (900000).
        * `lock_duration_ms` (30000): how long a delivered message stays reserved for its worker. The queue then
          redelivers the message, unless the reservation was extended, which happens automatically for Python workers.
        * `dead_letter_topic` (`dlq.<name>`): the topic for dead letters. With "", dead letters are discarded.
        * `start`: "earliest" includes the messages that the topic already has, and "latest" skips them.
        * `start_offsets`: the offset at which a new queue starts, by partition number.
        * `ordered` (False): deliver the messages with one key one after the other. Different keys still run in
          parallel. The new topic of a queue with order or a limit has one partition by default.
        * `max_length`, `max_bytes` (no limit): the number of ready messages, and the size of their values, at which the
          queue is full and refuses publishers. The value 0 removes a limit.
        * `configs`: further settings of the queue, which the settings reference lists as group settings.

        Without `start`, a queue that you delete and create again continues where the deleted queue stopped. A new queue
        with the same name as its topic gets all of its messages, and needs `start` if another queue or consumer group
        has read some. Any other new queue gets only new messages.
        """
        if isinstance(bindings, str):
            raise TypeError("bindings must be a list of patterns, not one str")
        if start not in (None, "earliest", "latest"):
            raise ValueError(f"start {start!r}: allowed are earliest, latest")
        check_rules(ordered=ordered, max_length=max_length, max_bytes=max_bytes)
        request = queue_pb.CreateQueueRequest(
            queue=name,
            topic=topic,
            bindings=list(bindings),
            partition_count=partition_count,
            replication_factor=replication_factor,
            max_deliveries=max_deliveries,
            backoff_ms=backoff_ms,
            backoff_max_ms=backoff_max_ms,
            lock_duration_ms=lock_duration_ms,
            dead_letter_topic=dead_letter_topic,
            start=start and f"EDGE_{start.upper()}",
            start_offsets=start_offsets,
            configs=config_texts(configs),
            topic_configs=config_texts(topic_configs),
            ordered=ordered,
            max_length=max_length,
            max_bytes=max_bytes,
        )
        done = await self._call(request)
        return value_of(queue_descriptions.CreatedQueue, done, added=queue_descriptions.added_count(done))

    async def bind_queue(
        self,
        name: str,
        *,
        add: Iterable[str] = (),
        remove: Iterable[str] = (),
        replace: bool = False,
        topic: str = "",
        validate_only: bool = False,
    ) -> BoundQueue:
        """Add or remove a queue's bindings, the patterns that select messages by `route`. You cannot remove the last
        binding.

        With `replace`, the queue keeps only the patterns in `add`. The call fails if a waiting message would no
        longer match. The queue may deliver messages that are already in the topic and match a new pattern. With
        `validate_only`, the call only counts those, or fails as the change would."""
        if isinstance(add, str) or isinstance(remove, str):
            raise TypeError("add and remove must be lists of patterns, not one str")
        request = queue_pb.BindQueueRequest(
            queue=name,
            topic=topic,
            add=list(add),
            remove=list(remove),
            replace=replace,
            validate_only=validate_only,
        )
        done = await self._call(request)
        return value_of(queue_descriptions.BoundQueue, done, added=queue_descriptions.added_count(done))

    async def list_queues(self) -> AsyncIterator[str]:
        """Yield the queue names in order. If the list is incomplete, an error is raised after the last name."""
        failed: list[Error] = []
        async for page in self._pages(queue_pb.ListQueuesRequest()):
            for name in page.queues:
                yield name
            failed += page.errors
        if failed:
            raise from_proto(failed[0])

    async def describe_queue(self, name: str) -> Queue:
        """Return a queue with its settings, workers and numbers of messages.

        The numbers are incomplete if one of its `partitions` has an `error`, as for a topic that you may not see."""
        return queue_descriptions.queue_of(
            (await self._call(queue_pb.DescribeQueueRequest(queue=name))).queue
        )

    async def list_exchanges(self) -> list[AmqpExchange]:
        """Return all exchanges, which route the messages of RabbitMQ (AMQP) clients to queues. See `AmqpExchange`."""
        pages = self._pages(queue_pb.ListExchangesRequest())
        return queue_descriptions.exchanges_of([one async for page in pages for one in page.exchanges])

    async def list_sns_topics(self) -> list[SnsTopic]:
        """Return the topics of SNS that you have permission to see, with their subscriptions. See `SnsTopic`."""
        pages = self._pages(queue_pb.ListSnsTopicsRequest())
        return aws_descriptions.sns_topics_of([one async for page in pages for one in page.topics])

    async def list_policies(self, virtual_host: str = "") -> AsyncIterator[AmqpPolicy]:
        """Yield the policies of one AMQP virtual host, or of all that you have permission to see. See `AmqpPolicy`."""
        async for page in self._pages(queue_pb.ListPoliciesRequest(virtual_host=virtual_host)):
            for message in page.policies:
                yield policies.policy_of(message)

    async def set_policy(self, policy: AmqpPolicy, *, replace: bool = False) -> list[str]:
        """Create a policy, which acts at once. Returns a note for each part of it that has no effect. A different
        policy of the same name is replaced only with `replace`."""
        request = queue_pb.SetPolicyRequest(policy=policies.policy_message(policy), replace=replace)
        return list((await self._call(request)).notes)

    async def delete_policy(self, name: str, *, virtual_host: str = "/") -> None:
        """Delete a policy. Its queues and exchanges get the next policy that matches them, if there is one."""
        await self._call_once(queue_pb.DeletePolicyRequest(virtual_host=virtual_host, name=name))

    async def peek_queue(self, name: str, state: str = "ready", *, limit: int = 10) -> list[PeekedMessage]:
        """Return up to `limit` (at most 1000) messages without taking them from the queue. `state` selects the
        messages: "ready" (waiting for a worker), "in_progress" (held by a worker), "backing_off" (waiting for a retry),
        "delayed" (published with a delay that has not passed) or "dead" (given up on)."""
        request = queue_pb.PeekQueueRequest(
            queue=name, state=f"MESSAGE_STATE_{state.upper()}", limit=check_int("limit", limit, 1, 1000)
        )
        return [queue_descriptions.peeked_of(one) for one in (await self._call(request)).messages]

    async def purge_queue(self, name: str, *, dead: bool = False) -> int:
        """Drop a queue's waiting messages, including delayed messages and retries, and return their number. With
        `dead=True`, drop the dead letters instead. In both cases, the records stay readable in their topics."""
        request = queue_pb.PurgeQueueRequest(queue=name, states=[queue_pb.MESSAGE_STATE_DEAD] if dead else [])
        return (await self._call_once(request)).purged

    async def redrive_queue(
        self, name: str, *, limit: int | None = None, copy: bool = False
    ) -> RedriveOutcome:
        """Return all dead letters, or at most `limit`, to this queue for another attempt.

        The queue normally redelivers the original record, and skips a dead letter whose original is no longer in the
        topic. `copy=True` publishes such a message again, so every group and queue that reads the topic receives it.
        For an SQS queue, the call takes neither option, and starts a move task that goes on while any are `remaining`.
        """
        most = 0 if limit is None else check_int("limit", limit, 1)
        request = queue_pb.RedriveQueueRequest(queue=name, limit=most, copy=copy)
        return value_of(queue_descriptions.RedriveOutcome, await self._call_once(request))

    async def cancel_message(self, queue: str, message_id: str) -> None:
        """Remove one waiting or delayed message from this queue. Other readers of the topic still get the message.

        The results of `publish` and `peek_queue` have the `message_id`. The call raises an error whose `reason` is
        INVALID_RECORD_STATE if a worker holds the message, and RESOURCE_NOT_FOUND if the message is not waiting."""
        await self._call_once(queue_pb.CancelMessageRequest(queue=queue, message_id=message_id))

    async def redrive_message(self, queue: str, message_id: str, *, copy: bool = False) -> None:
        """Return one dead letter to its queue, like `redrive_queue`. The call raises an error whose `reason` is
        RESOURCE_NOT_FOUND if the message is not a dead letter."""
        await self._call_once(queue_pb.RedriveMessageRequest(queue=queue, message_id=message_id, copy=copy))

    async def drop_message(self, queue: str, message_id: str) -> None:
        """Remove one dead letter from the queue. Its record stays readable in the dead-letter topic.

        The call raises an error whose `reason` is RESOURCE_NOT_FOUND if the message is not a dead letter."""
        await self._call_once(queue_pb.DropMessageRequest(queue=queue, message_id=message_id))

    async def delete_queue(self, name: str) -> Queue:
        """Delete a queue that has no workers, and return its last description. The queue's topics are kept.

        A queue created by a RabbitMQ (AMQP) client is deleted with its topic and bindings, even if it has consumers.
        One created by an SQS client is deleted with its topic."""
        queue = await self.describe_queue(name)  # also refuses a group of another type
        if queue.amqp or queue.sqs:
            await self.delete_topic(name)
        else:
            await self._call_once(queue_pb.DeleteQueueRequest(queue=name))
        return queue

    # -- transactions

    async def list_transactions(self, states: Iterable[str] = ()) -> AsyncIterator[Transaction]:
        """Yield the latest transaction of each transactional id, optionally only those in `states`, which `Transaction`
        explains. If the list is incomplete, an error is raised after the last item."""
        request = transaction_pb.ListTransactionsRequest(
            states=[f"TRANSACTION_STATE_{one.upper()}" for one in states]
        )
        failed: list[Error] = []
        async for page in self._pages(request):
            for message in page.transactions:
                yield descriptions.transaction_of(message)
            failed += page.errors
        if failed:
            raise from_proto(failed[0])

    async def get_transaction(self, transactional_id: str) -> Transaction:
        """Return the latest transaction of a transactional id, including its partitions."""
        request = transaction_pb.GetTransactionRequest(transactional_id=transactional_id)
        return descriptions.transaction_of((await self._call(request)).transaction)

    async def terminate_transaction(self, transactional_id: str, *, start_time_ms: int | None = None) -> None:
        """Abort a producer's open transaction. The producer then gets FencedError. Pass the `start_time_ms` of a
        `Transaction` to abort only that one. If it is not open, the error's `reason` is INVALID_TXN_STATE."""
        request = transaction_pb.TerminateTransactionRequest(
            transactional_id=transactional_id, start_time_ms=start_time_ms
        )
        await self._call_once(request)

    # -- the cluster

    async def get_cluster(self, address: str | None = None) -> Cluster:
        """Return a summary of the cluster. Pass `address` (host:port) to choose which of its nodes to ask."""
        request = cluster_pb.GetClusterRequest()
        return descriptions.cluster_of(
            await (self._call(request) if address is None else self._call_at(address, request))
        )

    async def get_quorum(self) -> Quorum:
        """Describe the metadata quorum: the controllers (voters) that replicate the cluster's metadata."""
        return descriptions.quorum_of(await self._call(cluster_pb.GetQuorumRequest()))

    async def probe_quorum(self) -> QuorumProbe:
        """Like `get_quorum`, but also check that each voter is running and has an up-to-date copy of the groups and
        transactions. Without an active controller, `quorum.leader_id` is -1."""
        return descriptions.probe_of(await self._call(cluster_pb.GetQuorumRequest(ask_voters=True)))

    async def list_reassignments(self) -> AsyncIterator[Reassignment]:
        """Yield the partitions that are currently being moved to other nodes."""
        async for page in self._pages(cluster_pb.ListReassignmentsRequest()):
            for message in page.reassignments:
                yield value_of(descriptions.Reassignment, message)

    async def alter_reassignments(
        self, changes: Mapping[TopicPartition, Sequence[int] | None], *, keep_replication_factor: bool = False
    ) -> list[PartitionOutcome]:
        """Start moving partitions to other nodes. `changes` maps each partition to its new node ids, with the preferred
        leader first, or to None to cancel a move. `keep_replication_factor` rejects a move that would change the number
        of replicas."""
        request = cluster_pb.AlterReassignmentsRequest(
            changes=[
                cluster_pb.ReassignmentChange(topic=topic, partition=partition, node_ids=nodes or ())
                for (topic, partition), nodes in changes.items()
            ],
            keep_replication_factor=keep_replication_factor,
        )
        return [descriptions.outcome_of(one) for one in (await self._call(request)).outcomes]

    async def elect_leaders(
        self, partitions: Iterable[TopicPartition] = (), *, unclean: bool = False
    ) -> list[PartitionOutcome]:
        """Make the preferred (first) replica the leader of each of these partitions, by default of all partitions.

        With `unclean=True`, a partition without an in-sync replica gets any live replica as its leader. Records that
        this replica lacks are lost."""
        kind = cluster_pb.ELECTION_TYPE_UNCLEAN if unclean else cluster_pb.ELECTION_TYPE_PREFERRED
        request = cluster_pb.ElectLeadersRequest(type=kind, partitions=partition_messages(partitions))
        return [descriptions.outcome_of(one) for one in (await self._call(request)).outcomes]

    async def list_log_dirs(self, node_id: int, *, omit_partitions: bool = False) -> AsyncIterator[LogDir]:
        """Yield a node's data directories with their disk space. `omit_partitions` leaves out the replicas' sizes."""
        request = cluster_pb.ListLogDirsRequest(node_id=node_id, omit_partitions=omit_partitions)
        answer = await self._call(request)
        for message in answer.log_dirs:
            yield descriptions.log_dir_of(message)

    async def unregister_node(self, node_id: int) -> None:
        """Remove a permanently stopped broker from the cluster. First move its partitions to other brokers."""
        await self._call_once(cluster_pb.UnregisterNodeRequest(node_id=node_id))

    async def list_nodes(self) -> list[NodeStatus]:
        """Contact every broker and controller, and return each node's roles, version and reachability."""
        return [
            descriptions.status_of(one) for one in (await self._call(cluster_pb.ListNodesRequest())).nodes
        ]

    async def discover_nodes(self) -> None:
        """Learn the addresses of all live nodes, so that later calls work even if the `bootstrap` nodes are down."""
        self._connection.learn_nodes(await self._call(cluster_pb.GetClusterRequest()))

    async def add_voter(self, node_id: int) -> None:
        """Make a running controller a voter, which takes part in electing the active controller. The cluster must allow
        changes of voters, which you enable with `upgrade_features({"kraft.version": 1})`."""
        await self._call_once(cluster_pb.AddVoterRequest(node_id=node_id))

    async def remove_voter(self, node_id: int) -> None:
        """Make a voter an observer, a controller that does not vote. The cluster must allow changes of voters (see
        `add_voter`), and a majority of the other voters must be running."""
        await self._call_once(cluster_pb.RemoveVoterRequest(node_id=node_id))

    async def retire_node(self, node_id: int) -> None:
        """Shut a node down permanently. The node must have no replicas and must not be a voter. On a broker, first set
        `cordoned.log.dirs` to `*`, so that the cluster gives it no new replicas. A retired node can start again only
        with empty data directories."""
        await self._call_once(cluster_pb.RetireNodeRequest(node_id=node_id))

    async def unregister_controller(self, node_id: int) -> None:
        """Remove a permanently stopped controller from the cluster. The controller must not be a voter."""
        await self._call_once(cluster_pb.UnregisterControllerRequest(node_id=node_id))

    async def list_features(self) -> list[Feature]:
        """Return the cluster's feature levels: version numbers that say which protocols and formats nodes may use."""
        response = await self._call(cluster_pb.ListFeaturesRequest())
        return [value_of(descriptions.Feature, one) for one in response.features]

    async def upgrade_features(
        self, levels: Mapping[str, int] | None = None, *, validate_only: bool = False
    ) -> list[FeatureUpgrade]:
        """Raise the cluster's feature levels, and return the changes. By default, each feature gets the level that a
        newly created cluster would have.

        `levels` maps feature names to levels, where 0 means the highest level. All nodes must be running and support
        the new levels. Afterwards you cannot downgrade to a release that lacks these levels."""
        request = cluster_pb.UpgradeFeaturesRequest(levels=levels, validate_only=validate_only)
        response = await self._call(request)
        return [value_of(descriptions.FeatureUpgrade, one) for one in response.upgrades]

    # -- offsets

    async def list_offsets(
        self, positions: Mapping[TopicPartition, Position | int], *, isolation_level: str = "read_uncommitted"
    ) -> dict[TopicPartition, int]:
        """Look up the offset of a `Position` in each partition. A time after the newest record gives -1.

        With `isolation_level="read_committed"`, `Position.latest()` gives the offset at which the oldest unfinished
        transaction begins, or the end of the partition if all transactions have finished."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + self._timeout_ms / 1000
        left = {TopicPartition(*tp): Position.of(place) for tp, place in positions.items()}
        found: dict[TopicPartition, int] = {}
        attempt = 0
        while left:
            error = await ask_leaders(
                self._call, self._call_leader, left, found, isolation_of(isolation_level)
            )
            left = {tp: place for tp, place in left.items() if tp not in found}
            pause = self._connection.backoff_ms(attempt) / 1000
            if error is not None and (not error.is_retriable or loop.time() + pause >= deadline):
                raise error
            if left:
                attempt += 1
                await asyncio.sleep(pause)
        return found

    # -- users, ACLs and quotas

    async def list_users(self) -> AsyncIterator[User]:
        """Yield the users whose passwords the cluster stores for SCRAM, a method of password authentication."""
        async for page in self._pages(security_pb.ListUsersRequest()):
            for message in page.users:
                yield value_of(descriptions.User, message)

    async def set_user(self, name: str, password: str) -> None:
        """Create a user who authenticates with a password (SCRAM), or change the user's password."""
        await self._call(security_pb.SetUserRequest(name=name, password=password))

    async def delete_user(self, name: str) -> None:
        """Delete a user with its ACLs, quotas, access keys and tokens, and close its connections."""
        await self._call_once(security_pb.DeleteUserRequest(name=name))

    async def disconnect_user(self, name: str) -> list[NodeDisconnection]:
        """Close a user's connections on all nodes, and return what each node did. A node with a `problem` may still
        have some. Clients whose credentials are still valid connect again, so first change the password."""
        response = await self._call_once(security_pb.DisconnectUserRequest(name=name))
        return [value_of(descriptions.NodeDisconnection, node) for node in response.nodes]

    async def create_token(
        self, *, owner: str = "", renewers: Iterable[str] = (), max_lifetime_ms: int = 0
    ) -> tuple[DelegationToken, str]:
        """Create a delegation token, a temporary credential, and return the token with its password.

        The token authenticates as `owner`, by default you. `renewers` are other users who may extend its validity.
        Write each user as "User:alice". With `max_lifetime_ms=0`, the token gets the longest lifetime that is
        allowed."""
        request = security_pb.CreateTokenRequest(
            owner=owner, renewers=renewers, max_lifetime_ms=max_lifetime_ms
        )
        response = await self._call_once(request)
        return value_of(descriptions.DelegationToken, response.token), response.password

    async def list_tokens(self) -> AsyncIterator[DelegationToken]:
        """Yield the delegation tokens (temporary credentials) that you have permission to see."""
        async for page in self._pages(security_pb.ListTokensRequest()):
            for message in page.tokens:
                yield value_of(descriptions.DelegationToken, message)

    async def renew_token(self, token_id: str, period_ms: int = 0) -> int:
        """Extend the validity of a temporary credential, by default as far as allowed. Returns the new expiry time."""
        request = security_pb.RenewTokenRequest(token_id=token_id, period_ms=period_ms)
        return (await self._call(request)).expiry_time_ms

    async def delete_token(self, token_id: str) -> None:
        """Revoke a delegation token (a temporary credential), so that clients can no longer authenticate with it."""
        await self._call_once(security_pb.DeleteTokenRequest(token_id=token_id))

    async def list_acls(self, principal: str = "") -> AsyncIterator[Acl]:
        """Yield all access control rules, or only the rules of a `principal` such as "User:alice"."""
        async for page in self._pages(security_pb.ListAclsRequest(principal=principal)):
            for message in page.acls:
                yield acl_of(message)

    async def create_acls(self, acls: Iterable[Acl]) -> None:
        """Add access control rules. See `Acl` for an example."""
        await self._call(security_pb.CreateAclsRequest(acls=map(acl_message, acls)))

    async def delete_acls(self, acls: Iterable[Acl]) -> list[Acl]:
        """Delete the access rules that equal one of `acls` in every field, and return the deleted rules."""
        request = security_pb.DeleteAclsRequest(acls=map(acl_message, acls))
        return [acl_of(one) for one in (await self._call_once(request)).deleted]

    async def list_quotas(self) -> AsyncIterator[Quota]:
        """Yield the quotas (rate limits) that are set for users, client ids and IP addresses."""
        async for page in self._pages(security_pb.ListQuotasRequest()):
            for message in page.quotas:
                names = {field.name: name for field, name in message.entity.ListFields()}
                yield descriptions.Quota(descriptions.QuotaEntity(**names), dict(message.values))

    async def update_quotas(self, entity: QuotaEntity, values: Mapping[str, float | None]) -> None:
        """Set the quotas of a user, client or address, such as `{"producer_byte_rate": 1e6}`. None deletes a quota."""
        request = security_pb.UpdateQuotasRequest(
            entity=security_pb.QuotaEntity(**entity._asdict()),
            values={name: value for name, value in values.items() if value is not None},
            delete_names=[name for name, value in values.items() if value is None],
        )
        await self._call(request)
