"""An object store in a local folder."""

from __future__ import annotations

import errno
import glob
import os
import stat
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO, Final, TypeVar

from odradek.common.fsync import sync_descriptor
from odradek.common.object_store.store import StoreUnavailableError
from odradek.common.windows import IS_WINDOWS

T = TypeVar("T")

_BUSY_ATTEMPTS: Final = 20
_BUSY_PAUSE_S: Final = 0.1
_WHOLE_BYTES_MAX: Final = 12 << 20
_PIECE_BYTES_MIN: Final = 256 << 10
_PIECE_BYTES_MAX: Final = 4 << 20
_BYTES_A_SECOND_MIN: Final = 250_000_000
_OF_LOST_MOUNT: Final = (errno.ESTALE, errno.ETIMEDOUT, errno.ENOTCONN, errno.EHOSTDOWN, errno.EHOSTUNREACH)


class Folder:
    """A store in a local folder. Only their owner may read its files, as they have records and hashed passwords.

    A file is written in the folder `temporaries`, or else beside its place, and then renamed."""

    refuses_reads = False  # it repeats none

    def __init__(
        self, path: Path, check: Callable[[], None] = lambda: None, temporaries: Path | None = None
    ) -> None:
        self._path = path
        self._check = check
        self._temporaries = temporaries

    def checked(self, check: Callable[[], None]) -> Folder:
        return Folder(self._path, check, self._temporaries)

    def read(self, name: str) -> bytes:
        with _explained(self._path / name) as path:
            return _when_free(path.read_bytes)

    def read_part(self, name: str, position: int, size: int) -> bytes:
        with _explained(self._path / name) as path, _when_free(lambda: path.open("rb")) as file:
            file.seek(position)
            return file.read(size)

    def write(self, name: str, data: bytes) -> None:
        self._write(name, data, before_rename=lambda _: None)

    def write_in_order(self, name: str, data: bytes) -> None:
        self._write(name, data, before_rename=self._end_earlier_writes)

    def _end_earlier_writes(self, temporary: Path) -> None:
        """Delete the temporary files of earlier writes, so that a rename which was held up fails.

        The check comes while this write's own file exists, so a later writer finds that in turn."""
        self._check()
        name = temporary.name.rsplit(".", 2)[0]
        for other in temporary.parent.glob(f"{glob.escape(name)}.*.tmp"):
            if other != temporary:
                _when_free(partial(other.unlink, missing_ok=True))

    def _write(self, name: str, data: bytes, before_rename: Callable[[Path], None]) -> None:
        self._check()
        path = self._path / name
        try:
            with _explained(path):
                self._replace(name, data, before_rename)
        except FileNotFoundError:
            raise OSError(errno.EIO, "its folder is missing, or was changed meanwhile", str(path)) from None
        try:
            _sync(path.parent)
        except OSError as error:  # the file is there, but may not last
            raise StoreUnavailableError(error.errno, error.strerror, str(path)) from None

    def _replace(self, name: str, data: bytes, before_rename: Callable[[Path], None]) -> None:
        path = self._path / name
        temporaries = self._temporaries or path.parent
        _make_folder(temporaries)
        descriptor, temporary = tempfile.mkstemp(".tmp", f"{path.name}.", temporaries)
        try:
            with open(descriptor, "wb") as file:
                _keep_owner(descriptor, path)
                if name.startswith("locks/"):
                    self._share_lock(descriptor)
                _write_durably(file, data)
            if self._temporaries is not None:
                _make_folder(path.parent)
            before_rename(Path(temporary))
            _when_free(lambda: os.replace(temporary, path))
        except OSError as error:
            with suppress(OSError):
                os.unlink(temporary)
            raise OSError(error.errno, error.strerror, str(path)) from None

    def _share_lock(self, descriptor: int) -> None:
        """Let the owner of the backups read and remove a lock file, or one `sudo` would end all later backups."""
        if not IS_WINDOWS:
            with suppress(OSError):  # only root may, and not on every file system
                os.fchmod(descriptor, 0o644)
                backups = (self._path / "backups").stat()
                os.lchown(self._path / "locks", backups.st_uid, backups.st_gid)

    def delete(self, name: str) -> None:
        self._check()
        with suppress(FileNotFoundError), _explained(self._path / name) as path:
            _when_free(lambda: path.unlink(missing_ok=True))
            _sync(path.parent)

    def sizes(self, folder: str) -> dict[str, int]:
        entries = []
        with suppress(FileNotFoundError), _explained(self._path / folder) as path:
            entries = list(os.scandir(path))
        found: dict[str, int] = {}
        for entry in entries:
            name = f"{folder}/{entry.name}"
            with suppress(FileNotFoundError), _explained(path / entry.name):
                found |= self.sizes(name) if entry.is_dir() else {name: entry.stat().st_size}
        return found

    def size(self, name: str) -> int:
        with _explained(self._path / name) as path:
            return path.stat().st_size

    def close(self) -> None:
        pass


