"""What `ObjectStore` promises, in a folder and on real servers."""

import os
import random
from concurrent.futures import ThreadPoolExecutor

import pytest
from tests.support.processes.minio import s3_server
from tests.support.processes.seaweedfs import seaweedfs_server

from odradek.common.object_store.bucket import Bucket
from odradek.common.object_store.opening import open_store
from odradek.common.object_store.store import WrongKeysError

SERVERS = [
    pytest.param(s3_server, marks=pytest.mark.long, id="MinIO"),
    pytest.param(seaweedfs_server, marks=pytest.mark.long, id="SeaweedFS"),
]
on_servers = pytest.mark.parametrize("keys", SERVERS, indirect=True)


@pytest.fixture(scope="module", params=[pytest.param(None, id="folder"), *SERVERS])
def keys(request, tmp_path_factory):
    if request.param is None:
        yield {}
    else:
        with request.param(tmp_path_factory.mktemp("s3") / "data") as keys:
            yield keys


@pytest.fixture
def location(keys, tmp_path, monkeypatch):
    for name in [one for one in os.environ if one.startswith("AWS_")]:
        monkeypatch.delenv(name)
    for name, value in keys.items():
        monkeypatch.setenv(name, value)
    return f"s3://backups/of {tmp_path.name}" if keys else str(tmp_path / "new")


@pytest.fixture
def store(location):
    return open_store(location)


@pytest.mark.parametrize("name", ["top.json", "f/g/a", "f/g/long.name"])
def test_a_file_is_as_it_was_last_written(store, name):
    for data in b"first", b"other", b"", b"<html>damage</html>", random.randbytes(300_000):
        store.write(name, data)
        assert (store.read(name), store.size(name)) == (data, len(data))
        for position, size in (0, 1), (1, 3), (3, 400_000), (len(data), 1), (400_000, 1), (1, 0):
            assert store.read_part(name, position, size) == data[position : position + size]


def test_a_file_is_missing_before_it_is_written_and_after_it_is_deleted(store):
    for _ in range(2):
        store.delete("f/a")
        for call in store.read, store.size, lambda name: store.read_part(name, 0, 1):
            with pytest.raises(FileNotFoundError):
                call("f/a")
        assert store.sizes("f") == {}
        store.write("f/a", b"a")


def test_a_listing_has_all_files_below_its_folder_and_no_others(store):
    inside = {"f/a": 1, "f/a.b": 0, "f/g.h": 2, "f/g/a": 3, "f/g/h/a": 4}
    for name, size in (inside | {"f.a": 1, "fg/a": 1, "g/a": 1}).items():
        store.write(name, bytes(size))
    assert store.sizes("f") == inside
    assert store.sizes("f/g") == {"f/g/a": 3, "f/g/h/a": 4}


def test_a_check_that_fails_prevents_changes_but_not_reads(store):
    store.write("f/a", b"a")
    view = store.checked(lambda: 1 / 0)
    for change in lambda: view.write("f/a", b"b"), lambda: view.delete("f/a"):
        with pytest.raises(ZeroDivisionError):
            change()
    assert view.read("f/a") == b"a"
    store.delete("f/a")


@on_servers
def test_a_listing_has_all_its_pages(store):
    names = [f"f/{number % 7}/{number}" for number in range(2000)]
    with ThreadPoolExecutor(4) as threads:
        list(threads.map(lambda name: store.write(name, b"a"), names))
    assert store.sizes("f") == dict.fromkeys(names, 1)


@on_servers
@pytest.mark.parametrize("name", ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"])
def test_wrong_keys_are_named(location, monkeypatch, name):
    monkeypatch.setenv(name, "wrong")
    store = open_store(location)
    for call in store.read, store.size, store.sizes, store.delete, lambda name: store.write(name, b"a"):
        with pytest.raises(WrongKeysError, match=name):
            call("f")


@on_servers
def test_a_missing_bucket_is_no_missing_file(location):
    store = open_store("s3://other/a")
    for call in store.read, store.size, store.sizes:
        with pytest.raises(OSError, match="NoSuchBucket") as raised:
            call("f")
        assert raised.type is OSError


@pytest.mark.parametrize("earlier", [None, b"earlier"])
def test_a_write_in_order_that_was_held_up_does_not_replace_a_later_one(store, monkeypatch, earlier):
    def overtake(real):
        def held_up(*arguments):
            if not overtaken:
                overtaken.append(True)
                store.write_in_order("f/a", b"later")
            return real(*arguments)

        return held_up

    def check_lock():
        if overtaken:
            raise PermissionError("lost the lock")

    overtaken = []
    if earlier:
        store.write_in_order("f/a", earlier)
    monkeypatch.setattr(os, "replace", overtake(os.replace))
    monkeypatch.setattr(Bucket, "_put", overtake(Bucket._put))
    with pytest.raises(OSError, match=r"lost the lock|changed meanwhile"):
        store.checked(check_lock).write_in_order("f/a", b"late")
    assert store.read("f/a") == b"later"
    assert store.sizes("f") == {"f/a": 5}
