"""Permissions where requests are passed on: node 1 has both roles, node 2 is a controller, node 3 a broker.

The controllers are super users, and the broker has ClusterAction alone. So a request that ran as a node would be
allowed too much in one direction, and too little in the other.
"""

import asyncio
import json
from contextlib import asynccontextmanager
from dataclasses import replace
from itertools import count

import pytest
from tests.support.in_process import share_members as share
from tests.support.in_process.cluster import BOTH, LONG_TIMEOUTS, Cluster
from tests.support.in_process.group_members import ConsumerMember
from tests.support.in_process.handlers import CONTEXT
from tests.support.security import grpc_permissions as grpc
from tests.support.security.kafka_permissions import (
    AUTHORIZER,
    NODE,
    OFFSETS_BY_ID,
    ROWS,
    acl,
    denials_in,
    in_version,
)
from tests.support.waiting import until

from odradek.common.slices import finish
from odradek.node.api.kafka.table import TABLE
from odradek.node.controller.topics.topics import NewTopic
from odradek.node.net.peer import decode_response
from odradek.node.quorum import shard_leaders
from odradek.node.requests.api import EncodedResponse, settled
from odradek.node.requests.coordinator_proxy import BATCHES
from odradek.node.security.authorization import acls
from odradek.proto.kafka.api import ApiKey, request_class
from odradek.proto.kafka.codec import decode, encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode

APIS = {api.key.name: api for api in TABLE}
SECURED = AUTHORIZER | {"super.users": "User:ANONYMOUS;User:controller"}


def settings_of(login):
    jaas = (
        f'org.apache.kafka.common.security.plain.PlainLoginModule required username="{login}" password="secret"'
        ' user_broker="secret" user_controller="secret";'
    )
    return LONG_TIMEOUTS | {
        "inter.broker.listener.name": "NODES",
        "listener.security.protocol.map": "NODES:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.nodes.plain.sasl.jaas.config": jaas,
        "listener.name.controller.plain.sasl.jaas.config": jaas,
        "group.initial.rebalance.delay.ms": "0",
        "delegation.token.secret.key": "key",
        "odradek.coordinator.shards": "2",
        "odradek.grpc.listener": "",
    }


class MixedCluster(Cluster):
    topic_id = None
    _users = count()

    def is_balanced(self):
        for number in 1, 2:
            shard_leaders.balance(number, self.nodes[number].quorum.shards, lambda _: True)
        return all(list(node.coordinators.leaders()) == [1, 2] for node in self.nodes.values())

    async def create(self, name, leader):
        (outcome,) = await self.controller.create_topics([NewTopic(name, assignments=[(0, [leader])])])
        await self.current()
        return outcome.topic_id

    async def user(self, *texts, name=None, host=CONTEXT.client_host):
        """The ACLs hold only for the client's address, which no node has."""
        principal = f"User:{name or next(self._users)}"
        made = [acl(text, principal, host) for text in texts]
        await self.controller.run(lambda image: acls.create(image, made))
        await self.current()
        return {"principal": principal}

    def key_at(self, coordinator):
        """A group or a transactional id."""
        leader_of = self.nodes[3].coordinators.leader_of
        return next(key for key in map("key{}".format, range(99)) if leader_of(key) == coordinator)

    async def ask(self, user, api, fields, version):
        """The response that a Kafka client gets from the broker."""
        request = in_version(request_class(ApiKey[api]), fields, version, self.topic_id)
        request = decode(type(request), version, bytearray(encode_to_bytes(request, version)))
        route = self.nodes[3].router.routes()[ApiKey[api]]
        response = await settled(route.call(replace(CONTEXT, listener="NODES", **user), request, version))
        if isinstance(response, EncodedResponse):
            return finish(decode_response(response.data, request.RESPONSE, version))
        return decode(type(response), version, bytearray(encode_to_bytes(response, version)))


