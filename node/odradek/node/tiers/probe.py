"""Tests the store before the first topic gets tiered storage: each broker writes, reads and deletes a small object.

Each broker reads what another has written. That refuses a folder or a bucket which the brokers do not share. From then
on, `marked_store` keeps them to that store.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from random import Random
from typing import Final

from odradek.node.controller.tiers import StoreProbe
from odradek.node.metadata.image import MetadataImage
from odradek.node.ports import RemoteStore
from odradek.node.requests.router import Router, after
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.messages.tiers import ProbeStep, ProbeStoreRequest, ProbeStoreResponse

PROBES: Final = "probes/"
"""How the names of the small objects begin."""
ABSENT: Final = f"{PROBES}absent"
"""No object has this name, so a read of it only shows whether the store answers."""
_STEP_TIMEOUT_S: Final = 4.0
_REQUEST_TIMEOUT_S: Final = _STEP_TIMEOUT_S + 2.0


async def probe_brokers(router: Router, image: MetadataImage, random: Random) -> StoreProbe:
    """Have all brokers test the store. The active controller calls this."""
    if down := [one.broker_id for one in image.brokers.values() if one.fenced]:
        return StoreProbe(problem=f"every broker must test the store first, and node {min(down)} is down")
    return await probe_live_brokers(router, image, random)


async def probe_live_brokers(router: Router, image: MetadataImage, random: Random) -> StoreProbe:
    """Have the brokers that are up test the store."""
    ids = [one.broker_id for one in image.live_brokers]
    if not ids:
        return StoreProbe(problem="the cluster has no broker to test the store")
    test_id = random.randbytes(16)

    async def ask_all(step: ProbeStep, writers: list[int]) -> dict[int, ProbeStoreResponse]:
        deadline = after(_REQUEST_TIMEOUT_S)
        requests = [ProbeStoreRequest(step=step, test_id=test_id, writer_id=writer) for writer in writers]
        sent = (router.send(router.own, one, deadline, to=to) for one, to in zip(requests, ids, strict=True))
        return dict(zip(ids, await asyncio.gather(*sent), strict=True))

    written = await ask_all(ProbeStep.WRITE, ids)
    problem = _first_problem(written) or _other_url(written)
    if not problem:
        problem = _first_problem(await ask_all(ProbeStep.READ, [*ids[1:], ids[0]]))
    if any(not response.error_code for response in written.values()):
        deleted = await ask_all(ProbeStep.DELETE, ids)
        problem = problem or _first_problem(deleted)
    epochs = {one: image.brokers[one].epoch for one in ids}
    return StoreProbe(written[ids[0]].url, problem, epochs)


def _first_problem(responses: Mapping[int, ProbeStoreResponse]) -> str:
    for broker_id, response in responses.items():
        if response.error_code:
            return f"node {broker_id}: {response.error_message or ErrorCode(response.error_code).name}"
    return ""


def _other_url(responses: Mapping[int, ProbeStoreResponse]) -> str:
    (first_id, first), *others = responses.items()
    for broker_id, response in others:
        if response.url != first.url:
            return f"node {first_id} has the store {first.url}, but node {broker_id} has {response.url}"
    return ""


async def take_step(store: RemoteStore, url: str, request: ProbeStoreRequest) -> ProbeStoreResponse:
    """Do this broker's part in one step of a test."""
    name = f"{PROBES}{request.test_id.hex()}-{request.writer_id}"
    problem = ""
    try:
        async with asyncio.timeout(_STEP_TIMEOUT_S):
            if request.step == ProbeStep.WRITE:
                await store.write(name, name.encode())
            elif request.step == ProbeStep.DELETE:
                await store.delete(name)
            elif await store.read_part(name, 0, len(name)) != name.encode():
                problem = f"{url} returns other bytes than were written"
    except FileNotFoundError:
        problem = (
            f"{url} lacks what node {request.writer_id} has written there:"
            " nodes on several machines need a bucket, and the same one"
        )
    except TimeoutError:
        problem = store.waiting_reason or f"{url} has not answered within {_STEP_TIMEOUT_S:g} s"
    except OSError as error:
        problem = str(error)
    if problem:
        return ProbeStoreResponse(error_code=ErrorCode.KAFKA_STORAGE_ERROR, error_message=problem, url=url)
    return ProbeStoreResponse(url=url)
