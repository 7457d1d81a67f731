"""Fixed sequences for single active consumers, consumer priorities and timeouts, and the consistent-hash exchange."""

from tests.amqp.player import DROP, QUORUM
from tests.amqp.scripts import (
    AS_QUORUM,
    bind,
    consume,
    declare,
    declare_exchange,
    do,
    get,
    publish,
    then_wait,
)

RABBITMQ_PLUGINS = ["rabbitmq_consistent_hash_exchange"]
HASH = "x-consistent-hash"
_SINGLE = {"x-single-active-consumer": True}
_FIRST, _SECOND, _THIRD = (0, 1), (1, 1), (1, 2)


def _consumer(queue, on, priority=0, prefetch=0, **fields):
    arguments = {"x-priority": priority}
    return [
        do("Basic.Qos", on=on, prefetch_count=prefetch),
        consume(queue, on=on, arguments=arguments, **fields),
    ]


def _messages(queue, bodies):
    return [publish(queue, body.encode(), on=(0, 2)) for body in bodies]


def _ack(on, tag):
    return then_wait(do("Basic.Ack", on=on, delivery_tag=tag), 0.2)


def _takeover(queue, arguments, end):
    return [
        declare(queue, _SINGLE | arguments, on=(0, 2)),
        *_consumer(queue, _SECOND, prefetch=2),
        *_consumer(queue, _FIRST),
        *_messages(queue, "abcd"),
        end,
    ]


_ENDS = {
    "is cancelled": do("Basic.Cancel", on=_SECOND, consumer_tag="c"),
    "closes its channel": do("Channel.Close", on=_SECOND),
    "makes a mistake": do("Basic.Ack", on=_SECOND, delivery_tag=99),
    "is lost": do(DROP, on=_SECOND),
}

SCRIPTS_OF_CONSUMERS = {
    **{f"a single active consumer {name}": _takeover("a", {}, end) for name, end in _ENDS.items()},
    "a single active consumer of a quorum queue closes its channel": _takeover(
        QUORUM, AS_QUORUM, _ENDS["closes its channel"]
    ),
    "a priority chooses the next single active consumer of a classic queue": [
        declare("a", _SINGLE),
        *_consumer("a", _FIRST),
        *_consumer("a", _SECOND, priority=1),
        *_consumer("a", _THIRD, priority=2),
        *_messages("a", "a"),
        then_wait(do("Basic.Cancel", consumer_tag="c"), 0.2),
        *_messages("a", "b"),
    ],
    "a priority displaces the single active consumer of a quorum queue": [
        declare(QUORUM, _SINGLE | AS_QUORUM),
        *_consumer(QUORUM, _FIRST),
        *_messages(QUORUM, "a"),
        *_consumer(QUORUM, _SECOND, priority=1),
        *_messages(QUORUM, "b"),
        _ack(_FIRST, 1),
        *_messages(QUORUM, "c"),
    ],
    "a classic queue with a single active consumer serves get, and no exclusive consumer": [
        declare("a", _SINGLE),
        *_messages("a", "a"),
        get("a"),
        consume("a", on=_SECOND, exclusive=True),
    ],
    "a quorum queue with a single active consumer serves exclusive consumers, and no get": [
        declare(QUORUM, _SINGLE | AS_QUORUM),
        get(QUORUM),
        *_consumer(QUORUM, _SECOND, exclusive=True),
        *_consumer(QUORUM, _THIRD, exclusive=True),
        *_messages(QUORUM, "a"),
    ],
    "a repeated declaration compares x-single-active-consumer": [
        declare("a", _SINGLE),
        declare("a"),
        declare("b"),
        declare("b", _SINGLE),
        declare("c", {"x-single-active-consumer": "yes"}),
    ],
    "consumers of a higher priority get the messages while they have credit": [
        declare("a"),
        *_consumer("a", _FIRST, priority=-1),
        *_consumer("a", _SECOND, prefetch=1),
        *_consumer("a", _THIRD, priority=5, prefetch=2),
        *_messages("a", "abcd"),
        _ack(_SECOND, 1),
        _ack(_THIRD, 1),
        *_messages("a", "efg"),
    ],
    "a consumer's priority is a number": [declare("a"), consume("a", arguments={"x-priority": "high"})],
    "a consumer that answers in time keeps its channel": [
        declare("a", {"x-consumer-timeout": 60_000}),
        consume("a"),
        publish("a"),
        _ack(_FIRST, 1),
    ],
    "a consistent-hash exchange takes weights": [
        declare_exchange("x", HASH),
        declare("a"),
        publish("k", exchange="x", mandatory=True),
        *(bind("a", "x", key) for key in ("", "0", "-1", "1.5", "k", "+2", "10")),
        publish("k", exchange="x", mandatory=True),
        do("Queue.Unbind", queue="a", exchange="x", routing_key="k"),
    ],
    "a consistent-hash exchange leads to another exchange": [
        declare_exchange("x", HASH, arguments={"hash-header": "h"}),
        declare("a"),
        bind("a", "amq.fanout"),
        *(do("Exchange.Bind", source="x", destination="amq.fanout", routing_key=key) for key in "k1"),
        publish("k", exchange="x", headers={"h": 1}),
        publish("k", exchange="x"),
    ],
    "a consistent-hash exchange hashes a header or one of three properties": [
        declare_exchange("x", HASH, arguments={"hash-property": "type"}),
        declare_exchange("x", HASH, arguments={"hash-property": "message_id", "hash-header": "h"}),
        declare_exchange("x", HASH, arguments={"hash-property": "timestamp"}),
        declare_exchange("x", HASH),
    ],
}
