"""A backup with random damage restores exactly what it does not list as lost, and no aborted record."""

from random import Random
from types import SimpleNamespace

import pytest
from tests.support.saved_logs import (
    RENUMBERING,
    SavedLocation,
    SavedLog,
    listed_offsets,
    open_producers,
    values_in,
)

from odradek.client.backup.location.archive import name_of
from odradek.client.filling.partition import LogEnd
from odradek.proto.kafka.record_batch import parse_header

SEEDS = [
    pytest.param(range(300), marks=pytest.mark.ci),
    pytest.param(range(300, 5000), marks=pytest.mark.long),
]


def random_log(random):
    log = SavedLog(is_compacted=random.random() < 0.3)
    for _ in range(random.randint(8, 60)):
        values = [random.randbytes(random.choice([1, 10, 40])) for _ in range(random.choice([1, 1, 2, 5]))]
        producer = random.choice([-1, 0, 1, 2, 3])
        if producer in open_producers(log.batches) and random.random() < 0.5:
            log.end_transaction(producer, is_commit=random.random() < 0.6)
        else:
            log.append(*values, producer=producer, is_transactional=producer > 0)
        if log.is_compacted:
            log.end += random.choice([0, 0, 1, 2, 300])
    log.start = random.choice([0, parse_header(log.batches[0]).last_offset])
    return log


def damage(random, store):
    name = random.choice(sorted(one for one in store.files if one.startswith("records/")) or [None])
    data = bytearray(store.files.get(name, b""))
    if not data:
        return
    at = random.randrange(len(data))
    match random.choice(["bit", "bit", "header", "header", "noise", "zeros", "cut", "delete"]):
        case "bit":
            data[at] ^= 1 << random.randrange(8)
        case "header":  # the fields that no CRC covers, before the next byte that may be a batch's magic
            data[max(0, data.find(b"\xff\xff\xff\xff\x02", at) - random.randint(0, 6))] ^= random.choice(
                [1, 2, 3]
            )
        case "noise":
            data[at : at + 100] = random.randbytes(len(data[at : at + 100]))
        case "zeros":
            data[at : at + 200] = bytes(len(data[at : at + 200]))
        case "cut":
            del data[at:]
        case "delete":
            del store.files[name]
            return
    store.files[name] = bytes(data)


async def saved(random, log):
    location = SavedLocation()
    for _ in range(random.choice([1, 1, 2])):
        cuts = sorted(random.sample(range(1, len(log.batches)), random.randint(0, 5)))
        is_packed = random.random() < 0.3
        listed = random.randint(0, len(cuts)) if random.random() < 0.3 else 0
        await location.save(log, cuts, copy_time_ms=random.choice([1, 2]), is_packed=is_packed, listed=listed)
    return location


def check(log, batches, lost, aborted):
    headers = [parse_header(one) for one in batches]
    assert [one.base_offset for one in headers] == [0, *(one.last_offset + 1 for one in headers[:-1])]
    assert headers[-1].last_offset + 1 >= log.end
    assert not open_producers(batches)
    original, committed = values_in(log.batches, log.start)
    restored, shown = values_in(batches, log.start)
    assert restored == {at: value for at, value in original.items() if at not in lost}
    assert shown == {at: value for at, value in committed.items() if at not in lost | aborted}


async def restore_damaged(random):
    log = random_log(random)
    location = await saved(random, log)
    for _ in range(random.randint(1, 4)):
        damage(random, location.store)
    check(log, *await location.restore())


def copy_with(batches):
    """Return a standby's partition that has these batches."""

    async def end():
        return LogEnd(parse_header(batches[-1]).last_offset + 1, open_producers(batches))

    async def stable_offset():
        return 0

    async def read(offset):
        return b"".join([one for one in batches if parse_header(one).last_offset >= offset][:3])

    return SimpleNamespace(end=end, stable_offset=stable_offset, read=read)


async def continued(location, log, copied):
    """Return a copy's batches after its promotion, and the offsets that are listed as lost and as aborted."""
    plan, partition = await location.plan()
    copy = copy_with(copied)
    await plan.damage.find_after(partition, copy, RENUMBERING)
    offset = (await copy.end()).offset
    lost, aborted = listed_offsets(plan)
    assert min(lost, default=offset) >= offset
    whole = SavedLog()
    whole.batches = copied + [bytes(one) async for one in plan.batches(partition, offset, RENUMBERING)]
    whole.end = log.end
    for producer in open_producers(whole.batches):
        whole.end_transaction(producer, is_commit=False)
    return whole.batches, lost, aborted


async def continue_interrupted_copy(random):
    """The copy ends just after a loss, and the files may have been mended since."""
    log = random_log(random)
    location = await saved(random, log)
    intact = dict(location.store.files)
    damage(random, location.store)
    batches, lost, _ = await location.restore()
    ends = [at + 1 for at, one in enumerate(batches) if parse_header(one).base_offset in lost]
    if random.random() < 0.5:
        location.store.files = intact
    for end in ends[:3]:
        whole, _, _ = await continued(location, log, batches[:end])
        assert values_in(whole)[1].items() <= values_in(log.batches)[1].items()


async def continue_copy(random):
    log = random_log(random)
    location = await saved(random, log)
    whole, _, _ = await location.restore()
    whole = [one for one in whole if parse_header(one).base_offset < log.end]
    copied = whole[: random.randint(2, len(whole))]
    for _ in range(random.randint(1, 4)):
        damage(random, location.store)
    check(log, *await continued(location, log, copied))


@pytest.mark.parametrize("seeds", SEEDS)
@pytest.mark.parametrize("scenario", [restore_damaged, continue_copy, continue_interrupted_copy])
async def test_the_log_lacks_exactly_the_listed_records(scenario, seeds):
    for seed in seeds:
        try:
            await scenario(Random(seed))
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@pytest.mark.ci
@pytest.mark.parametrize("is_compacted", [False, True])
async def test_one_wrong_byte_costs_at_most_its_batch(is_compacted):
    log = SavedLog(is_compacted=is_compacted)
    for _ in range(4):
        log.end += 2 * is_compacted
        log.append(b"a" * 20, b"b" * 20)
    location = SavedLocation()
    (chunk,) = await location.save(log)
    intact = location.store.files[name_of(chunk)]
    size = len(log.batches[0])
    for position in range(len(intact)):
        if (
            is_compacted and position % size < 16
        ):  # nothing tells where the other batches of such a log belong
            continue
        location.store.files[name_of(chunk)] = intact
        location.flip(chunk, position, 1 << position % 8)
        batches, lost, aborted = await location.restore()
        check(log, batches, lost, aborted)
        first = parse_header(log.batches[position // size]).base_offset
        assert lost <= {first, first + 1}, position
