"""The controller's records for a change of policies, and the images that they give."""

from random import Random

import pytest

from odradek.common.slices import finish
from odradek.node.amqp.policies import changes
from odradek.node.amqp.policies.changes import change_policy, with_policy
from odradek.node.amqp.policies.policy import Policy
from odradek.node.controller.item_error import ItemError
from odradek.node.controller.state import MetadataState
from odradek.node.metadata.amqp_policies import AmqpPolicyRecord
from odradek.node.metadata.amqp_tables import DeclaredQueueRecord
from odradek.node.metadata.records import EMPTY_FRAME, TopicRecord, append_records
from odradek.node.queues.options import options_of
from odradek.proto.amqp.names import resource_name
from odradek.proto.amqp.tables import field_of, write_table

QUORUM = {"x-queue-type": "quorum"}
TTL = {"message-ttl": 5}


class Metadata:
    """A metadata log. `delta` is that of its last entry."""

    def __init__(self):
        self.delta = None
        self.state = MetadataState(lambda delta, image: setattr(self, "delta", delta))

    @property
    def image(self):
        return self.state.image

    def commit(self, records):
        """Return the size of the entry."""
        entry = bytearray(EMPTY_FRAME)
        finish(append_records(entry, records))
        finish(self.state.apply(self.image.applied_index + 1, bytes(entry)))
        return len(entry)

    def declare(self, *names, vhost="/", arguments=None):
        encoded = write_table({key: field_of(value) for key, value in (arguments or {}).items()})
        records = []
        for number, name in enumerate(names, len(self.image.declared_queues) + 1):
            queue = DeclaredQueueRecord(
                key=resource_name(vhost, name), vhost=vhost, name=name, arguments=encoded
            )
            records.append(TopicRecord(name=queue.key, topic_id=number.to_bytes(16)))
            records.append(finish(with_policy(self.image, queue)))
        self.commit(records)

    def put(self, name, pattern, definition, **fields):
        row = Policy("/", name, pattern, definition, **fields).to_record()
        return self.commit(finish(change_policy(self.image, row)))

    def delete(self, name):
        self.commit(
            finish(change_policy(self.image, AmqpPolicyRecord(vhost="/", name=name, is_removed=True)))
        )

    def policies(self):
        return {queue.name: queue.policy for queue in self.image.declared_queues.values() if queue.policy}


@pytest.fixture
def metadata():
    return Metadata()


def test_only_the_highest_priority_applies_and_of_equal_ones_the_last_name(metadata):
    metadata.declare("a", "ab", "b")
    metadata.declare("abroad", vhost="other")
    metadata.put("low", "", {"max-length": 1}, priority=-1)
    metadata.put("x", "b", TTL)
    metadata.put("y", "^b", TTL)
    assert metadata.policies() == {"a": "low", "ab": "x", "b": "y"}
    assert options_of(metadata.image.declared_queues["amqp.b"]).max_length is None


@pytest.mark.parametrize(
    ("definition", "apply_to", "reached"),
    [
        (TTL, "queues", {"classic", "quorum"}),
        (TTL, "classic_queues", {"classic"}),
        (TTL, "quorum_queues", {"quorum"}),
        (TTL, "exchanges", set()),
        (TTL, "streams", set()),
        (TTL | {"delivery-limit": 1}, "all", {"quorum"}),
        (TTL | {"ha-mode": "all"}, "all", {"classic"}),
    ],
)
def test_a_policy_reaches_the_types_that_it_names_and_that_have_its_keys(
    metadata, definition, apply_to, reached
):
    metadata.declare("classic")
    metadata.declare("quorum", arguments=QUORUM)
    metadata.put("p", "", definition, apply_to=apply_to)
    assert metadata.policies().keys() == reached


def test_after_any_changes_an_old_queue_has_the_row_that_a_new_one_would_get(metadata):
    random = Random(1)
    metadata.declare("a", "ab", "b", arguments={"x-message-ttl": 5})
    metadata.declare("ba", "c", arguments=QUORUM | {"x-dead-letter-exchange": "own"})
    definitions = [
        {"message-ttl": 1},
        {"message-ttl": 9},
        {"dead-letter-exchange": "x"},
        {"delivery-limit": 1},
    ]
    for _ in range(200):
        name = random.choice("pqrs")
        if random.random() < 0.3:
            metadata.delete(name)
        else:
            pattern = random.choice(["", "a", "^b", "^(?!a)"])
            metadata.put(name, pattern, random.choice(definitions), priority=random.randrange(3))
        for queue in metadata.image.declared_queues.values():
            assert queue == finish(with_policy(metadata.image, queue))
    for name in "pqrs":
        metadata.delete(name)
    assert not metadata.image.amqp_ranked_policies


def test_a_queue_takes_16_bytes_of_the_entry_whatever_its_arguments_and_a_repeat_none(metadata):
    metadata.declare(*(f"{number:0200}" for number in range(300)), arguments={"note": "n" * 3000})
    assert metadata.put("p", "", TTL) < 300 * 16 + 200
    assert len(metadata.delta.reconfigured_queues) == 300
    assert metadata.put("p", "", TTL) == len(EMPTY_FRAME)


def test_a_node_that_loads_a_snapshot_learns_which_queues_have_changed(metadata):
    behind = Metadata()
    for one in metadata, behind:
        one.declare("a", "b")
    metadata.put("p", "a", {"dead-letter-exchange": "x"})
    finish(behind.state.restore(b"".join(metadata.state.snapshot())))
    assert behind.image == metadata.image
    assert behind.delta.reconfigured_queues == ["amqp.a"]


def test_a_policy_beyond_the_limit_is_refused_but_one_can_be_replaced(metadata, monkeypatch):
    monkeypatch.setattr(changes, "POLICIES_MAX", 1)
    metadata.put("p", "a", TTL)
    metadata.put("p", "b", TTL)
    with pytest.raises(ItemError, match="the cluster has 1 policies"):
        metadata.put("q", "", TTL)


def test_the_patterns_of_a_virtual_host_have_a_limit_together(metadata, monkeypatch):
    monkeypatch.setattr(changes, "VHOST_PATTERNS_SIZE_MAX", 150)
    metadata.put("p", "a{100}", TTL)
    metadata.put("p", "b{100}", TTL)
    with pytest.raises(ItemError, match="may compile to 150 instructions"):
        metadata.put("q", "a{100}", TTL)


def test_a_change_searches_only_for_policies_that_could_win_and_not_without_end(metadata, monkeypatch):
    metadata.declare("a", "b", "c")
    for number in range(20):
        metadata.put(f"own{number}", f"^other{number}$", TTL, priority=1)
    metadata.put("rest", "", TTL)
    monkeypatch.setattr(changes, "SEARCH_TIME_NS_MAX", 20_000)
    metadata.put("rest", "", {"max-length": 1})
    metadata.delete("rest")
    metadata.put("top", "", TTL, priority=2)
    with pytest.raises(ItemError, match="first delete some policies of lower priority"):
        metadata.delete("top")
    assert set(metadata.policies().values()) == {"top"}
