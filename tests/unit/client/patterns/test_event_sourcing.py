import asyncio
from collections import Counter

import pytest
from tests.unit.client.patterns.memory_log import MemoryLog

from odradek.client.patterns.event_fold import Aggregate, Commit, ConflictError, Event
from odradek.client.patterns.event_sourcing import EventStore
from odradek.client.patterns.plain_json import warn_once
from odradek.client.patterns.snapshots import MemorySnapshots, Snapshots, SnapshotTopic, StateSnapshot


def evolve(balance, event):
    amount = event.data["amount"]
    return balance + amount


ACCOUNT = Aggregate(0, evolve)


def change(amount):
    """No account may be overdrawn."""
    return lambda balance: [Event("changed", {"amount": amount})] if balance + amount >= 0 else []


def foreign(log, expected_version, amount):
    """Somebody else's commit."""
    commit = Commit("alice", "foreign", expected_version, (Event("changed", {"amount": amount}),))
    log.write("accounts", commit.value, commit.key, commit.headers)


async def test_commands_change_state():
    log = MemoryLog(partition_count=3)
    async with EventStore(log, "accounts", ACCOUNT) as accounts:
        first = await accounts.execute("alice", change(100))
        second = await accounts.execute("alice", change(-30))
        assert await accounts.execute("alice", change(-300)) is None
        assert first is not None and second is not None
        assert (first.version, second.version, second.offset) == (1, 2, first.offset + 1)
        assert (accounts.get("alice").state, accounts.get("alice").version) == (70, 2)
        assert accounts.get("bob").version == 0
    assert log.configs["accounts"] == {
        "cleanup.policy": "delete",
        "retention.ms": "-1",
        "retention.bytes": "-1",
    }


async def test_a_version_that_is_old_is_a_conflict_without_a_record():
    log = MemoryLog()
    async with EventStore(log, "accounts", ACCOUNT) as accounts:
        await accounts.append("alice", [Event("changed", {"amount": 1})], 0)
        with pytest.raises(ConflictError) as raised:
            await accounts.append("alice", [Event("changed", {"amount": 1})], 0)
        assert (raised.value.expected_version, raised.value.version) == (0, 1)
        with pytest.raises(ValueError):
            await accounts.append("alice", [], 1)
    assert len(log.all_of("accounts")) == 1


async def test_the_log_decides_between_writers_that_do_not_know_of_each_other():
    log = MemoryLog()
    async with EventStore(log, "accounts", ACCOUNT) as accounts:
        foreign(log, 0, 5)  # written, and not read yet
        with pytest.raises(ConflictError):
            await accounts.append("alice", [Event("changed", {"amount": 100})], 0)
        assert (accounts.get("alice").state, accounts.lost_count) == (5, 1)
        foreign(log, 1, -5)
        assert await accounts.execute("alice", change(-5)) is None
        assert accounts.get("alice").state == 0


async def test_two_stores_never_overdraw():
    log = MemoryLog(partition_count=2)
    async with EventStore(log, "accounts", ACCOUNT) as one, EventStore(log, "accounts", ACCOUNT) as two:
        await one.execute("alice", change(10))
        await two.catch_up()
        done = await asyncio.gather(
            *(store.execute("alice", change(-1), attempts=99) for store in [one, two] * 8)
        )
        await one.catch_up()
        await two.catch_up()
        assert one.get("alice") == two.get("alice")
        assert one.get("alice").state == 0
        assert sum(committed is not None for committed in done) == 10
        assert one.lost_count == two.lost_count > 0


async def test_conflicts_without_end_are_raised():
    log = MemoryLog()
    async with EventStore(log, "accounts", ACCOUNT) as accounts:

        def disturbed(balance):
            foreign(log, accounts.get("alice").version, 1)
            return [Event("changed", {"amount": 1})]

        with pytest.raises(ConflictError):
            await accounts.execute("alice", disturbed, attempts=3)
        assert accounts.get("alice").state == 3


async def test_a_snapshot_saves_reading():
    log, snapshots = MemoryLog(), MemorySnapshots()
    async with EventStore(log, "accounts", ACCOUNT, snapshots=snapshots) as accounts:
        for _ in range(5):
            await accounts.execute("alice", change(1))
        await accounts.execute("bob", change(7))
        assert await accounts.snapshot() == 2
        assert await accounts.snapshot() == 0
        await accounts.execute("alice", change(10))
    before = log.topics["accounts"][0]
    log.topics["accounts"][0] = [record._replace(key=b"carol") for record in before[:6]] + before[6:]
    async with EventStore(log, "accounts", ACCOUNT, snapshots=snapshots) as accounts:
        assert (accounts.get("alice").state, accounts.get("alice").version) == (15, 6)
        assert accounts.get("bob").state == 7
        assert accounts.get("carol").version == 0


