import asyncio

import pytest
from tests.support.garbage import left_in_cycles

from odradek.node.runtime.deferred import Deferred


def test_a_callback_gets_the_value_whether_it_comes_before_or_after():
    seen = []
    before = Deferred()
    before.then(seen.append)
    before.resolve(1)
    Deferred.resolved(2).then(seen.append)
    assert seen == [1, 2]


def test_map_chains_and_abandoning_reaches_the_source():
    gone = []
    source = Deferred(on_abandon=lambda: gone.append(True))
    mapped = source.map(lambda value: value + 1).map(str)
    mapped.abandon()
    assert gone == [True]
    source.resolve(1)
    assert gone == [True]


def test_resolving_twice_is_a_bug():
    deferred = Deferred()
    deferred.resolve(1)
    with pytest.raises(AssertionError, match="resolved twice"):
        deferred.resolve(2)


async def test_wait_bridges_to_coroutines():
    deferred = Deferred()
    asyncio.get_running_loop().call_soon(deferred.resolve, 7)
    assert await deferred.wait() == 7
    assert await deferred.wait() == 7


def test_what_was_resolved_or_abandoned_lives_no_longer_than_its_parker():
    class Parked:
        def __init__(self):
            self.deferred = Deferred(self.forget)

        def forget(self):
            pass

    with left_in_cycles() as left:
        Parked().deferred.resolve(bytes(1000))
        answered = Parked().deferred
        answered.map(lambda value: value + b"!").abandon()
        answered.resolve(bytes(1000))
        del answered
    assert left == [0]
