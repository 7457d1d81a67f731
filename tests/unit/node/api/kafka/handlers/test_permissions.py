"""Each API under an authorizer: allowed, denied, not visible."""

import asyncio
import itertools
import os
from contextlib import closing
from dataclasses import replace

import pytest
from tests.support.clients.kafka_errors import errors_in
from tests.support.clients.kafka_stream import KafkaStream
from tests.support.in_process.handlers import CONTEXT
from tests.support.security.kafka_permissions import (
    AUTHORIZER,
    BETWEEN_NODES,
    ID,
    MARKERS,
    NODE,
    ROWS,
    SHARED,
    batch,
    denials_in,
    grant,
    in_version,
    revoke,
    topics,
)

from odradek.common.slices import finish
from odradek.node.api.kafka.handlers import share_states
from odradek.node.api.kafka.table import TABLE
from odradek.node.dataplane.fetch import FetchClient
from odradek.node.requests.api import Api, CloseConnection, Operation, Owner, Resource, settled
from odradek.node.security.authorization.rules import authorize
from odradek.proto.kafka.api import ApiKey, request_class, response_class
from odradek.proto.kafka.codec import decode, encode_to_bytes
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.schema import parse_versions, resolve
from odradek.testing.kafka_faults import KafkaFaults

APIS = {api.key.name: api for api in TABLE}
#: The APIs whose rows `make test` tries. CI tries the others.
BASIC = {"PRODUCE", "FETCH", "OFFSET_COMMIT", "SHARE_FETCH", "CREATE_TOPICS", "CREATE_ACLS", "END_TXN"}
HIDDEN = ErrorCode.TOPIC_AUTHORIZATION_FAILED
ALL_BUT_NODE = [f"ALL {resource} *" for resource in ("TOPIC", "GROUP", "TRANSACTIONAL_ID")] + [
    "ALL CLUSTER",
    f"!{NODE}",
]


@pytest.fixture
async def kafka(start):
    kafka = await start(
        AUTHORIZER
        | {
            "odradek.audit.log": os.devnull,
            "delegation.token.secret.key": "key",
            "max.incremental.fetch.session.cache.slots": "9",
        }
    )
    kafka.topic_id = await kafka.create("t")
    return kafka


async def ask(kafka, user, api, fields=None, version=None):
    """The response as the client reads it."""
    version = APIS[api].max_version if version is None else version
    request = in_version(request_class(ApiKey[api]), fields or {}, version, kafka.topic_id)
    request = decode(type(request), version, bytearray(encode_to_bytes(request, version)))
    response = await settled(kafka.node.router.handle_locally(replace(CONTEXT, **user), request, version))
    if response is None or isinstance(response, CloseConnection):
        return response
    return decode(type(response), version, bytearray(encode_to_bytes(response, version)))


async def is_carried_out(node, api, user, request=None):
    request = request or request_class(api.key)()
    checking = authorize(node.access, api, replace(CONTEXT, **user), request, api.max_version)
    check = checking and finish(checking)
    reached = check is None or check.response is None
    response = response_class(api.key)() if reached else finish(check.amended(check.response))
    assert denials_in(response) == (set() if reached else {"CLUSTER"})
    return reached


def test_each_api_has_a_row():
    assert {row.api for row in ROWS} | set(BETWEEN_NODES) == set(APIS)


def test_each_version_that_names_topics_by_id_has_a_row_with_an_id():
    def has_id(cls, version):
        fields = [field for field in cls.FIELDS if version in parse_versions(field.versions)]
        inner = [resolve(cls, field) for field in fields if field.kind in ("array", "struct")]
        return any(field.name == "topic_id" for field in fields) or any(
            has_id(one, version) for one in inner if hasattr(one, "FIELDS")
        )

    by_id = {
        (name, version)
        for name, api in APIS.items()
        for version in range(api.min_version, api.max_version + 1)
        if name not in (*BETWEEN_NODES, "CONSUMER_GROUP_HEARTBEAT")  # whose ids only say what a member owns
        and has_id(request_class(api.key), version)
    }
    with_row = {(row.api, one) for row in ROWS if "topic_id" in repr(row.fields) for one in row.versions}
    assert by_id - with_row == {("METADATA", 10), ("METADATA", 11)}  # these reject the ids that they have


