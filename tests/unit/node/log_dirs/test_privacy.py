"""The machine's other users cannot read a node's records."""

import errno
import os
import stat

import pytest

from odradek.node.log_dirs.identity import claim_directories
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.disk.port import write_file


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


@pytest.fixture
def data(tmp_path):
    """A log directory with the modes that earlier releases gave it."""
    data = tmp_path / "data"
    claim_directories(OsDisk(), [str(data)], node_id=1)
    assert mode_of(data) == 0o700
    (data / "orders-0").mkdir()
    (data / "journal").touch()
    for path, mode in (data, 0o755), (data / "orders-0", 0o755), (data / "journal", 0o644):
        path.chmod(mode)
    return data


def test_an_existing_log_directory_is_closed_but_not_a_shared_one_for_metadata(data, tmp_path):
    shared = tmp_path / "shared"
    shared.mkdir()
    shared.chmod(0o755)
    claim_directories(OsDisk(), [str(data)], node_id=1, metadata_dir=str(shared), is_alone=False)
    assert (mode_of(data), mode_of(shared)) == (0o700, 0o755)


def test_in_a_directory_of_another_user_each_entry_is_closed(data, monkeypatch):
    def chmod(path, mode, real=os.chmod):
        if path == str(data):
            raise PermissionError(errno.EPERM, "not the owner")
        real(path, mode)

    monkeypatch.setattr(os, "chmod", chmod)
    disk = OsDisk()
    claim_directories(disk, [str(data)], node_id=1, is_alone=False)
    disk.makedirs(f"{data}/orders-1")
    write_file(disk, f"{data}/later", b"record")
    modes = [mode_of(data / name) for name in (".", "orders-0", "orders-1", "journal", "later")]
    assert modes == [0o755, 0o700, 0o700, 0o600, 0o600]
