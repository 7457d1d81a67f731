"""Records leave memory when they were sent: none wait for the garbage collector, which comes rarely."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable

import pytest
from tests.apis.api import batch_of, values
from tests.apis.inside import Api, NewTopic, NodeInside
from tests.apis.streams import GrpcWire, StreamReader, assign, at_offset
from tests.support.garbage import left_in_cycles
from tests.support.waiting import until

SIZE = 500_000
ROUNDS = 20


def batch() -> bytes:
    return batch_of(values(os.urandom(SIZE)))


@pytest.mark.ci
async def test_a_reader_at_the_end_of_a_log(
    node: NodeInside, api: Api, apis: dict[str, Api], new_topic: NewTopic
) -> None:
    topic = await new_topic()

    async def parked() -> int:
        return len(node.services.fetch.deadlines)

    before = await parked()
    with left_in_cycles() as left:
        for offset in range(ROUNDS):
            waiting = asyncio.ensure_future(api.fetch(topic, 0, offset, max_wait_ms=20_000))
            await until(parked, lambda count: count > before)
            assert (await apis["grpc"].produce(topic, 0, batch())).offset == offset
            assert len((await waiting).batches) > SIZE
    assert left[0] < SIZE


@pytest.mark.ci
async def test_a_stream_at_the_end_of_a_log(
    open_wire: Callable[..., GrpcWire], apis: dict[str, Api], new_topic: NewTopic
) -> None:
    topic = await new_topic()
    reader = await StreamReader.open(open_wire(), assign({(topic, 0): at_offset(0)}))
    with left_in_cycles() as left:
        for _ in range(ROUNDS):
            await apis["grpc"].produce(topic, 0, batch())
            await reader.records(1)
    assert left[0] < SIZE
