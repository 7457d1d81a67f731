"""Which offsets the groups have, and what `finish --force` says, if the source is lost during a copy."""

import pytest
from tests.migrate.passes import Passes

pytestmark = pytest.mark.ci


@pytest.fixture
def passes(move, monkeypatch):
    return Passes(move, monkeypatch)


def test_a_group_gets_its_offset_while_another_topic_is_behind(passes, source, target, topic):
    source.write(topic, "a=1", "b=1", "c=1")
    source.write(f"{topic}-large", "a=1")
    source.commit(topic, topic, 1)
    passes.limits[f"{topic}-large"] = 0
    passes.copy(lambda: source.commit(topic, topic, 2))
    said = passes.force()
    assert (
        f"ahead of the copy of {topic}-large, so results that they wrote there may be missing: {topic}\n"
        in said
    )
    assert target.committed(topic, topic).offset == 2
    assert not [key for key in target.snapshot().migration_notes if key.endswith(topic)]


def test_a_group_begins_again_if_its_transactions_may_be_missing(passes, source, target, topic):
    source.write(topic, "a=1", "b=1")
    source.write(f"{topic}-results", "plain=1")
    client = source.begin(topic)
    source.write(f"{topic}-results", "a=1", by=client)
    client.commit_transaction()
    source.commit(topic, topic, 1)
    passes.limits[f"{topic}-results"] = 1
    passes.copy()
    assert "begin again at the oldest record" in passes.force()
    assert target.committed(topic, topic).offset == 0


def test_offsets_wait_for_their_results_in_a_copy_that_never_catches_up(passes, source, target, topic):
    results = f"{topic}-results"
    saved = []

    def process(count):
        source.write(results, "result=1")
        source.commit(topic, topic, count)
        passes.limits[results] = count - 1
        saved.append(
            max(one.partitions[0].offset for one in target.snapshot().groups if one.group_id == topic)
        )

    source.write(topic, "a=1", "b=1", "c=1", "d=1")
    source.write(results, "result=1")
    source.commit(topic, topic, 1)
    passes.copy(lambda: process(2), lambda: process(3), lambda: process(4))
    assert f"the offsets that `copy` saved last, and may get records again: {topic}\n" in passes.force()
    assert saved == [1, 1, 2]
    assert target.committed(topic, topic).offset == target.offsets(results)[1] == 3


def test_stopped_topics_are_named_and_queues_stay_hidden(passes, move, source, target, topic):
    for name in (topic, f"{topic}-deleted", f"{topic}-queue"):
        source.write(name, "a=1")
    move("copy --once")
    source.run(f"topic delete {topic}-deleted")
    source.run(f"topic alter-config {topic}-queue --set odradek.queue.enable=true")
    move("copy --once", 1)
    assert f"topic {topic}-queue: it has the messages of queues" in passes.force(1)
    target.run(f"topic delete {topic}-queue")
    assert f"`copy` had stopped for topic {topic}-deleted (the source no longer has it" in passes.force()


def test_the_copy_of_a_queue_by_an_earlier_release_stays_hidden(passes, move, source, target, topic):
    source.write(topic, "a=1")
    move("copy --once")
    target.run(f"topic alter-config {topic} --set odradek.queue.enable=true")
    assert "odradek standby" in passes.force(1)
