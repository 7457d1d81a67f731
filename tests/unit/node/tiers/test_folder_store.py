"""Kills and deletions leave nothing in a folder."""

import os
from contextlib import closing
from unittest.mock import patch

import pytest

from odradek.node.tiers.probe import take_step
from odradek.node.tiers.threaded_store import ThreadedStore
from odradek.proto.kafka.messages.tiers import ProbeStep, ProbeStoreRequest

NAME = "topic/0/object"


@pytest.fixture
def folder(tmp_path):
    return tmp_path / "store"


@pytest.fixture
def store(folder):
    with closing(ThreadedStore(str(folder))) as store:
        yield store


async def probe(store):
    for step in ProbeStep.WRITE, ProbeStep.READ, ProbeStep.DELETE:
        assert not (await take_step(store, "url", ProbeStoreRequest(step=step))).error_code


def contents(folder):
    return {path.relative_to(folder).as_posix() for path in folder.rglob("*")}


@pytest.mark.parametrize("is_repeated", [False, True])
async def test_a_killed_write_leaves_nothing_once_its_object_is_written_or_deleted(
    store, folder, is_repeated
):
    await probe(store)
    empty = contents(folder)
    with patch.object(os, "replace", side_effect=RuntimeError("killed")), pytest.raises(RuntimeError):
        await store.write(NAME, b"records")
    if is_repeated:
        await store.write(NAME, b"records")
        assert contents(folder) - empty == {"topic", "topic/0", NAME}
    await store.delete(NAME)
    assert contents(folder) == empty


async def test_the_folder_of_a_partition_goes_with_its_last_object(store, folder):
    await probe(store)
    empty = contents(folder)
    for name in NAME, "topic/1/first", "topic/1/second":
        await store.write(name, b"records")
    for name in NAME, "topic/1/first":
        await store.delete(name)
    assert contents(folder) - empty == {"topic", "topic/1", "topic/1/second"}