@pytest.mark.parametrize(
    "row",
    [pytest.param(row, marks=() if row.api in BASIC else pytest.mark.ci) for row in ROWS],
    ids=lambda row: f"{row.api} {row.needs}",
)
async def test_a_request_needs_each_permission_of_its_row_and_no_other(kafka, row):
    api, needs = APIS[row.api], list(filter(None, row.needs.split(", ")))
    versions = [version for version in range(api.min_version, api.max_version + 1) if version in row.versions]
    assert versions
    await ask(kafka, {}, "OFFSET_COMMIT", {"group_id": "g", "topics": topics(ids=True)})
    for number, missing in enumerate(needs):
        user = await grant(kafka.node, f"user{number}", *needs, f"!{missing}")
        for version in versions:
            if row.api == "SHARE_ACKNOWLEDGE":
                await ask(kafka, {}, "SHARE_FETCH", SHARED)  # opens the session
            response = await ask(kafka, user, row.api, row.fields, version)
            assert denials_in(response) == {row.error or missing.split()[1]}, (missing, version)
    user = await grant(kafka.node, "allowed", *needs)
    for version in versions:
        assert not denials_in(await ask(kafka, user, row.api, row.fields, version)), version


async def test_only_nodes_send_the_requests_between_nodes(kafka):
    admin, node = await grant(kafka.node, "admin", *ALL_BUT_NODE), await grant(kafka.node, "node", NODE)
    for name in BETWEEN_NODES:
        assert not await is_carried_out(kafka.node, APIS[name], admin), name
        assert await is_carried_out(kafka.node, APIS[name], node), name
    numbered = MARKERS | {"are_numbered": True}
    assert denials_in(await ask(kafka, admin, "WRITE_TXN_MARKERS", numbered)) == {"CLUSTER"}
    assert not denials_in(await ask(kafka, node, "WRITE_TXN_MARKERS", numbered))
    for api, fields in [
        ("LIST_OFFSETS", {"replica_id": 2, "topics": topics(timestamp=-1)}),
        ("OFFSET_FOR_LEADER_EPOCH", {"topics": topics(name="topic", index="partition")}),
    ]:
        assert not denials_in(await ask(kafka, node, api, fields))


@pytest.mark.parametrize(
    ("settings", "acls", "on_listener_for_clients"),
    [
        ({}, [], False),
        (AUTHORIZER | {"allow.everyone.if.no.acl.found": "true"}, [], False),
        (AUTHORIZER, [NODE], True),
    ],
)
async def test_on_a_listener_for_clients_only_an_acl_makes_a_node(
    start, settings, acls, on_listener_for_clients
):
    node, envelope = (await start(settings)).node, APIS["ENVELOPE"]
    user = await grant(node, "alice", *acls)
    assert await is_carried_out(node, envelope, user)
    assert await is_carried_out(node, envelope, user | {"listener": "OUTSIDE"}) == on_listener_for_clients


async def test_an_api_without_a_rule_is_refused_even_to_a_super_user(kafka):
    api = Api(ApiKey(93), 0, 0, print, Owner.ANY, Resource.GROUP, Operation.READ)
    assert not await is_carried_out(kafka.node, api, {})


async def test_until_the_metadata_is_current_only_super_users_are_served(kafka):
    user = await grant(kafka.node, "alice", *ALL_BUT_NODE)
    kafka.node.access.authorizer.is_current = False
    assert (await ask(kafka, user, "DESCRIBE_ACLS")).error_code == ErrorCode.BROKER_NOT_AVAILABLE
    assert (await ask(kafka, user, "DESCRIBE_QUORUM")).error_code == ErrorCode.NOT_CONTROLLER
    assert (await ask(kafka, user, "API_VERSIONS", version=2)).api_keys
    assert (await ask(kafka, {}, "METADATA", {"topics": None})).topics


