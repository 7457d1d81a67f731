"""A router that follows the changes of bindings routes like a new one, and a change costs the same among many."""

import struct
import sys
from random import Random

import pytest
from tests.support.in_process.amqp_world import AmqpWorld, binding, exchange, queue

from odradek.node.amqp.routing import ExchangeRouter
from odradek.node.metadata import persistent_map
from odradek.proto.amqp.tables import array_field, field_of, read_table, table_field, value_of

HASH = "x-consistent-hash"
KINDS = ["direct", "fanout", "headers", "topic", HASH]
NAN = b"d" + struct.pack(">d", float("nan"))
ONE_AS_FLOAT = b"d" + struct.pack(">d", 1)
VALUES = [
    *(b"V", NAN, ONE_AS_FLOAT, b"b\1", b"x" + field_of("1")[1:]),
    *map(field_of, (1, True, "1")),
    *(array_field([one]) for one in (field_of(1), ONE_AS_FLOAT, NAN)),
    table_field({"a": field_of(1), "b": field_of(2)}),
    table_field({"b": field_of(2), "a": field_of(1)}),
]


def reached(router, image, name, keys, headers):
    return router.route(image, image.amqp_exchanges[f"amqp.{name}"], keys, headers, {}).queues


def random_key(random):
    return ".".join(random.choices(["1", "2", "*", "#"], k=random.randrange(3)))


def random_headers(random):
    return {name: random.choice(VALUES) for name in random.sample(["a", "b", "x-c"], random.randrange(4))}


def random_arguments(random):
    mode = random.choice([None, "all", "any", "all-with-x", "any-with-x"])
    return random_headers(random) | ({"x-match": field_of(mode)} if mode else {})


def random_change(random, world, exchanges, queues):
    """Return the records of a bind, an unbind, or the replacement of a queue or an exchange."""
    source, bound = random.choice(exchanges), list(world.image.amqp_bindings.values())
    draw = random.random()
    if draw < 0.2 and bound:
        return world.removals(random.choice(bound))
    if draw < 0.3 and bound:
        row = random.choice(bound)
        ends = (key.removeprefix("amqp.") for key in (row.source, row.destination))
        flags = {"is_to_exchange": row.is_to_exchange, "is_of_subscriber": random.random() < 0.5}
        again = binding(*ends, row.routing_key, read_table(row.arguments), **flags)
        return [again]
    if draw < 0.32:
        row = queue(random.choice(queues))
        return [*world.removals(row), row]
    if draw < 0.34:
        row = exchange(source, random.choice(KINDS), is_delayed=random.random() < 0.4)
        return [*world.removals(row), row, binding(source, queues[0], "1")]
    is_to_exchange = random.random() < 0.3
    destination = random.choice(exchanges if is_to_exchange else queues)
    flags = {"is_to_exchange": is_to_exchange, "is_of_subscriber": random.random() < 0.3}
    return [binding(source, destination, random_key(random), random_arguments(random), **flags)]


@pytest.mark.parametrize("has_large_maps", [False, True])
@pytest.mark.parametrize("seed", [1, *(pytest.param(one, marks=pytest.mark.ci) for one in range(2, 6))])
def test_a_router_that_follows_changes_routes_like_a_new_one(seed, has_large_maps, monkeypatch):
    if has_large_maps:
        monkeypatch.setattr(persistent_map, "_LEAF_ENTRIES_MAX", 3)
    random, queues = Random(seed), ["q", "r", "s", "u"]
    world = AmqpWorld([*(exchange(kind, kind) for kind in KINDS), *map(queue, queues)])
    images, reached_count = [], 0
    for _ in range(400):
        world.commit(random_change(random, world, KINDS, queues))
        images.append(world.image)
        image = random.choice(images[-3:])  # dead letters may be routed by an earlier image
        message = random.choice(KINDS), [random_key(random), random_key(random)], random_headers(random)
        followed, fresh = (reached(router, image, *message) for router in (world.router, ExchangeRouter()))
        assert followed == fresh, message
        reached_count += len(fresh)
    assert reached_count > 200


def matches_headers(arguments, headers):
    def decoded(table):
        return {name: value_of(b"S" + one[1:] if one[:1] == b"x" else one) for name, one in table.items()}

    wanted, found = decoded(arguments), decoded(headers)
    mode = wanted.pop("x-match", "all")
    are_met = [
        name in found and (value is None or (found[name] == value and type(found[name]) is type(value)))
        for name, value in wanted.items()
        if mode.endswith("-with-x") or not name.startswith("x-")
    ]
    return all(are_met) if mode.startswith("all") else any(are_met)


