"""A consumer with a higher `x-priority` gets the messages while it has credit, at whichever node it is."""

from itertools import count

import pytest
from tests.sim.amqp.client import Closed
from tests.sim.amqp.staged import StagedClient, listening
from tests.sim.settings.stage import Stage

_numbers = count()
#: The nodes of the preferred consumer and of the spare one. Node 0 leads the queue.
PLACES = [(0, 0), (1, 1), (0, 1), (1, 0), (1, 2)]


@pytest.fixture(scope="module")
def stage():
    with listening(Stage({}, 3, has_controller=False)) as stage:
        yield stage


class Queue:
    """A new queue, which the first node leads."""

    def __init__(self, stage):
        self.stage = stage
        self.name = f"queue-{next(_numbers)}"
        self.publisher = StagedClient(stage, pause_s=0)
        self.publisher.declare(self.name)
        self._clients = [self.publisher]

    def consumer(self, place, priority, prefetch=0):
        client = StagedClient(self.stage, self.stage.cluster.brokers[place], pause_s=0.05)
        client.consume(self.name, prefetch, consumer_tag="tag", arguments={"x-priority": priority})
        self.stage.wait(0.5)
        self._clients.append(client)
        return client

    def publish(self, bodies, pause_s=0.0):
        for body in bodies:
            self.publisher.publish("", self.name, body.encode())
            self.stage.wait(pause_s)
        self.stage.wait(0.1)

    def close(self):
        for client in self._clients:
            client.abort()


@pytest.fixture
def queue(stage):
    queue = Queue(stage)
    yield queue
    queue.close()


def bodies(client):
    return "".join(one.body.decode() for one in client.deliveries)


@pytest.mark.parametrize(("high", "low"), [(5, 0), pytest.param(0, -1, marks=pytest.mark.ci)])
@pytest.mark.parametrize(
    ("of_preferred", "of_spare"),
    [*(pytest.param(*one, marks=pytest.mark.ci) for one in PLACES[:-1]), PLACES[-1]],
)
def test_the_spare_one_gets_only_what_the_preferred_one_has_no_credit_for(
    queue, of_preferred, of_spare, high, low
):
    spare = queue.consumer(of_spare, low)
    preferred = queue.consumer(of_preferred, high, prefetch=3)
    queue.publish("abcde")
    assert (bodies(preferred), bodies(spare)) == ("abc", "de")
    preferred.ack(preferred.deliveries[1], multiple=True)
    queue.publish("fgh", pause_s=0.001)
    assert (bodies(preferred), bodies(spare)) == ("abcfg", "deh")


@pytest.mark.ci
@pytest.mark.parametrize(("of_preferred", "of_spare"), PLACES)
def test_the_spare_one_begins_when_one_without_a_prefetch_ends(queue, of_preferred, of_spare):
    spare = queue.consumer(of_spare, -1)
    preferred = queue.consumer(of_preferred, 0)
    queue.publish("x" * 30)
    queue.publish("yy", pause_s=1.05)  # the end of a wait at the leader lies between them
    assert (len(preferred.deliveries), bodies(spare)) == (32, "")
    preferred.cancel("tag")
    queue.publish("z", pause_s=0.3)
    assert bodies(spare) == "z"


@pytest.mark.ci
def test_a_consumer_at_another_node_comes_between_two_of_one_node(queue):
    low = queue.consumer(0, 1)
    high = queue.consumer(0, 3, prefetch=2)
    middle = queue.consumer(1, 2, prefetch=2)
    queue.publish("abcdef")
    assert [bodies(one) for one in (high, middle, low)] == ["ab", "cd", "ef"]
    high.ack(high.deliveries[1], multiple=True)
    middle.ack(middle.deliveries[0])
    high.cancel("tag")
    queue.publish("gh")
    assert [bodies(one) for one in (high, middle, low)] == ["ab", "cdg", "efh"]


def test_consumers_of_one_priority_take_turns(queue):
    spare, one, other = (queue.consumer(0, priority) for priority in (0, 7, 7))
    queue.publish("abcd")
    assert (bodies(spare), bodies(one), bodies(other)) == ("", "ac", "bd")


@pytest.mark.ci
def test_a_full_preferred_one_does_not_stop_a_spare_one_that_shares_its_prefetch(stage, queue):
    client = queue.consumer(0, 5, prefetch=1)
    client.consume(queue.name)
    client.call("Basic.Qos", prefetch_count=2, global_=True)
    queue.publish("ab")
    for index, body in enumerate("cd"):
        client.ack(client.deliveries[index])
        queue.publish(body)
    assert bodies(client) == "abcd"


@pytest.mark.ci
def test_get_does_not_wait_for_a_preferred_consumer(stage, queue):
    preferred = queue.consumer(1, 5)
    queue.publish("a")
    preferred.abort()
    stage.wait(0.02)
    asked_s = stage.client.loop.time()
    assert queue.publisher.get(queue.name).body == b"a"
    assert stage.client.loop.time() - asked_s < 0.05


def test_a_priority_that_is_no_number_is_refused(stage, queue):
    with pytest.raises(Closed, match="invalid arg 'x-priority'"):
        StagedClient(stage).consume(queue.name, arguments={"x-priority": "high"})
