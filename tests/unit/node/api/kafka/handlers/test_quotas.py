"""Describe- and AlterClientQuotas, and `controller_mutation_rate` in the handlers of topics."""

import pytest

from odradek.node.controller.operations import ControllerError
from odradek.proto.kafka.errors import ErrorCode

RATE = "producer_byte_rate"
USER, IP = [("user", "alice")], [("ip", "10.0.0.1")]
EXCEEDED = ErrorCode.THROTTLING_QUOTA_EXCEEDED


def entry(entity, *changes):
    """A value of None removes the quota."""
    return {
        "entity": [{"entity_type": kind, "entity_name": name} for kind, name in entity],
        "ops": [{"key": key, "value": value or 0.0, "remove": value is None} for key, value in changes],
    }


async def alter(kafka, *entries, **fields):
    response = await kafka.ask("ALTER_CLIENT_QUOTAS", entries=list(entries), **fields)
    return [(one.error_code, one.error_message) for one in response.entries]


async def describe(kafka, *components, strict=False):
    asked = [dict(zip(("entity_type", "match_type", "match"), one)) for one in components]
    response = await kafka.ask("DESCRIBE_CLIENT_QUOTAS", components=asked, strict=strict)
    return response.error_code or {
        tuple(part.entity_name for part in one.entity): {value.key: value.value for value in one.values}
        for one in response.entries
    }


async def test_quotas_are_set_changed_and_removed(kafka):
    assert await alter(kafka, entry(USER, (RATE, 5)), validate_only=True) == [(0, None)]
    assert await describe(kafka) == {}
    await alter(kafka, entry(USER, (RATE, 5), ("request_percentage", 0.5)))
    await alter(kafka, entry(USER, (RATE, None), ("consumer_byte_rate", 7), ("never.set", None)))
    assert await describe(kafka) == {("alice",): {"consumer_byte_rate": 7, "request_percentage": 0.5}}
    await alter(kafka, entry(USER, ("consumer_byte_rate", None), ("request_percentage", None)))
    assert await describe(kafka) == {} and not kafka.node.quotas.is_used


async def test_each_invalid_entry_fails_alone(kafka):
    invalid = {
        "entity is empty": entry([], (RATE, 1)),
        "'group' is unknown": entry([("group", "g")], (RATE, 1)),
        "user is empty": entry([("user", "")], (RATE, 1)),
        "user is named more than once": entry([*USER, ("user", None)], (RATE, 1)),
        "cannot be combined": entry(USER + IP, (RATE, 1)),
        "not a valid IP": entry(
            [("ip", "x" * 64)], ("connection_creation_rate", 1)
        ),  # too long to be looked up
        "'rate' is no quota": entry(USER, ("rate", 1)),
        "use connection_creation_rate": entry(IP, (RATE, 1)),
        "use producer_byte_rate": entry(USER, ("connection_creation_rate", 1)),
        "is 0.0": entry(USER, (RATE, 0)),
        "is nan": entry(USER, ("request_percentage", float("nan"))),
        "is 1.5": entry(USER, (RATE, 1.5)),
        "up to 2147483647": entry(IP, ("connection_creation_rate", 2**31)),
        "in the entry more than once": entry(USER, (RATE, 1), (RATE, None)),
        "in the request more than once": entry([("user", "bob")], (RATE, 2)),
    }
    valid, *results = await alter(kafka, entry([("user", "bob")], (RATE, 1)), *invalid.values())
    for words, (error, message) in zip(invalid, results, strict=True):
        assert error == ErrorCode.INVALID_REQUEST and words in message
    assert valid == (0, None) and await describe(kafka) == {("bob",): {RATE: 1}}