def test_a_headers_exchange_agrees_with_the_definition():
    random = Random(1)
    tables = {f"q{number}": random_arguments(random) for number in range(150)}
    bindings = [binding("e", name, table=table) for name, table in tables.items()]
    world = AmqpWorld([exchange("e", "headers"), *map(queue, tables), *bindings])
    for _ in range(100):
        headers = random_headers(random)
        expected = {f"amqp.{name}" for name, table in tables.items() if matches_headers(table, headers)}
        assert reached(world.router, world.image, "e", [""], headers).keys() == expected, headers


@pytest.mark.parametrize("order", ["ab", "ba"])
@pytest.mark.parametrize("end", ["q", "inner"])
@pytest.mark.parametrize(
    ("subscribed", "is_delayed"), [("", False), ("a", True), ("b", False), ("ab", False)]
)
def test_an_owners_way_counts_first_and_then_one_without_a_delay(order, end, subscribed, is_delayed):
    exchanges = [exchange(name, "fanout", is_delayed=name == "b") for name in ("e", "a", "b", "inner")]
    ways = [binding("e", name, is_to_exchange=True, is_of_subscriber=name in subscribed) for name in order]
    ends = [binding(name, end, is_to_exchange=end == "inner") for name in order]
    world = AmqpWorld([*exchanges, queue("q"), binding("inner", "q"), *ways, *ends])
    found = reached(world.router, world.image, "e", [""], {})["amqp.q"]
    assert (found.is_delayed, found.is_optional) == (is_delayed, subscribed == "ab")


@pytest.mark.parametrize("order", [1, -1])
def test_of_two_bindings_with_one_weight_a_hashing_exchange_follows_the_owners(order):
    rows = [binding("e", "q", "1"), binding("e", "q", "1", {"a": field_of(1)}, is_of_subscriber=True)]
    world = AmqpWorld([exchange("e", HASH), queue("q"), *rows[::order]])
    assert not reached(world.router, world.image, "e", [""], {})["amqp.q"].is_optional


def test_nothing_is_kept_of_removed_bindings():
    rows = [binding("e", "q", key) for key in ("a", "a.b.c", "d.#")]
    world = AmqpWorld([exchange("e", "topic"), queue("q"), *rows])
    for row in rows[1:]:
        assert reached(world.router, world.image, "e", ["a"], {})
        world.commit(world.removals(row))
    assert reached(world.router, world.image, "e", ["a"], {})
    (followed,) = world.router._followed.values()
    assert {word: node.next for word, node in followed.matcher._root.next.items()} == {"a": {}}

    outdated = world.image
    world.commit(world.removals(rows[0]))
    assert not world.router._followed
    assert reached(world.router, outdated, "e", ["a"], {})
    world.commit([binding("other", "q")])
    assert not world.router._followed


def calls_of(work):
    events = []
    earlier = sys.getprofile()
    sys.setprofile(lambda frame, event, argument: events.append(event))
    try:
        work()
    finally:
        sys.setprofile(earlier)
    return len(events)


def calls_of_changes(kind, count, ends):
    """Count the calls of a bind, an unbind and a queue's deletion, each with a publish, among `count` bindings."""

    def of_user(number):
        table = {"kind": field_of("mail"), "user": field_of(number)}
        destination = {"one queue": "q1", "many queues": f"q{number}", "an exchange": "inner"}[ends]
        key = f"user.{number}" if kind == "topic" else str(number)
        return binding("e", destination, key, table, is_to_exchange=ends == "an exchange")

    users = range(1, count + 1)
    rows = [
        exchange("e", kind),
        exchange("inner", "fanout"),
        queue("gone"),
        *(queue(f"q{one}") for one in users),
    ]
    world = AmqpWorld([*rows, binding("inner", "q1"), binding("e", "gone", "2"), *map(of_user, users)])

    def publish():
        first = of_user(1)
        assert reached(world.router, world.image, "e", [first.routing_key], read_table(first.arguments))

    def change():
        for records in [of_user(count + 1)], world.removals(of_user(3)), world.removals(queue("gone")):
            world.commit(records)
            publish()

    publish()
    return calls_of(change)


@pytest.mark.parametrize(
    ("kind", "ends"),
    [
        *((kind, "one queue") for kind in KINDS),
        *(pytest.param(kind, "an exchange", marks=pytest.mark.ci) for kind in KINDS),
        *(pytest.param(kind, "many queues", marks=pytest.mark.ci) for kind in ("direct", "headers", "topic")),
    ],
)
def test_a_change_and_a_publish_cost_the_same_among_many_bindings(kind, ends):
    assert calls_of_changes(kind, 1000, ends) < 1.5 * calls_of_changes(kind, 50, ends)