async def test_describe_cluster_on_a_controller_listener_needs_alter(start):
    kafka = await start(AUTHORIZER | {"controller.listener.names": "CONTROLLER"})
    user = await grant(kafka.node, "alice", "DESCRIBE CLUSTER") | {"listener": "CONTROLLER"}
    assert not await is_carried_out(kafka.node, APIS["DESCRIBE_CLUSTER"], user)


# -- what is not visible


async def test_listings_have_only_what_the_client_may_describe(kafka):
    await kafka.create("A-secret")
    await kafka.create("u-secret")
    offsets = [{"name": name, "partitions": [{}]} for name in ("t", "A-secret")]
    for name in "g", "secret":
        await ask(kafka, {}, "OFFSET_COMMIT", {"group_id": name, "topics": offsets}, 9)
        given = await ask(
            kafka, {}, "INIT_PRODUCER_ID", {"transactional_id": name, "transaction_timeout_ms": 9000}
        )
        added = {"transactional_id": name, "producer_id": given.producer_id}
        added["topics"] = [{"name": name, "partitions": [0]} for name in ("t", "A-secret")]
        await ask(kafka, {}, "ADD_PARTITIONS_TO_TXN", {"transactions": [added]})
    for owner in "User:g", "User:secret":
        await ask(kafka, {"principal": owner}, "CREATE_DELEGATION_TOKEN")
    user = await grant(
        kafka.node,
        "alice",
        "READ TOPIC t",
        "READ GROUP g",
        "WRITE TRANSACTIONAL_ID g",
        "DESCRIBE_TOKENS USER User:g",
    )
    every_offset = {"group_id": "g", "topics": None, "groups": [{"group_id": "g", "topics": None}]}
    for api, version, fields, visible in [
        ("METADATA", 0, {}, "name='t'"),
        ("METADATA", None, {"topics": None}, "name='t'"),
        ("DESCRIBE_TOPIC_PARTITIONS", None, {"response_partition_limit": 1}, "name='t'"),
        ("LIST_GROUPS", None, {}, "group_id='g'"),
        ("LIST_TRANSACTIONS", None, {}, "transactional_id='g'"),
        ("DESCRIBE_TRANSACTIONS", None, {"transactional_ids": ["g"]}, "topic='t'"),
        ("OFFSET_FETCH", 7, every_offset, "name='t'"),
        ("OFFSET_FETCH", 9, every_offset, "name='t'"),
        ("DESCRIBE_DELEGATION_TOKEN", None, {"owners": None}, "principal_name='g'"),
    ]:
        assert "secret" in repr(
            await ask(kafka, {"principal": "User:secret"} if "TOKEN" in api else {}, api, fields, version)
        ), api
        shown = repr(await ask(kafka, user, api, fields, version))
        assert visible in shown and "secret" not in shown, (api, version)
    observer = await grant(kafka.node, "observer", "DESCRIBE CLUSTER")
    assert len((await ask(kafka, observer, "LIST_GROUPS")).groups) == 2
    assert not (await ask(kafka, observer, "DESCRIBE_TOPIC_PARTITIONS")).topics


async def test_no_response_tells_whether_a_hidden_topic_exists(kafka):
    user = await grant(kafka.node, "alice", "ALL GROUP *", "ALL TRANSACTIONAL_ID *")
    await ask(kafka, {}, "OFFSET_COMMIT", {"group_id": "g", "topics": topics(ids=True)})
    by_name = [
        (row, APIS[row.api].own_version or min(APIS[row.api].max_version, row.versions[-1]))
        for row in ROWS
        if "TOPIC t" in row.needs and "'name': None" not in repr(row.fields)
        if row.api not in ("SHARE_FETCH", "SHARE_ACKNOWLEDGE")  # these have only ids
    ]

    async def responses():
        return [await ask(kafka, user, row.api, row.fields, version) for row, version in by_name]

    existing = await responses()
    await ask(kafka, {}, "DELETE_TOPICS", {"topics": [{"name": "t"}], "timeout_ms": 9000})
    assert existing == await responses() and all(map(denials_in, existing))
    assert not kafka.node.auto_topics.is_creating("t")


