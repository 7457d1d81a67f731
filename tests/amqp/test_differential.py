"""Odradek answers sequences of AMQP methods as RabbitMQ does, apart from the differences in `INTENDED`.

`AMQP_SEEDS=500-600` runs other seeds. `player.py` says what is compared, and `generator.is_left_to_chance` which
steps are left out because RabbitMQ has more than one answer to them.
"""

import os
from datetime import UTC, datetime

import pytest
from tests.amqp.comparison import record, record_seed, replay, shrunk
from tests.amqp.player import QUORUM, REPLY_TO
from tests.amqp.scripts import (
    AS_QUORUM,
    SCRIPTS,
    TWO_DEAD_LETTERS_TO_A,
    bind,
    consume,
    dead_letters_to,
    declare,
    declare_exchange,
    do,
    get,
    publish,
    reject,
    then_wait,
)
from tests.amqp.scripts_of_consumers import RABBITMQ_PLUGINS, SCRIPTS_OF_CONSUMERS
from tests.support.processes.rabbitmq import running_rabbitmq

pytestmark = [pytest.mark.long, pytest.mark.timeout(300)]

SEEDS = range(*map(int, os.environ.get("AMQP_SEEDS", "0-112").split("-")))
STEPS = 80

_TAKEN, _REFUSED = "Ok {", "'reply_code': 406"
_DEATH = {"count": 5, "exchange": "", "queue": "a", "reason": "rejected", "routing-keys": ["a"]}
_DEATH["time"] = datetime(2020, 1, 1, tzinfo=UTC)
_QUORUM_QUEUE = declare("q", AS_QUORUM)

#: What Odradek does: the steps, and a text that only RabbitMQ's and one that only Odradek's last outcome has.
INTENDED = {
    # What is not served
    **{
        f"refuses a queue with {name}": ([declare("a", {name: value})], _TAKEN, _REFUSED)
        for name, value in {
            "x-queue-type": "stream",
        }.items()
    },
    "refuses the exchange type x-local-random": ([declare_exchange("x", "x-local-random")], _TAKEN, _REFUSED),
    "has no amq.rabbitmq.trace": ([declare_exchange("amq.rabbitmq.trace", passive=True)], _TAKEN, "404"),
    # Classic and quorum queues are one kind
    **{
        f"takes a quorum queue with {name}={value}": (
            [declare("q", AS_QUORUM, **{name: value})],
            _REFUSED,
            _TAKEN,
        )
        for name, value in {"durable": False, "exclusive": True, "auto_delete": True}.items()
    },
    "takes a quorum queue without a name": ([declare("", AS_QUORUM)], _REFUSED, _TAKEN),
    "takes x-max-priority on a quorum queue": (
        [declare("q", AS_QUORUM | {"x-max-priority": 3})],
        _REFUSED,
        _TAKEN,
    ),
    "takes x-delivery-limit on a classic queue": ([declare("a", {"x-delivery-limit": 1})], _REFUSED, _TAKEN),
    "ignores a wrong x-queue-version": ([declare("a", {"x-queue-version": 3})], _REFUSED, _TAKEN),
    "deletes a quorum queue if it is empty": (
        [_QUORUM_QUEUE, do("Queue.Delete", queue="q", if_empty=True)],
        "540",
        _TAKEN,
    ),
    "serves a global prefetch on a quorum queue": (
        [_QUORUM_QUEUE, do("Basic.Qos", prefetch_count=1, global_=True), consume("q")],
        "540",
        _TAKEN,
    ),
    "does not count the holder of a quorum queue's message as a consumer": (
        [_QUORUM_QUEUE, publish("q"), get("q")],
        "'consumer_count': 1",
        "'consumer_count': 0",
    ),
    "lets all high priorities of a quorum queue overtake, not two for each normal one": (
        [
            _QUORUM_QUEUE,
            publish("q", b"low"),
            *[publish("q", b"high", priority=9)] * 3,
            *[get("q", no_ack=True)] * 3,
        ],
        "b'low'",
        "b'high'",
    ),
    "puts a quorum queue's returned messages back in their places, not in the order of their return": (
        [
            declare(QUORUM, AS_QUORUM),
            *(publish(QUORUM, body) for body in (b"first", b"second")),
            *[get(QUORUM)] * 2,
            reject(2, requeue=True),
            reject(1, requeue=True),
            get(QUORUM),
        ],
        "b'second'",
        "b'first'",
    ),
    "counts deliveries anew when a dead letter reaches a quorum queue": (
        [
            declare(QUORUM, AS_QUORUM | dead_letters_to(QUORUM)),
            publish(QUORUM),
            get(QUORUM),
            reject(1),
            get(QUORUM),
        ],
        "'redelivered': True",
        "'redelivered': False",
    ),
    "has no default delivery limit of 20 without a dead-letter exchange": (
        [_QUORUM_QUEUE, publish("q"), consume("q"), *(reject(tag, requeue=True) for tag in range(1, 22))],
        "{'queue q'",
        "'x-delivery-count': 21",
    ),
    # Messages
    "expires a message that is not at the head of its queue": (
        [declare("a"), publish("a"), then_wait(publish("a", expiration="100"))],
        "'message_count': 2",
        "'message_count': 1",
    ),
    "lets a dead letter exceed the limit of a classic queue": (
        [declare("a", {"x-max-length": 1, "x-overflow": "reject-publish"}), *TWO_DEAD_LETTERS_TO_A],
        "'queue a': {'consumer_count': 0, 'message_count': 1}",
        "'queue a': {'consumer_count': 0, 'message_count': 2}",
    ),
    "does not pass on a dead letter for a full queue with reject-publish-dlx": (
        [
            declare("dead"),
            declare("a", {"x-max-length": 1, "x-overflow": "reject-publish-dlx"} | dead_letters_to("dead")),
            *TWO_DEAD_LETTERS_TO_A,
        ],
        "'queue dead': {'consumer_count': 0, 'message_count': 1}",
        "'queue dead': {'consumer_count': 0, 'message_count': 0}",
    ),
    "continues the count of an x-death that a publisher sends": (
        [
            declare("dead"),
            declare("a", dead_letters_to("dead")),
            publish("a", headers={"x-death": [_DEATH]}),
            get("a"),
            reject(1),
            get("dead"),
        ],
        "'count': 1",
        "'count': 6",
    ),
    "does not route a dead letter by the BCC keys of the message": (
        [
            declare("a", {"x-dead-letter-exchange": "amq.direct"}),
            declare("b"),
            bind("b", "amq.direct", "hidden"),
            publish("a", headers={"BCC": ["hidden"]}),
            get("a"),
            reject(1),
        ],
        "'message_count': 1",
        "'queue b': {'consumer_count': 0, 'message_count': 0}",
    ),
    "removes the header CC from a dead letter that gets its queue's key": (
        [
            declare("dead"),
            declare("a", dead_letters_to("dead")),
            publish("a", headers={"CC": ["other"]}),
            get("a"),
            reject(1),
            get("dead"),
        ],
        "{'headers': {'CC'",
        "{'headers': {'x-death'",
    ),
    "returns a mandatory direct reply whose receiver has gone": (
        [
            declare("a"),
            consume(REPLY_TO, no_ack=True),
            publish("a", reply_to=REPLY_TO),
            get("a", no_ack=True),
            do("Channel.Close"),
            publish(REPLY_TO + ".1", mandatory=True),
        ],
        "{'queue a'",
        "Basic.Return",
    ),
    "commits a message whose queue has been deleted meanwhile, and drops it": (
        [
            declare("a"),
            do("Tx.Select"),
            publish("a"),
            do("Queue.Delete", on=(1, 1), queue="a"),
            do("Tx.Commit"),
        ],
        "506",
        "Tx.CommitOk",
    ),
    "does not hold back a consumer with no_ack by the global prefetch": (
        [
            declare("a"),
            *[publish("a")] * 2,
            get("a"),
            do("Basic.Qos", prefetch_count=1, global_=True),
            consume("a", no_ack=True),
        ],
        "'message_count': 1",
        "Basic.Deliver",
    ),
    # Odd input
    "may name the other of two mistakes in one method": (
        [publish("", exchange="x", expiration="soon")],
        "404",
        _REFUSED,
    ),
    "keeps a line break in a name": ([declare("a\nb")], "'queue': 'ab'", "'queue': 'a\\\\nb'"),
    "takes a void argument as a missing one": ([declare("a", {"x-message-ttl": None})], _REFUSED, _TAKEN),
    "refuses an expiration with a sign": (
        [declare("a"), publish("a", expiration="+600000")],
        "{'queue a'",
        _REFUSED,
    ),
}


