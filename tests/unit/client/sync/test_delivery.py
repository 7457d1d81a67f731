import asyncio
import sys
import threading
from concurrent.futures import FIRST_EXCEPTION, as_completed, wait

import pytest

from odradek.client.sync.delivery import Delivery, FailureLog


def deliveries(count):
    failures = FailureLog(None)
    return [Delivery(failures) for _ in range(count)]


def test_a_delivery_works_as_any_future_whenever_it_is_first_looked_at():
    early, late, failed, pending = futures = deliveries(4)
    told = []
    early.set_result("early")
    for future in futures:
        future.add_done_callback(told.append)
    assert not late.cancel() and late.running() and not early.running() and "finished" in repr(early)
    assert wait(futures, timeout=0).done == {early}
    late.set_result("late")
    threading.Timer(0.01, failed.set_exception, [KeyError()]).start()
    assert wait(futures, return_when=FIRST_EXCEPTION).not_done == {pending}
    assert told[:2] == [early, late] and isinstance(failed.exception(), KeyError)


async def test_asyncio_can_wait_for_a_delivery():
    (future,) = deliveries(1)
    asyncio.get_running_loop().call_soon(future.set_result, "stored")
    assert await asyncio.wrap_future(future) == "stored"


def test_result_does_not_take_the_lock_that_an_interrupt_could_leave_held():
    (future,) = deliveries(1)
    holder = threading.Thread(target=future._condition.acquire)
    holder.start()
    holder.join()
    with pytest.raises(TimeoutError, match="still being sent"):
        future.result(0.001)


@pytest.mark.ci
@pytest.mark.parametrize("how", ["as_completed", "result", "callback"])
def test_a_watcher_that_races_with_the_outcome_is_told_once(how):
    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        for _ in range(30):
            futures, told = deliveries(500), []
            loop = threading.Thread(target=lambda done=futures: [one.set_result(1) for one in done])
            loop.start()
            for future in futures:
                if how == "as_completed":
                    told += as_completed([future], timeout=30)
                elif how == "result":
                    told += [future] * future.result(30)
                else:
                    future.add_done_callback(told.append)
            loop.join()
            assert len(told) == len(set(told)) == 500
    finally:
        sys.setswitchinterval(interval_s)