async def test_a_request_that_fails_as_a_whole_names_its_entities(kafka):
    async def refuse(operation):
        raise ControllerError(ErrorCode.REQUEST_TIMED_OUT, "no majority")

    kafka.node.controller.run = refuse
    (one,) = (await kafka.ask("ALTER_CLIENT_QUOTAS", entries=[entry(USER, (RATE, 1))])).entries
    assert one.error_code and [(part.entity_type, part.entity_name) for part in one.entity] == USER


async def test_filters(kafka):
    entities = [USER, [("user", None)], [*USER, ("client-id", "a")], [("client-id", "b")]]
    await alter(
        kafka, *[entry(one, (RATE, 1)) for one in entities], entry(IP, ("connection_creation_rate", 1))
    )
    assert len(await describe(kafka)) == 5 and not await describe(kafka, strict=True)
    assert set(await describe(kafka, ("user", 0, "alice"))) == {("alice",), ("a", "alice")}
    assert set(await describe(kafka, ("user", 1, None))) == {(None,)}
    assert set(await describe(kafka, ("user", 2, None), strict=True)) == {("alice",), (None,)}
    assert set(await describe(kafka, ("user", 2, None), ("client-id", 2, None))) == {("a", "alice")}
    assert set(await describe(kafka, ("ip", 2, None))) == {("10.0.0.1",)}
    assert await describe(kafka, ("group", 2, None)) == ErrorCode.UNSUPPORTED_VERSION
    for wrong in (
        [("user", 0, None)],
        [("user", 1, "a")],
        [("user", 3, None)],
        [("ip", 2, None), ("user", 2, None)],
    ):
        assert await describe(kafka, *wrong) == ErrorCode.INVALID_REQUEST


@pytest.fixture
async def limited(start):
    """Its clients may change four partitions at once, and then one a second. Time stands still."""
    kafka = await start({"controller.quota.window.num": "2", "controller.quota.window.size.seconds": "2"})
    kafka.node.quotas.now_ms = int
    for name in "ab":
        await kafka.create(name, *[[1]] * 6)
    await alter(kafka, entry([("user", None)], ("controller_mutation_rate", 1)))
    return kafka


SIX = {"num_partitions": 6, "replication_factor": 1}
MUTATIONS = {
    "CREATE_TOPICS": (6, "topics", {"topics": [{"name": n} | SIX for n in "acd"]}),
    "CREATE_PARTITIONS": (3, "results", {"topics": [{"name": n, "count": 12, "assignments": None} for n in "xab"]}),
    "DELETE_TOPICS": (5, "responses", {"topic_names": list("xab")}),
}  # fmt: skip


@pytest.mark.parametrize("is_new", [True, False])
@pytest.mark.parametrize("api", MUTATIONS)
async def test_a_client_in_debt_is_refused_or_for_an_old_version_delayed(limited, api, is_new):
    version, results, fields = MUTATIONS[api]
    response = await limited.ask(api, version - (not is_new), timeout_ms=9000, **fields)
    invalid, first, second = (one.error_code for one in getattr(response, results))
    assert invalid not in (0, EXCEEDED) and not first
    assert (second, response.throttle_time_ms) == ((EXCEEDED, 2000) if is_new else (0, 8000))
    changed = 6 if is_new else 12
    total = sum(len(topic.partitions) for topic in limited.node.image.topics_by_name.values())
    assert total == 12 + (-changed if api == "DELETE_TOPICS" else changed)


async def test_validation_is_free_and_a_deletion_by_id_is_refused_too(limited):
    fields = MUTATIONS["CREATE_TOPICS"][2]
    assert not (await limited.ask("CREATE_TOPICS", validate_only=True, **fields)).throttle_time_ms
    ids = [limited.node.image.topic(name).topic_id for name in "ab"]
    response = await limited.ask("DELETE_TOPICS", topics=[{"topic_id": one} for one in ids], timeout_ms=9000)
    assert [(one.topic_id, one.error_code) for one in response.responses] == [(ids[0], 0), (ids[1], EXCEEDED)]
    assert limited.node.image.topic("b")