@pytest.fixture(scope="module")
def rabbitmq(tmp_path_factory):
    with running_rabbitmq(tmp_path_factory.mktemp("rabbitmq"), RABBITMQ_PLUGINS) as port:
        yield port


@pytest.fixture
def odradek(amqp_node):
    return amqp_node.amqp_port


def test_rabbitmq_agrees_with_itself(rabbitmq):
    """One seed may differ: on a busy machine RabbitMQ now and then takes a live queue for a crashed one."""
    differences = {seed: replay(rabbitmq, record_seed(rabbitmq, seed, STEPS)) for seed in SEEDS[:14]}
    found = [f"seed {seed}:\n{difference}" for seed, difference in differences.items() if difference]
    assert len(found) <= 1, "\n".join(found)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_random_sequence_has_the_outcome_that_it_has_on_rabbitmq(rabbitmq, odradek, seed):
    recording = record_seed(rabbitmq, seed, STEPS)
    difference = replay(odradek, recording)
    if difference and replay(rabbitmq, recording[: len(difference.steps)]):
        # An answer that RabbitMQ itself does not repeat is no standard.
        difference = replay(odradek, record_seed(rabbitmq, seed, STEPS))
    if difference:
        pytest.fail(f"seed {seed}, shortened:\n{shrunk(rabbitmq, odradek, difference)}", pytrace=False)


@pytest.mark.parametrize("name", SCRIPTS)
def test_a_script_has_the_outcome_that_it_has_on_rabbitmq(rabbitmq, odradek, name):
    if difference := replay(odradek, record(rabbitmq, SCRIPTS[name])):
        pytest.fail(str(difference), pytrace=False)


@pytest.mark.parametrize("name", SCRIPTS_OF_CONSUMERS)
def test_a_script_of_consumers_has_the_outcome_that_it_has_on_rabbitmq(rabbitmq, odradek, name):
    if difference := replay(odradek, record(rabbitmq, SCRIPTS_OF_CONSUMERS[name])):
        pytest.fail(str(difference), pytrace=False)


@pytest.mark.parametrize("name", INTENDED)
def test_an_intended_difference_is_as_listed(rabbitmq, odradek, name):
    steps, of_rabbitmq, of_odradek = INTENDED[name]
    difference = replay(odradek, record(rabbitmq, steps), patience_s=1.5)
    assert difference is not None, "it is gone: take it from the list and from the manual"
    assert difference.steps == steps, str(difference)
    expected, found = str(difference.expected), str(difference.found)
    assert of_rabbitmq in expected and of_rabbitmq not in found, str(difference)
    assert of_odradek in found and of_odradek not in expected, str(difference)