@pytest.mark.parametrize(
    ("kind", "from_json", "is_topic", "saved"),
    [
        (dict, dict, True, 0),
        (Counter, Counter, True, 0),
        (dict, lambda data: {int(key): data[key] for key in data}, True, 1),
        (dict, dict, False, 1),
        (set, set, False, 1),
    ],
)
async def test_a_snapshot_must_not_turn_keys_into_strings(kind, from_json, is_topic, saved, caplog):
    warn_once.cache_clear()
    log = MemoryLog()
    snapshots = SnapshotTopic(log, "snapshots") if is_topic else MemorySnapshots()
    aggregate = Aggregate(kind(), lambda _, event: kind({event.data["amount"]: 1}), from_json=from_json)
    async with EventStore(log, "counts", aggregate, snapshots=snapshots) as store:
        await store.execute("alice", lambda _: [Event("changed", {"amount": 5})])
        assert [await store.snapshot(), await store.snapshot()] == [saved, 0]
    assert ("no snapshot is saved" in caplog.text) == (not saved)
    async with EventStore(log, "counts", aggregate, snapshots=snapshots) as store:
        assert store.get("alice").state == kind({5: 1})


def test_event_data_that_returns_as_another_type_is_logged_once(caplog):
    warn_once.cache_clear()
    for _ in range(2):
        assert Commit("alice", "c", 0, (Event("moved", {"to": [(1, 2)]}),)).value
    assert len(caplog.messages) == 1
    assert "a value of type tuple as list" in caplog.text


async def test_a_snapshot_may_be_ahead_of_its_position():
    log, snapshots = MemoryLog(), MemorySnapshots()
    async with EventStore(log, "accounts", ACCOUNT) as accounts:
        for _ in range(3):
            await accounts.execute("alice", change(1))
    await snapshots.save(Snapshots({"alice": StateSnapshot(2, 2, 0, 1)}, {0: 0}))
    async with EventStore(log, "accounts", ACCOUNT, snapshots=snapshots) as accounts:
        assert (accounts.get("alice").state, accounts.lost_count) == (3, 0)


async def test_a_snapshot_that_fails_is_made_again():
    class Failing(MemorySnapshots):
        fails = True

        async def save(self, snapshots):
            if self.fails:
                raise OSError("disk full")
            await super().save(snapshots)

    snapshots = Failing()
    async with EventStore(MemoryLog(), "accounts", ACCOUNT, snapshots=snapshots) as accounts:
        await accounts.execute("alice", change(1))
        with pytest.raises(OSError):
            await accounts.snapshot()
        snapshots.fails = False
        assert await accounts.snapshot() == 1


async def test_a_store_of_some_partitions_knows_its_own():
    log = MemoryLog(partition_count=2)
    async with EventStore(log, "accounts", ACCOUNT) as accounts:
        for number in range(10):
            await accounts.execute(f"a{number}", change(1))
    here, elsewhere = 0, 0
    async with EventStore(log, "accounts", ACCOUNT, partitions=[1]) as part:
        for number in range(10):
            try:
                assert part.get(f"a{number}").state == 1
                here += 1
            except ValueError:
                elsewhere += 1
                with pytest.raises(ValueError, match="which this store does not read"):
                    await part.execute(f"a{number}", change(1))
    assert (here, elsewhere) == (len(log.topics["accounts"][1]), len(log.topics["accounts"][0]))


async def test_without_a_place_for_snapshots_there_are_none():
    async with EventStore(MemoryLog(), "accounts", ACCOUNT) as accounts:
        with pytest.raises(ValueError):
            await accounts.snapshot()


async def test_commands_of_one_store_take_turns():
    log = MemoryLog()
    async with EventStore(log, "accounts", ACCOUNT) as accounts:
        await asyncio.gather(*(accounts.execute("alice", change(1), attempts=1) for _ in range(20)))
        assert (accounts.get("alice").state, accounts.lost_count) == (20, 0)


@pytest.mark.parametrize("wrong", [{}, {"pair": (1, 2)}], ids=["missing", "a list after JSON"])
async def test_events_that_cannot_be_applied_are_not_written(wrong):
    def add_in_place(pairs, event):
        pairs.append(hash(event.data["pair"]))
        return pairs

    log, right = MemoryLog(), Event("added", {"pair": 1})
    async with EventStore(log, "e", Aggregate([], add_in_place)) as store:
        with pytest.raises((KeyError, TypeError)):
            await store.append("a", [right, Event("added", wrong)], 0)
        assert log.values("e") == []
        await store.append("a", [right], 0)
        assert store.get("a").state == [1]


async def test_a_stored_event_that_cannot_be_applied_is_named():
    log = MemoryLog()
    foreign(log, 0, "five")
    with pytest.raises(TypeError, match="events of alice in record 0 of accounts-0"):
        await EventStore(log, "accounts", ACCOUNT).__aenter__()