async def test_the_id_of_a_hidden_topic_does_not_give_its_name_away(kafka):
    kafka.topic_id, user = await kafka.create("secret"), {"principal": "User:alice"}
    await grant(kafka.node, "alice", "ALL GROUP *", "ALL TRANSACTIONAL_ID *")
    rows = [row for row in ROWS if "topic_id" in repr(row.fields) and row.needs != NODE]
    for row in rows:
        response = await ask(kafka, user, row.api, row.fields)
        assert denials_in(response) == {"TOPIC"} and "secret" not in repr(response), row.api
    for version in 10, 11:
        asked = {"topics": [{"name": "", "topic_id": ID}]}
        assert "secret" not in repr(await ask(kafka, user, "METADATA", asked, version))
    kafka.topic_id = b"?" * 16
    for row in rows:
        errors = set(errors_in(await ask(kafka, user, row.api, row.fields))) - {ErrorCode.NONE}
        assert errors == {ErrorCode.UNKNOWN_TOPIC_ID}, row.api


async def test_metadata_0_for_a_hidden_topic_does_not_become_a_listing(kafka):
    user = await grant(kafka.node, "alice", "READ TOPIC t")
    response = await ask(kafka, user, "METADATA", {"topics": [{"name": "u"}]}, 0)
    assert [(one.name, one.error_code) for one in response.topics] == [("u", HIDDEN)] and response.brokers


async def test_authorized_operations(kafka):
    await ask(kafka, {}, "OFFSET_COMMIT", {"group_id": "g", "topics": topics(ids=True)})
    user = await grant(kafka.node, "alice", "WRITE TOPIC t", "READ GROUP g", "CREATE CLUSTER")
    asked = {"include_cluster_authorized_operations": True}
    named = {"topics": [{"name": "t"}]}
    response = await ask(
        kafka, user, "METADATA", asked | named | {"include_topic_authorized_operations": True}, 10
    )
    (page,) = (await ask(kafka, user, "DESCRIBE_TOPIC_PARTITIONS", named)).topics
    assert (
        response.topics[0].topic_authorized_operations == page.topic_authorized_operations == 1 << 4 | 1 << 8
    )
    assert response.cluster_authorized_operations == 0  # it takes Describe
    await grant(kafka.node, "alice", "DESCRIBE CLUSTER")
    assert (
        await ask(kafka, user, "DESCRIBE_CLUSTER", asked)
    ).cluster_authorized_operations == 1 << 5 | 1 << 8
    assert (await ask(kafka, user, "DESCRIBE_CLUSTER")).cluster_authorized_operations == -(2**31)
    response = await ask(
        kafka, user, "DESCRIBE_GROUPS", {"groups": ["g"], "include_authorized_operations": True}
    )
    assert response.groups[0].authorized_operations == 1 << 3 | 1 << 8


async def test_the_configs_of_a_new_topic_need_describe_configs(kafka):
    user = await grant(kafka.node, "alice", "CREATE CLUSTER", "DESCRIBE_CONFIGS TOPIC a")
    new = [{"name": name, "num_partitions": 2, "replication_factor": 1} for name in "ab"]
    a, b = (await ask(kafka, user, "CREATE_TOPICS", {"topics": new, "timeout_ms": 9000})).topics
    assert a.configs and a.num_partitions == 2
    assert (b.error_code, b.topic_config_error_code, b.configs, b.num_partitions) == (0, HIDDEN, [], -1)