@asynccontextmanager
async def running(settings):
    async with MixedCluster(BOTH, "controller", "broker", settings=settings) as cluster:
        await cluster.start([1, 2], settings_of("controller"))
        await cluster.user(NODE, name="broker", host="*")
        await cluster.start([3], settings_of("broker"))
        await until(cluster.is_balanced)
        cluster.topic_id = await cluster.create("t", 3)
        yield cluster


def renamed(value, key):
    """The fields or the permissions of a row, with this key as its group and its transactional id."""
    if isinstance(value, dict):
        return {name: renamed(one, key) for name, one in value.items()}
    if isinstance(value, list):
        return [renamed(one, key) for one in value]
    if isinstance(value, str):
        return " ".join(key if word in ("g", "x") else word for word in value.split(" "))
    return value


async def check_row(cluster, row, key):
    api, fields = APIS[row.api], renamed(row.fields, key)
    needs = renamed(list(filter(None, row.needs.split(", "))), key)
    versions = [one for one in range(api.min_version, api.max_version + 1) if one in row.versions]
    for missing in [*needs, None]:
        user = await cluster.user(*needs, *([f"!{missing}"] if missing else []))
        for version in versions:
            denials = denials_in(await cluster.ask(user, row.api, fields, version))
            expected = {row.error or missing.split()[1]} if missing else set()
            assert denials == expected, (row.api, version, key, missing)


async def check_offsets_by_id(cluster, key, monkeypatch):
    hidden_id = await cluster.create(f"hidden-{key}", 3)
    offsets = [{"name": name, "partitions": [{"committed_offset": 7}]} for name in ("t", f"hidden-{key}")]
    commit = in_version(request_class(ApiKey.OFFSET_COMMIT), {"group_id": key, "topics": offsets}, 9, None)
    await cluster.nodes[3].router.send(CONTEXT, commit, asyncio.get_running_loop().time() + 20)
    user = await cluster.user("DESCRIBE GROUP *", "DESCRIBE TOPIC *", f"!DESCRIBE TOPIC hidden-{key}")
    named = [*OFFSETS_BY_ID, {"topic_id": hidden_id, "partition_indexes": [0]}]

    async def fetched(asked):
        groups = [{"group_id": key, "topics": asked}]
        (group,) = (await cluster.ask(user, "OFFSET_FETCH", {"groups": groups}, 10)).groups
        return [
            (one.topic_id, at.committed_offset, at.error_code)
            for one in group.topics
            for at in one.partitions
        ]

    visible = cluster.topic_id, 7, ErrorCode.NONE
    assert await fetched(None) == [visible]
    assert await fetched(named) == [visible, (hidden_id, -1, ErrorCode.TOPIC_AUTHORIZATION_FAILED)]
    with monkeypatch.context() as patch:
        image = cluster.nodes[3].image
        lagging = replace(image, topics_by_id={cluster.topic_id: image.topics_by_id[cluster.topic_id]})
        patch.setattr(cluster.nodes[3].access, "image", lambda: lagging)
        assert await fetched(None) == [visible]
        assert await fetched(named) == [visible, (hidden_id, -1, ErrorCode.UNKNOWN_TOPIC_ID)]


async def check_quota(cluster):
    """The broker has the default quota too, so a request that was charged to it would use up that of all clients."""
    entry = {
        "entity": [{"entity_type": "user", "entity_name": None}],
        "ops": [{"key": "controller_mutation_rate", "value": 0.001}],
    }
    await cluster.ask(
        await cluster.user("ALTER_CONFIGS CLUSTER"), "ALTER_CLIENT_QUOTAS", {"entries": [entry]}, 1
    )
    one, other = await cluster.user("CREATE TOPIC *"), await cluster.user("CREATE TOPIC *")
    errors = []
    for number, user in enumerate((one, one, other)):
        topic = {"name": f"q{number}", "num_partitions": 1, "replication_factor": 1}
        response = await cluster.ask(user, "CREATE_TOPICS", {"topics": [topic], "timeout_ms": 20_000}, 7)
        errors.append(response.topics[0].error_code)
    assert errors == [ErrorCode.NONE, ErrorCode.THROTTLING_QUOTA_EXCEEDED, ErrorCode.NONE]


