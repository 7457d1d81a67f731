import asyncio

import pytest

from odradek.common import slices


class Loop(asyncio.SelectorEventLoop):
    """Each step takes a little more than a tenth of a slice."""

    steps = 0

    def slice_clock(self):
        return self.steps * slices.SLICE_S * 0.101

    def work(self, count, then=lambda: "done"):
        for _ in range(count):
            self.steps += 1
            yield
        return then()


@pytest.fixture
def runner():
    with asyncio.Runner(loop_factory=Loop) as runner:
        yield runner


def test_all_long_work_shares_one_slice_in_nine_turns_and_short_work_does_not_wait(runner):
    async def check(loop):
        endless = slices.run(loop.work(10**9))
        works = asyncio.gather(*(slices.run(loop.work(25)) for _ in range(30)))
        assert loop.steps == 7 * 3 + 24, "only seven got a whole first slice"
        await asyncio.sleep(0)
        assert slices.run(loop.work(2)).result() == "done"
        before = loop.steps
        await slices.run(loop.work(6))
        assert loop.steps - before <= 80, "it waited for one step of each earlier work, not for a slice"
        while not works.done():
            before = loop.steps
            for _ in range(9):
                await asyncio.sleep(0)
            assert loop.steps - before == 10
        assert works.result() == ["done"] * 30
        endless.cancel()
        before = loop.steps
        await asyncio.sleep(0)
        await slices.run(loop.work(25))
        assert loop.steps - before == 25

    runner.run(check(runner.get_loop()))


@pytest.mark.parametrize(("others", "own"), [(25, 11), (75, 30), (10_000, 50)])
def test_long_work_keeps_its_share_of_a_busy_loop(runner, others, own):
    async def check(loop):
        endless = slices.run(loop.work(10**9))
        await asyncio.sleep(0)
        loop.steps = before = loop.steps + others
        await asyncio.sleep(0)
        assert loop.steps - before == pytest.approx(own, abs=1)
        endless.cancel()

    runner.run(check(runner.get_loop()))


@pytest.mark.parametrize("steps", [0, 25])
def test_an_exception_ends_only_its_own_work(runner, steps):
    async def check(loop):
        reported = []
        loop.set_exception_handler(lambda _, context: reported.append(type(context["exception"])))
        other = slices.run(loop.work(100))
        slices.spawn(loop.work(steps, lambda: [][0]))
        with pytest.raises(ZeroDivisionError):
            await slices.run(loop.work(steps, lambda: 1 / 0))
        assert (await other, reported) == ("done", [IndexError])

    runner.run(check(runner.get_loop()))


@pytest.mark.parametrize("count", [0, 10, 5000])
def test_a_sort_in_steps_is_stable(count):
    def key(number):
        return number % 7

    assert slices.finish(slices.in_order(range(count), key)) == sorted(range(count), key=key)


def test_hurried_work_does_not_share_its_slice(runner):
    async def check(loop):
        others = [slices.run(loop.work(10**9)) for _ in range(30)]
        slices.prioritize(urgent := slices.run(loop.work(50)))
        before = loop.steps
        await urgent
        assert loop.steps - before <= 100
        for other in others:
            other.cancel()

    runner.run(check(runner.get_loop()))


@pytest.mark.parametrize(("count", "is_sliced"), [(2, False), (3, True)])
async def test_a_coroutine_gets_the_result_of_short_work_without_a_slice(count, is_sliced):
    ticks = iter(range(1000))
    asyncio.get_running_loop().slice_clock = ticks.__next__
    assert await slices.run_if_long(slices.collect(range(count)), 2) == list(range(count))
    assert (next(ticks) > 0) == is_sliced


@pytest.mark.parametrize(
    "driver", [slices.run, lambda steps: slices.begin(steps, 9), lambda steps: slices.run_if_long(steps, 9)]
)
async def test_shared_work_that_waits_takes_no_slice_and_outlives_a_caller(driver):
    wait, seen = slices.Wait(), []

    def work():
        yield wait
        seen.append(wait.is_over)

    shared = slices.SharedSteps(work())
    first, *others = [asyncio.ensure_future(driver(shared.join())) for _ in range(3)]
    for _ in range(30):
        await asyncio.sleep(0)
    assert not seen and not slices.is_busy(asyncio.get_running_loop())
    first.cancel()
    wait.end()
    await asyncio.gather(*others)
    assert seen == [True]


async def test_a_limiter_goes_on_after_an_action_that_raises():
    limiter = slices.Limiter(2)
    limiter.call_soon(lambda: 1 / 0)
    await asyncio.wait_for(limiter.later_turn(), 10)


def test_work_that_ends_in_its_first_slice_leaves_the_loop_free():
    loop = Loop()

    async def look():
        assert slices.run(loop.work(2)).done()
        assert not slices.is_busy(loop)
        long = slices.run(loop.work(100))
        assert slices.is_busy(loop)
        await long

    loop.run_until_complete(look())
    loop.close()