async def test_a_denial_names_the_elements_that_clients_look_up(kafka):
    user = {"principal": "User:alice"}
    for row in ROWS:
        if row.api in ("ALTER_CLIENT_QUOTAS", "ALTER_USER_SCRAM_CREDENTIALS"):
            assert "='n'" in repr(await ask(kafka, user, row.api, row.fields)), row.api


# -- requests that are allowed in part


@pytest.mark.parametrize("pauses", [False, True])
async def test_the_allowed_part_is_carried_out_and_the_order_is_kept(kafka, pauses):
    for name in "uvw":
        await kafka.create(name)
    user = await grant(kafka.node, "alice", "WRITE TOPIC u", "WRITE TOPIC w")
    if pauses:
        vars(asyncio.get_running_loop())["slice_clock"] = itertools.count().__next__
    data = [{"name": name, "partition_data": [{"records": batch()}]} for name in "tuvw"]
    response = await ask(kafka, user, "PRODUCE", {"acks": -1, "timeout_ms": 9000, "topic_data": data}, 9)
    errors = [(one.name, one.partition_responses[0].error_code) for one in response.responses]
    assert errors == [("t", HIDDEN), ("u", 0), ("v", HIDDEN), ("w", 0)]
    for some, outcome in (data, CloseConnection), (data[:1], CloseConnection), (data[1:2], type(None)):
        assert isinstance(await ask(kafka, user, "PRODUCE", {"acks": 0, "topic_data": some}, 9), outcome)
    ends = [one.log.log_end_offset if (one := kafka.node.replicas.get(name, 0)) else 0 for name in "tuvw"]
    assert ends == [0, 3, 0, 2]


async def test_one_denied_topic_keeps_all_out_of_a_transaction(kafka):
    user = await grant(kafka.node, "alice", "WRITE TOPIC t", "WRITE TRANSACTIONAL_ID x")
    both = [{"name": name, "partitions": [0]} for name in "ut"]
    fields = {"v3_and_below_transactional_id": "x", "v3_and_below_topics": both}
    results = (await ask(kafka, user, "ADD_PARTITIONS_TO_TXN", fields, 3)).results_by_topic_v3_and_below
    errors = [(one.name, one.results_by_partition[0].partition_error_code) for one in results]
    assert errors == [("u", HIDDEN), ("t", ErrorCode.OPERATION_NOT_ATTEMPTED)]


@pytest.mark.parametrize(
    "row",
    [
        next(row for row in ROWS if row.api == api.key.name)
        for api in TABLE
        if api.fast_path and api.key.name != "UPDATE_SHARE_STATES"
    ],
    ids=lambda row: row.api,
)
async def test_a_fast_path_follows_the_acls(start, row, monkeypatch):
    monkeypatch.setattr(KafkaFaults, "route", lambda _, route: route)  # it drops the fast paths
    kafka = await start(AUTHORIZER | {"super.users": ""})
    key, version = ApiKey[row.api], APIS[row.api].max_version
    request = in_version(request_class(key), row.fields, version, await kafka.create("t"))
    stream = await KafkaStream.open(kafka.broker.bootstrap_servers)

    async def denials():
        return denials_in(await stream.ask(request, version))

    with closing(stream):
        await grant(kafka.node, "ANONYMOUS", *row.needs.split(", "))
        assert not any([await denials() for _ in range(3)])  # the first two open the log and the shortcut
        await revoke(kafka.node, "ANONYMOUS")
        assert await denials()


async def test_the_fast_path_for_the_state_of_queues_is_only_for_nodes(start, monkeypatch):
    monkeypatch.setattr(KafkaFaults, "route", lambda _, route: route)
    writes = []
    monkeypatch.setattr(share_states, "write_at_once", lambda *arguments: writes.append(arguments))
    kafka = await start(AUTHORIZER | {"super.users": ""})
    request = request_class(ApiKey.UPDATE_SHARE_STATES)()
    stream = await KafkaStream.open(kafka.broker.bootstrap_servers)
    with closing(stream):
        await grant(kafka.node, "ANONYMOUS", NODE)
        assert not any([denials_in(await stream.ask(request, 0)) for _ in range(3)])
        assert writes
        writes.clear()
        await revoke(kafka.node, "ANONYMOUS")
        assert denials_in(await stream.ask(request, 0)) == {"CLUSTER"}
        assert not writes


