from odradek.node.partition.waiters import OffsetWaiters, PartitionWatchers


def test_an_advance_completes_those_it_passes_in_order():
    waiters = OffsetWaiters()
    for end, name in ((10, "a"), (20, "b"), (20, "c"), (30, "d")):
        waiters.append((end, name))
    assert waiters.advance(9) == []
    assert waiters.advance(20) == ["a", "b", "c"]
    assert waiters.take_all() == ["d"]
    assert len(waiters) == 0


def test_a_duplicate_of_an_earlier_batch_waits_with_the_newest():
    waiters = OffsetWaiters()
    waiters.append((20, "new"))
    waiters.append((10, "duplicate"))
    assert waiters.advance(10) == []
    assert waiters.advance(20) == ["new", "duplicate"]


def test_a_watcher_of_many_partitions_is_forgotten_in_all():
    watchers = PartitionWatchers()
    watchers.add(1, "p")
    watchers.add(1, "q")
    watchers.add(2, "q")
    assert [*watchers.by_partition.get("q", ())] == [1, 2]
    list(watchers.discard(1))
    assert [*watchers.by_partition.get("p", ())] == [] and [*watchers.by_partition.get("q", ())] == [2]
    list(watchers.discard(2))
    list(watchers.discard(2))
    assert len(watchers) == 0 and not watchers.by_partition


def test_one_partition_of_a_watcher_may_be_let_go():
    watchers = PartitionWatchers()
    watchers.add(1, "p")
    watchers.add(1, "q")
    watchers.remove(1, "p")
    watchers.remove(1, "p")
    assert [*watchers.by_partition.get("p", ())] == [] and [*watchers.by_partition.get("q", ())] == [1]
    watchers.remove(1, "q")
    assert len(watchers) == 0 and not watchers.by_partition
