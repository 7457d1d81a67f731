import pytest
from tests.support.security.kafka_permissions import AUTHORIZER, acl, grant

from odradek.node.requests.context import handshake_id_of
from odradek.node.security.authorization import acls
from odradek.node.security.authorization.acls import ANY, LITERAL, MATCH, PREFIXED
from odradek.proto.kafka.errors import ErrorCode

EVERY = {
    "resource_type_filter": ANY,
    "resource_name_filter": None,
    "pattern_type_filter": ANY,
    "principal_filter": None,
    "host_filter": None,
    "operation": ANY,
    "permission_type": ANY,
}
FIELDS = [
    "resource_type",
    "resource_pattern_type",
    "resource_name",
    "principal",
    "host",
    "operation",
    "permission_type",
]
STORED = [
    "READ TOPIC abc",
    "!WRITE TOPIC abc",
    "READ TOPIC ab*",
    "READ TOPIC abc*",
    "ALL TOPIC *",
    "READ GROUP abc",
]


@pytest.fixture
async def kafka(start):
    return await start(AUTHORIZER)


async def create(kafka, *made):
    response = await kafka.ask("CREATE_ACLS", creations=[dict(zip(FIELDS, one)) for one in made])
    return [(one.error_code, one.error_message) for one in response.results]


async def described(kafka, **fields):
    return sorted(
        acls.AclBinding(
            of.resource_type, of.pattern_type, of.resource_name, *(getattr(one, name) for name in FIELDS[3:])
        )
        for of in (await kafka.ask("DESCRIBE_ACLS", **EVERY | fields)).resources
        for one in of.acls
    )


async def test_each_acl_is_created_once_or_fails_alone(kafka):
    good = acl("READ TOPIC t", host="10.0.0.0/8")
    faults = [
        ({"resource_type": ANY}, "resource type"),
        ({"pattern_type": MATCH}, "pattern type"),
        ({"operation": ANY}, "operation"),
        ({"permission_type": ANY}, "permission type"),
        ({"resource_type": 4}, "kafka-cluster"),
        ({"name": ""}, "empty"),
        ({"pattern_type": PREFIXED, "name": "x" * 256}, "255"),
        ({"principal": "alice"}, "User:alice"),
        ({"host": ""}, "empty"),
        ({"host": "10.0.0.0/33"}, "CIDR"),
        ({"host": "::ffff:10.0.0.0/104"}, "IPv4"),
    ]
    first, *results, last = await create(kafka, good, *(good._replace(**wrong) for wrong, _ in faults), good)
    assert [first] == [last] == await create(kafka, good) == [(0, None)]
    for (error, message), (_, word) in zip(results, faults, strict=True):
        assert error == ErrorCode.INVALID_REQUEST and word in message
    assert await described(kafka) == [good]


async def test_filters_describe_and_delete_the_same_acls(kafka):
    for fields, places in [
        ({}, range(6)),
        ({"resource_type_filter": 3}, [5]),
        ({"resource_name_filter": "abc"}, [0, 1, 3, 5]),
        ({"resource_name_filter": "abc", "pattern_type_filter": LITERAL}, [0, 1, 5]),
        ({"pattern_type_filter": PREFIXED}, [2, 3]),
        ({"resource_name_filter": "abd", "pattern_type_filter": MATCH}, [2, 4]),
        ({"pattern_type_filter": MATCH}, range(6)),
        ({"operation": 2}, [4]),
        ({"permission_type": 2}, [1]),
        ({"principal_filter": "User:*"}, []),
        ({"host_filter": "10.0.0.7"}, []),
    ]:
        await create(kafka, *map(acl, STORED))
        matching = sorted(acl(STORED[place]) for place in places)
        assert await described(kafka, **fields) == matching, fields
        unknown = EVERY | {"operation": 99}
        wrong, first, again = (
            await kafka.ask("DELETE_ACLS", filters=[unknown, *[EVERY | fields] * 2])
        ).filter_results
        assert wrong.error_code == ErrorCode.INVALID_REQUEST
        assert sorted(one.resource_name for one in first.matching_acls) == sorted(
            one.name for one in matching
        )
        assert again == first and await described(kafka) == sorted(set(map(acl, STORED)) - set(matching))


async def test_a_request_that_changes_too_many_changes_none(kafka, monkeypatch):
    await grant(kafka.node, "alice", *STORED)
    monkeypatch.setattr(acls, "CHANGES_MAX", len(STORED) - 1)
    (result,) = (await kafka.ask("DELETE_ACLS", filters=[EVERY])).filter_results
    assert result.error_code == ErrorCode.INVALID_REQUEST and len(await described(kafka)) == len(STORED)


async def test_without_an_authorizer_security_is_disabled(start):
    kafka = await start()
    assert (await kafka.ask("DESCRIBE_ACLS", **EVERY)).error_code == ErrorCode.SECURITY_DISABLED
    assert (await create(kafka, acl("READ TOPIC t")))[0][0] == ErrorCode.SECURITY_DISABLED
    (result,) = (await kafka.ask("DELETE_ACLS", filters=[EVERY])).filter_results
    assert (
        result.error_code == ErrorCode.SECURITY_DISABLED and "authorizer.class.name" in result.error_message
    )


@pytest.mark.parametrize(
    ("listener", "incarnation", "is_node"),
    [
        ("PLAINTEXT", None, True),
        ("CLIENTS", None, False),
        ("CLIENTS", b"\1" * 16, False),
        ("CLIENTS", bytes(16), True),
    ],
)
async def test_without_an_authorizer_a_listener_for_clients_takes_only_brokers_for_nodes(
    start, listener, incarnation, is_node
):
    kafka = await start()
    await kafka.register(2)
    await kafka.create("t", [1, 2])
    context = {"listener": listener, "handshake_id": incarnation and handshake_id_of(incarnation)}
    fetched = await kafka.unencoded(
        "FETCH", 12, context, replica_id=2, topics=[{"topic": "t", "partitions": [{}]}]
    )
    added = await kafka.unencoded("ADD_PARTITIONS_TO_TXN", 4, context)
    assert (fetched.responses[0].partitions[0].error_code, added.error_code) == (
        (0, 0) if is_node else (ErrorCode.TOPIC_AUTHORIZATION_FAILED, ErrorCode.CLUSTER_AUTHORIZATION_FAILED)
    )