async def check_lag_in_time(cluster, key):
    """The group's coordinator, the topic's leader and the node that is asked all differ."""
    await grpc.call(cluster.nodes[1], {}, "SetGroupOffsets", {"group_id": key, "positions": [grpc.START]})
    await grpc.call(cluster.nodes[1], {}, "Publish", grpc.PUBLISH)
    await asyncio.sleep(0.01)
    user = await cluster.user("DESCRIBE GROUP *", "DESCRIBE TOPIC t")
    answer = await grpc.call(
        cluster.nodes[1], user, "ListGroupOffsets", {"group_id": key, "include_lag_ms": True}
    )
    assert 0 < answer.offsets[0].lag_ms < 60_000


async def check_moves_of_hidden_topics(cluster, key):
    await cluster.create("secret", 3)
    member = ConsumerMember(cluster.nodes[3], key, "m", subscribed_topic_names=["t", "secret"])
    await member.until_it_has(2)
    group = {"group_id": key}
    user = await cluster.user("READ GROUP *", "DESCRIBE TOPIC t")
    assert (await grpc.call(cluster.nodes[3], user, "GetGroup", group)).reason == "TOPIC_AUTHORIZATION_FAILED"
    assert f'"{key}"' in str(await grpc.call(cluster.nodes[3], user, "ListGroups", {}))
    await grpc.call(cluster.nodes[3], user, "RemoveGroupMember", group | {"member_id": "m"})
    for entrance in 1, 3:
        answer = await grpc.call(cluster.nodes[entrance], user, "GetGroup", group)
        shown = [(one.moved, [move.name for move in one.moves]) for one in answer.group.rebalances]
        assert shown == [(2, ["t"]), (2, ["t"])] and "secret" not in str(answer)


@pytest.mark.ci
async def test_groups_are_described_through_a_broker_without_hidden_topics():
    async with running(SECURED) as cluster:
        await check_lag_in_time(cluster, cluster.key_at(2))
        await check_moves_of_hidden_topics(cluster, cluster.key_at(2))


@pytest.mark.ci
async def test_a_broker_passes_on_what_its_client_may_do_and_no_more(tmp_path, monkeypatch):
    audit = tmp_path / "audit.log"
    async with running(SECURED | {"odradek.audit.log": str(audit)}) as cluster:
        for key in map(cluster.key_at, (1, 2)):
            await check_offsets_by_id(cluster, key, monkeypatch)
            for row in ROWS:
                if ApiKey[row.api] in BATCHES:
                    await check_row(cluster, row, key)
        for row in ROWS:
            if "topic_id" in repr(row.fields):
                await check_row(cluster, row, cluster.key_at(2))
        await check_quota(cluster)
    events = [json.loads(line) for line in audit.read_text().splitlines()]
    assert {one["host"] for one in events} == {CONTEXT.client_host}
    deletions = [one for one in events if (one["event"], one.get("api")) == ("change", "DELETE_GROUPS")]
    assert [one["node"] for one in deletions] == [3] * 8  # four versions, two coordinators


@pytest.mark.ci
@pytest.mark.parametrize("coordinator", [1, 2])
async def test_each_row_holds_on_a_broker(coordinator):
    async with running(SECURED) as cluster:
        for row in ROWS:
            await check_row(cluster, row, cluster.key_at(coordinator))
            if row.api == "DELETE_TOPICS":
                cluster.topic_id = await cluster.create("t", 3)


