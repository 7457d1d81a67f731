"""What is known of producers after a start."""

import pytest
from tests.support.in_process.storage_kit import NOW_MS, SMALL, append, batch


def _retries(log, count, producer_id=7):
    """Which of the first `count` batches of two are known as duplicates."""
    found = []
    for number in range(count):
        data = batch(2, value=b"v" * 20, producer=(producer_id, 0, 2 * number))
        found.append(log.append_as_leader(data, 0, NOW_MS).duplicate)
    return found


@pytest.mark.parametrize("how", ["restart", "kill"])
@pytest.mark.parametrize("count", [1, 3, 7, 30])
def test_the_last_five_batches_of_a_producer_are_known_after_a_start(how, count, storage):
    assert not any(_retries(storage.open(SMALL), count))
    storage.flush()
    getattr(storage, how)()
    known = min(count, 5)
    log = storage.open(SMALL)
    assert _retries(log, count) == [False] * (count - known) + [True] * known
    assert log.log_end_offset == 2 * count
    assert append(log, 1).base_offset == 2 * count
