"""A folder whose files are busy, as on Windows, or whose file system is away."""

import errno
import os
from types import SimpleNamespace

import pytest

from odradek.common.object_store import folder as store
from odradek.common.object_store.store import StoreUnavailableError


def test_a_write_waits_for_a_busy_file_but_not_forever(tmp_path, monkeypatch):
    denials = 3

    def replace(old, new, real=os.replace):
        nonlocal denials
        denials -= 1
        if denials >= 0:
            raise PermissionError(13, "Access is denied")
        real(old, new)

    monkeypatch.setattr(store, "IS_WINDOWS", True)
    monkeypatch.setattr(store, "_BUSY_PAUSE_S", 0)
    monkeypatch.setattr(os, "replace", replace)
    folder = store.Folder(tmp_path)
    folder.write("locks/beat", b"1")
    denials = 1000
    with pytest.raises(PermissionError):
        folder.write("locks/beat", b"22")
    assert folder.sizes("locks") == {"locks/beat": 1}


def calls(folder):
    return [
        lambda: folder.read("f/a"),
        lambda: folder.read_part("f/a", 0, 1),
        lambda: folder.size("f/a"),
        lambda: folder.sizes("f"),
        lambda: folder.write("f/a", b"a"),
        lambda: folder.delete("f/a"),
    ]


@pytest.mark.parametrize("link", ["location", "location/f"])
@pytest.mark.parametrize("target", ["itself", "a disk that is not mounted"])
def test_a_link_that_leads_nowhere_is_neither_missing_nor_empty(tmp_path, link, target):
    (tmp_path / link).parent.mkdir(exist_ok=True)
    (tmp_path / link).symlink_to(tmp_path / (link if target == "itself" else "disk"))
    for call in calls(store.Folder(tmp_path / "location")):
        with pytest.raises(OSError, match="location") as raised:
            call()
        assert raised.type is not FileNotFoundError
    with pytest.raises(OSError, match="link"):
        store.Folder(tmp_path).sizes("location")


def test_a_write_names_the_link_whose_target_is_missing(tmp_path):
    (tmp_path / "location").symlink_to(tmp_path / "disk")
    with pytest.raises(StoreUnavailableError, match="the target of this link is missing"):
        store.Folder(tmp_path / "location").write("f/a", b"a")


@pytest.mark.parametrize(("number", "kind"), [(errno.ESTALE, StoreUnavailableError), (errno.EIO, OSError)])
def test_a_failing_subfolder_fails_the_listing(tmp_path, monkeypatch, number, kind):
    def scandir(path, real=os.scandir):
        if path.name == "g":
            raise OSError(number, os.strerror(number))
        return real(path)

    folder = store.Folder(tmp_path)
    folder.write("f/g/a", b"a")
    with monkeypatch.context() as patch, pytest.raises(kind):
        patch.setattr(os, "scandir", scandir)
        folder.sizes("f")


def test_a_file_that_root_replaces_keeps_its_owner(tmp_path, monkeypatch):
    folder, owners = store.Folder(tmp_path), []
    monkeypatch.setattr(os, "fchown", lambda _, user, group: owners.append((user, group)))
    for _ in range(2):
        folder.write("a", b"a")
    old = (tmp_path / "a").stat()
    assert owners == [(old.st_uid, old.st_gid)]


@pytest.mark.parametrize(
    ("size", "sync_s", "synced_sizes"),
    [(0, 0, [0]), (10, 0, [10]), (11, 0, [4, 8, 11]), (12, 0, [4, 8, 12]), (50, 1, [4, 12, 28, 44, 50])],
)
def test_only_a_large_file_is_synced_in_pieces_which_grow_on_a_slow_disk(
    tmp_path, monkeypatch, size, sync_s, synced_sizes
):
    syncs = []
    monkeypatch.setattr(store, "_WHOLE_BYTES_MAX", 10)
    monkeypatch.setattr(store, "_PIECE_BYTES_MIN", 4)
    monkeypatch.setattr(store, "_PIECE_BYTES_MAX", 16)
    monkeypatch.setattr(store, "time", SimpleNamespace(monotonic=lambda: len(syncs) * sync_s))
    monkeypatch.setattr(store, "_sync", lambda folder: None)
    monkeypatch.setattr(store, "sync_descriptor", lambda fd, data_only: syncs.append(os.fstat(fd).st_size))
    folder = store.Folder(tmp_path)
    folder.write("object", bytes(range(size)))
    assert folder.read("object") == bytes(range(size))
    assert syncs == synced_sizes