async def test_the_fast_path_of_produce_decides_on_each_topic(start, monkeypatch):
    monkeypatch.setattr(KafkaFaults, "route", lambda _, route: route)
    kafka = await start(AUTHORIZER | {"super.users": ""})
    row, version = next(row for row in ROWS if row.api == "PRODUCE"), APIS["PRODUCE"].max_version
    allowed, denied = [
        in_version(request_class(ApiKey.PRODUCE), row.fields, version, await kafka.create(name))
        for name in "tu"
    ]
    kafka.node.replicas.find("u", 0)
    await grant(kafka.node, "ANONYMOUS", "WRITE TOPIC t")
    with closing(await KafkaStream.open(kafka.broker.bootstrap_servers)) as stream:
        responses = [await stream.ask(one, version) for one in [allowed] * 3 + [denied]]
    assert [bool(denials_in(one)) for one in responses] == [False, False, False, True]


# -- fetch sessions


async def fetch(kafka, user, session_id=0, epoch=0, **fields):
    asked = [] if epoch > 0 else topics(name="topic", index="partition", ids=True, partition_max_bytes=1000)
    return await ask(
        kafka, user, "FETCH", {"session_id": session_id, "session_epoch": epoch, "topics": asked} | fields
    )


async def test_a_session_follows_the_acls(kafka):
    user = await grant(kafka.node, "alice", "READ TOPIC t")
    session_id = (await fetch(kafka, user)).session_id
    assert not (await fetch(kafka, user, session_id, 1)).responses
    await revoke(kafka.node, "alice")
    assert denials_in(await fetch(kafka, user, session_id, 2)) == {"TOPIC"}
    await kafka.produce(1)
    await grant(kafka.node, "alice", "READ TOPIC t")
    assert (await fetch(kafka, user, session_id, 3)).responses[0].partitions[0].records


async def test_the_permission_to_fetch_a_topic_allows_nothing_else(kafka):
    allowed, denied = kafka.node.image.topic("t").topic_id, await kafka.create("secret")
    await grant(kafka.node, "alice", "READ TOPIC t")
    client = FetchClient(kafka.node.access, replace(CONTEXT, principal="User:alice"))
    for own in ("t", bytes(16)), ("", allowed):
        for other in ("secret", bytes(16)), ("", denied), ():
            assert not client.refusal(*own) and client.refusal(*other) and client.refusal(*other)


async def test_a_parked_fetch_gets_no_records_after_its_acl_is_revoked(kafka):
    user = await grant(kafka.node, "alice", "READ TOPIC t")
    parked = asyncio.create_task(fetch(kafka, user, epoch=-1, min_bytes=1, max_wait_ms=9000))
    await kafka.until(lambda: kafka.node.fetch.deadlines.next_deadline_ms() is not None)
    await revoke(kafka.node, "alice")
    await kafka.produce(1)
    (partition,) = (await parked).responses[0].partitions
    assert (partition.error_code, partition.records) == (HIDDEN, b"")


async def test_another_principal_can_neither_use_nor_close_a_session(kafka):
    alice, bob = [await grant(kafka.node, name, "READ TOPIC t") for name in ("alice", "bob")]
    session_id = (await fetch(kafka, alice)).session_id
    assert (await fetch(kafka, bob, session_id, 1)).error_code == ErrorCode.FETCH_SESSION_ID_NOT_FOUND
    await fetch(kafka, bob, session_id, -1)
    assert not (await fetch(kafka, alice, session_id, 1)).error_code