def _write_durably(file: BinaryIO, data: bytes) -> None:
    """Write and sync a file. A large one is synced in pieces, as other syncs on its disk would wait behind the whole.

    The pieces grow while the write is slow, because each sync takes milliseconds on some disks and on a network."""
    piece_bytes = _PIECE_BYTES_MIN if len(data) > _WHOLE_BYTES_MAX else _WHOLE_BYTES_MAX
    rest = memoryview(data)
    began_s = time.monotonic()
    while len(rest) > piece_bytes:
        file.write(rest[:piece_bytes])
        file.flush()
        sync_descriptor(file.fileno(), data_only=True)
        rest = rest[piece_bytes:]
        is_slow = len(data) - len(rest) < (time.monotonic() - began_s) * _BYTES_A_SECOND_MIN
        piece_bytes = min(2 * piece_bytes, _PIECE_BYTES_MAX) if is_slow else _PIECE_BYTES_MIN
    file.write(rest)
    file.flush()
    sync_descriptor(file.fileno(), data_only=False)


@contextmanager
def _explained(path: Path) -> Iterator[Path]:
    """Raise StoreUnavailableError where the file system is away, even if the system calls the path missing."""
    try:
        yield path
    except (FileNotFoundError, FileExistsError):  # no folder can be made in the place of a broken link
        _check_reachable(path)
        raise
    except OSError as error:
        if error.errno in _OF_LOST_MOUNT:
            raise StoreUnavailableError(error.errno, error.strerror, str(path)) from None
        raise


def _check_reachable(path: Path) -> None:
    """Check that the nearest part of a path that exists is no link to something that is gone, such as a disk."""
    for part in (path, *path.parents):
        try:
            is_link = stat.S_ISLNK(part.lstat().st_mode)
        except FileNotFoundError:
            continue
        if is_link and not part.exists():
            raise StoreUnavailableError(errno.EIO, "the target of this link is missing", str(part))
        return
    raise StoreUnavailableError(errno.EIO, "its drive or share is not connected", str(path))


def _keep_owner(descriptor: int, path: Path) -> None:
    """Give a new file the owner of the one that it replaces, or one `sudo` would take that file from its owner."""
    if not IS_WINDOWS:
        with suppress(OSError):  # only root may, and most files are new
            old = path.lstat()
            os.fchown(descriptor, old.st_uid, old.st_gid)


def _when_free(use: Callable[[], T]) -> T:
    """Use a file. Windows denies that while another command or a virus scanner has it open, so try again there."""
    for _ in range(_BUSY_ATTEMPTS if IS_WINDOWS else 0):
        with suppress(PermissionError):
            return use()
        time.sleep(_BUSY_PAUSE_S)
    return use()


def _make_folder(path: Path) -> None:
    if not path.is_dir():
        # On Windows even the root may be missing, as with a drive that is not connected.
        if path.parent != path:
            _make_folder(path.parent)
        path.mkdir(exist_ok=True)
        _sync(path.parent)


def _sync(folder: Path) -> None:
    if IS_WINDOWS:  # Python cannot open a folder there
        return
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        sync_descriptor(descriptor, data_only=False)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some network file systems cannot sync a folder
            raise
    finally:
        os.close(descriptor)