@pytest.mark.long
@pytest.mark.parametrize(("entrance", "leader", "coordinator"), [(3, 1, 1), (3, 1, 2), (1, 3, 2)])
async def test_each_grpc_row_holds_where_other_nodes_own_the_topic_and_the_key(entrance, leader, coordinator):
    async with running(SECURED) as cluster:
        node, key = cluster.nodes[entrance], cluster.key_at(coordinator)
        await grpc.call(node, {}, "CreateQueue", grpc.Q)
        for name, needs, fields in grpc.ROWS:
            await cluster.controller.delete_topics(["t", "new"], [])
            await cluster.create("t", entrance if name in ("Produce", "Fetch", "ListOffsets") else leader)
            await grpc.call(node, {}, "SetGroupOffsets", {"group_id": key, "positions": [grpc.START]})
            await grpc.begin(node, key, "t")
            needs, fields = renamed(list(filter(None, needs.split(", "))), key), renamed(fields, key)
            for missing in [*needs, None]:
                user = await cluster.user(*needs, *([f"!{missing}"] if missing else []))
                answer = str(await grpc.call(node, user, name, fields))
                assert (grpc.DENIED in answer) == bool(missing), (name, missing, answer)
            if name == "DeleteQueue":
                await grpc.call(node, {}, "CreateQueue", grpc.Q)


@pytest.mark.ci
async def test_listings_of_all_coordinators_have_only_what_the_client_may_describe():
    async with running(SECURED) as cluster:
        keys = [cluster.key_at(1), cluster.key_at(2)]
        for key in keys:
            await grpc.call(
                cluster.nodes[3], {}, "SetGroupOffsets", {"group_id": key, "positions": [grpc.START]}
            )
            await grpc.begin(cluster.nodes[3], key, "t")
        for visible, hidden in keys, keys[::-1]:
            user = await cluster.user(f"DESCRIBE GROUP {visible}", f"DESCRIBE TRANSACTIONAL_ID {visible}")
            for entrance in 1, 3:
                for name in "ListGroups", "ListTransactions":
                    answer = await grpc.call(cluster.nodes[entrance], user, name, {})
                    assert (
                        f'"{visible}"' in str(answer)
                        and f'"{hidden}"' not in str(answer)
                        and not answer.errors
                    )


@pytest.mark.ci
async def test_without_an_authorizer_the_audit_log_and_the_group_name_the_client_too(tmp_path):
    audit, alice = tmp_path / "audit.log", {"principal": "User:alice"}
    async with running({"odradek.audit.log": str(audit)}) as cluster:
        await grpc.call(cluster.nodes[1], alice, "DeleteRecords", {"before": [grpc.T]})
        group = {"group_id": cluster.key_at(1)}
        request = grpc.REQUESTS["Consume"](credit=1, subscribe={"topics": ["t"]} | group)
        stream = grpc.Stream(request, is_consume=True, stays=True)
        consuming = asyncio.create_task(grpc.call(cluster.nodes[3], alice, "Consume", stream))
        await stream.responses.get()  # the assignment
        (member,) = (await grpc.call(cluster.nodes[3], {}, "GetGroup", group)).group.members
        stream.requests.put_nowait(None)
        await consuming
        assert CONTEXT.client_host in member.client_host
    (event,) = map(json.loads, audit.read_text().splitlines())
    assert (event["api"], event["principal"], event["host"]) == (
        "DELETE_RECORDS",
        "User:alice",
        CONTEXT.client_host,
    )


@pytest.mark.ci
async def test_a_broker_that_is_no_super_user_writes_and_reads_dead_letters():
    async with running(SECURED) as cluster:
        leader = cluster.members[3]
        await cluster.create("t", 3)
        configs = {"errors.deadletterqueue.group.enable": "true"}
        await cluster.controller.create_topics([NewTopic("dlq.q", assignments=[(0, [1])], configs=configs)])
        first = cluster.members[cluster.controller.node_id]
        await share.configure(first, "q", {"errors.deadletterqueue.topic.name": "dlq.q"})
        await cluster.current()
        await share.make_queue(leader)
        await share.publish(leader, {})
        member = share.ShareMember(leader)
        assert await member.offsets() == [0]
        assert await member.acknowledge((0, 0, share.REJECT)) == "NONE"
        queue = cluster.nodes[3].shares.loaded("q", (member.topic_id, 0)).queue
        await until(lambda: queue.progress.dead_letters)
        assert (await share.manage(leader, "REDRIVE")).changed == 1
