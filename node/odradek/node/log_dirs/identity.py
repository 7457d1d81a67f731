"""Checks, locks and formats a node's data directories at its start, by the `meta.properties` in each.

Nothing is written before every directory has been checked, so a refused start changes nothing.

The cluster metadata log is used in whichever directory has it, whatever the order of `log.dirs`. A node that finds
partitions or a cluster id, but no metadata, would hide that data behind an empty cluster: it does not start, unless
other voters may have the metadata. Directories get the cluster id only when the metadata is on disk (`join_cluster`),
so that the first start of a new node can be repeated after any crash.

`meta.properties` has version 1 of Kafka's format (version, cluster.id, node.id, directory.id), and the release of the
node's first start. A cluster id may be any text, as in Kafka; a node generates a UUID. A last comment line has the CRC
of the others, because a flipped bit makes another valid id. A directory formatted by Kafka's own tool is refused,
because Kafka's metadata log is not read here.

Unlike in Kafka, the operator formats nothing. The cost is that an unmounted disk looks like a new one, which
`missing_logs` detects.

Source: Kafka's MetaProperties and StorageTool (KIP-858).
"""

from __future__ import annotations

import base64
import contextlib
import logging
import os
import re
import unicodedata
import zlib
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from typing import Final, NamedTuple

from odradek.common import text_files
from odradek.common.version import VERSION
from odradek.node.config.default_ports import CREATED_BY
from odradek.node.config.mistakes import check_new_directory
from odradek.node.config.properties import format_properties, parse_properties
from odradek.proto.kafka.config_types import ConfigError
from odradek.raft.host import has_history
from odradek.storage.disk.port import (
    Disk,
    DiskError,
    DiskLockedError,
    Lock,
    MissingFileError,
    make_directory,
    replace_file,
)

META_PROPERTIES: Final = "meta.properties"
METADATA_FOLDER: Final = "raft"
"""The folder, in one of the directories, with the logs of all Raft groups, including the cluster's metadata."""
_DECOMMISSIONED: Final = "decommissioned"
_CRC_LINE: Final = b"#odradek.crc32="
LOCK_FILE: Final = ".lock"
_KAFKA_TRACES: Final = ("bootstrap.checkpoint", "__cluster_metadata-0")
_ALLOWED: Final = (METADATA_FOLDER, "cluster", "lost+found", f"{META_PROPERTIES}.tmp")
"""The entries allowed in a log directory without `meta.properties`. "cluster" is one because `make cluster` puts its
nodes in ./data/cluster, and `make start` uses ./data."""
_UUID_BYTES: Final = 16

log = logging.getLogger(__name__)


class NodeIdentity(NamedTuple):
    """The cluster id, the directory ids and the metadata directory that a node found in its data directories."""

    cluster_id: str
    """The id in `meta.properties`, or else the configured one; empty if there is neither."""
    directory_ids: Mapping[str, bytes]
    """The 16-byte id of each readable log directory, by path."""
    failed: Mapping[str, str]
    """Directories that could not be read, with the reason; the node can live without them."""
    metadata_dir: str
    """The directory that holds the metadata log, or in which it will be created."""
    has_metadata: bool
    lost_metadata: str = ""
    """If no directory has metadata: the evidence that this node once had some. Only other voters can restore it."""
    metadata_directory_id: bytes = b""


class _Meta(NamedTuple):
    """The content of one `meta.properties`. `cluster_id` is empty until the metadata is on disk."""

    cluster_id: str
    node_id: str
    directory_id: str | None
    created_by: str = ""


class _Content(NamedTuple):
    """What the start found in one data directory. `meta` is None if it has no `meta.properties`."""

    meta: _Meta | None
    partitions: Sequence[str]
    has_metadata: bool
    is_bare: bool
    """Whether the directory has nothing but `meta.properties`."""


def random_uuid(random_bytes: Callable[[int], bytes] = os.urandom) -> bytes:
    """16 random bytes (a version 4 UUID) that Kafka's tools accept: their text does not begin with a dash."""
    while True:
        value = bytearray(random_bytes(_UUID_BYTES))
        value[6] = value[6] & 0x0F | 0x40
        value[8] = value[8] & 0x3F | 0x80
        if not format_uuid(bytes(value)).startswith("-"):
            return bytes(value)


def format_uuid(value: bytes) -> str:
    """The text of a UUID as Kafka writes it: 22 characters of URL-safe base64."""
    return base64.urlsafe_b64encode(value).decode("ascii").rstrip("=")


def parse_uuid(text: str) -> bytes:
    """The 16 bytes of a UUID's text. Raises ValueError."""
    try:
        value = base64.b64decode(text + "==", altchars=b"-_", validate=True)
    except ValueError as error:
        raise ValueError(f"{text} is not a UUID: {error}") from None
    if len(value) != _UUID_BYTES or format_uuid(value) != text:
        raise ValueError(f"{text} is not a UUID of 22 base64 characters")
    return value


def lock_directories(disk: Disk, directories: Sequence[str]) -> list[Lock]:
    """Lock the directories for this process, and create those that are missing.

    A directory that cannot be written is skipped: `identify` reports it. Raises `ConfigError` if another process has
    locked one of them; then none stays locked."""
    locks: list[Lock] = []
    for directory in dict.fromkeys(directories):
        try:
            make_directory(disk, directory)
            locks.append(disk.lock(f"{directory}/{LOCK_FILE}"))
        except DiskLockedError:
            for lock in locks:
                lock.release()
            raise ConfigError(
                f"the directory {directory} is in use by another process: stop that one, or choose another directory"
                " with --data or log.dirs"
            ) from None
        except DiskError:
            continue
    return locks


def claim_directories(
    disk: Disk,
    directories: Sequence[str],
    *,
    node_id: int,
    metadata_dir: str | None = None,
    cluster_id: str | None = None,
    unused: Sequence[str] = (),
    is_alone: bool = True,
    is_nested: bool = False,
    random_bytes: Callable[[int], bytes] = os.urandom,
) -> NodeIdentity:
    """Check and format the data directories (`identify`) while holding their locks, and return the node's identity.

    The locks are then released for the log manager. If another process gets in between, one of the two fails to
    lock."""
    metadata_dir = _known_name(directories, metadata_dir or directories[0])
    for directory in [*directories, metadata_dir]:
        with contextlib.suppress(DiskError):  # `identify` reports it
            if not disk.exists(directory):
                name = "log.dirs" if directory in directories else "metadata.log.dir"
                check_new_directory(name, directory)
                _refuse_other_accents(disk, name, directory)
            elif directory in directories and not disk.exists(f"{directory}/{META_PROPERTIES}"):
                _refuse_foreign_files(
                    disk, directory, disk.listdir(directory)
                )  # before the lock leaves a file there
    locks = lock_directories(disk, [*directories, metadata_dir])
    try:
        return identify(
            disk,
            directories,
            node_id=node_id,
            metadata_dir=metadata_dir,
            cluster_id=cluster_id,
            unused=unused,
            is_alone=is_alone,
            is_nested=is_nested,
            new_uuid=lambda: random_uuid(random_bytes),
        )
    finally:
        for lock in locks:
            lock.release()


def _refuse_other_accents(disk: Disk, name: str, directory: str) -> None:
    """Raise `ConfigError` if the directory exists in another Unicode form: macOS stores é as two characters."""
    for form in ("NFC", "NFD"):
        other = unicodedata.normalize(form, directory)
        if other != directory and disk.exists(other):
            raise ConfigError(
                f"{name}={directory} does not exist, but a directory whose name looks the same does; it stores its"
                " accents as other characters: copy the name from the output of ls"
            )


def _known_name(directories: Sequence[str], metadata_dir: str) -> str:
    """Return `metadata_dir` as `log.dirs` spells it, if listed. Raises `ConfigError` for a directory listed twice."""
    names: dict[str, str] = {}
    for directory in dict.fromkeys(directories):
        other = names.setdefault(os.path.realpath(directory), directory)
        if other != directory:
            raise ConfigError(f"log.dirs names one directory twice, as {other} and as {directory}")
    return names.get(os.path.realpath(metadata_dir), metadata_dir)


def identify(
    disk: Disk,
    directories: Sequence[str],
    *,
    node_id: int,
    metadata_dir: str | None = None,
    cluster_id: str | None = None,
    unused: Sequence[str] = (),
    is_alone: bool = True,
    is_nested: bool = False,
    new_uuid: Callable[[], bytes] = random_uuid,
) -> NodeIdentity:
    """Check that the directories belong to this node, find its metadata, and give ids to directories without one.

    A new node puts its metadata in `metadata_dir`, or else the first directory. `cluster_id` is the configured id, if
    any. `unused` are the directories of `log.dir` that `log.dirs` overrides. `is_alone` means that no other controller
    could restore lost metadata. `is_nested` means that the directories lie in those of the host's first process. The
    caller holds the directories' locks. Raises `ConfigError`."""
    found: dict[str, _Content] = {}
    failed: dict[str, str] = {}
    planned = metadata_dir or directories[0]
    for directory in dict.fromkeys([*directories, planned]):
        try:
            make_directory(disk, directory)  # raises the reason why it could not be created
            found[directory] = _look_at(disk, directory, is_log_dir=directory in directories)
        except DiskError as error:
            failed[directory] = error.reason
    metas = {directory: content.meta for directory, content in found.items() if content.meta is not None}
    _check_together(metas, node_id, cluster_id)
    holder = _holder_of_metadata(found)
    if holder is None and planned in failed:
        raise ConfigError(f"the directory {planned} cannot be used: {failed[planned]}")
    lost = "" if holder else _trace_of_cluster(found, failed)
    if is_alone and lost:
        raise ConfigError(
            f"{lost}, but the metadata of that cluster (a folder {METADATA_FOLDER}) is in none of the directories of"
            f" log.dirs and metadata.log.dir ({', '.join([*found, *failed])}): name the directory that has it in one of"
            " these settings, mount its disk, or restore it from a copy; a new cluster needs empty directories"
        )
    if holder is None and not lost:
        for directory in unused:
            if disk.exists(f"{directory}/{META_PROPERTIES}"):
                raise ConfigError(
                    f"log.dir={directory} has the data of a node, but log.dirs replaces log.dir: name"
                    " the directory in log.dirs, or remove log.dir"
                )
        for directory in found:
            if directory not in metas and not is_nested:
                _refuse_wrong_place(disk, directory, found)
        log.info("this is a new node: %s had no data", ", ".join(map(os.path.abspath, found)))
    elif holder not in (None, planned):
        log.info("the metadata stays in %s, where it was found; the settings name %s", holder, planned)
    # A directory that is added later is as old as the node.
    created_by = min((meta.created_by for meta in metas.values()), default=VERSION)
    ids: dict[str, bytes] = {}
    for directory in found:
        meta = metas.get(directory) or _Meta("", str(node_id), None, created_by)
        if meta.directory_id is None:
            meta = meta._replace(directory_id=format_uuid(new_uuid()))
            _initialise(disk, directory, meta)
        ids[directory] = parse_uuid(str(meta.directory_id))
    known = next((meta.cluster_id for meta in metas.values() if meta.cluster_id), cluster_id or "")
    for_logs = {directory: ids[directory] for directory in ids if directory in directories}
    # Not `metadata.log.dir`, which may be shared. The Raft log closes its own folder there.
    _close_to_others(disk, for_logs)
    return NodeIdentity(
        known, for_logs, failed, holder or planned, holder is not None, lost, ids[holder or planned]
    )


def _close_to_others(disk: Disk, directories: Iterable[str]) -> None:
    """Keep the machine's other users from the records of the log directories.

    If one is not the node's own, as with the root of a Kubernetes volume, each of its entries is closed instead."""
    for directory in directories:
        with contextlib.suppress(DiskError):  # the directory's first write reports a failed disk
            if not disk.make_private(directory):
                for name in disk.listdir(directory):
                    with contextlib.suppress(DiskError):  # such as a read-only folder of snapshots
                        disk.make_private(f"{directory}/{name}")


def _holder_of_metadata(found: Mapping[str, _Content]) -> str | None:
    """The directory that has the node's metadata, None if none has. Raises `ConfigError` if several have."""
    holders = [directory for directory, content in found.items() if content.has_metadata]
    if len(holders) > 1:
        raise ConfigError(
            f"the directories {' and '.join(holders)} of log.dirs and metadata.log.dir each have the metadata of a"
            f" cluster (a folder {METADATA_FOLDER}), and a node has only one: move the folder whose topics you do not"
            " want to another place"
        )
    return holders[0] if holders else None


def _refuse_wrong_place(disk: Disk, directory: str, found: Mapping[str, _Content]) -> None:
    """Raise `ConfigError` if the parent of a new directory has the data of a node."""
    above, slash, _ = directory.rpartition("/")
    if above not in found and disk.exists(f"{above}{slash}{META_PROPERTIES}"):
        raise ConfigError(
            f"the directory {directory} is new, but the directory above it has the data of a node: use that directory,"
            " or mount the volume one level lower"
        )


def _trace_of_cluster(found: Mapping[str, _Content], failed: Mapping[str, str]) -> str:
    """Describe the evidence that a node without metadata once had some; empty if there is none."""
    for directory, content in found.items():
        if content.partitions:
            return (
                f"{directory} has partitions ({len(content.partitions)}, such as {min(content.partitions)})"
            )
    named = {name: one for name, one in found.items() if one.meta is not None and one.meta.cluster_id}
    for directory, content in named.items():
        assert content.meta is not None
        trace = f"{directory} belongs to cluster {content.meta.cluster_id}"
        if all(one.is_bare for one in named.values()):
            # A failed first start looks like this, but so does a node whose data is all on a missing disk.
            files = " and ".join(f"{name}/{META_PROPERTIES}" for name in named)
            trace += f" (if this node never served, remove {files} and start again)"
        return trace
    for directory, reason in failed.items():
        return f"{directory} cannot be read ({reason}) and may belong to a cluster"
    return ""


def join_cluster(disk: Disk, identity: NodeIdentity, cluster_id: str) -> None:
    """Write the cluster id to each `meta.properties`, once the metadata is on disk.

    If written earlier, a crash would look like lost metadata. A failed write is retried at the next start."""
    for directory in {*identity.directory_ids, identity.metadata_dir}:
        try:
            meta = _read_meta(disk, directory)
            if meta is not None and meta.cluster_id != cluster_id:
                _write(disk, directory, meta._replace(cluster_id=cluster_id))
        except DiskError as error:
            log.warning("%s does not have the id of its cluster yet: %s", directory, error.reason)


def mark_decommissioned(disk: Disk, identity: NodeIdentity) -> None:
    """Leave a file that keeps a node from starting with these directories. Raises DiskError."""
    text = b"odradek cluster decommission has removed this node from its cluster.\n"
    replace_file(disk, f"{identity.metadata_dir}/{_DECOMMISSIONED}", text)


def refuse_decommissioned(disk: Disk, directories: Sequence[str]) -> None:
    """Raise `ConfigError` if the node of these directories was decommissioned."""
    for directory in directories:
        with contextlib.suppress(DiskError):  # `identify` reports it
            if disk.exists(f"{directory}/{_DECOMMISSIONED}"):
                names = ", ".join(dict.fromkeys(directories))
                raise ConfigError(
                    f"this node was decommissioned: to add it to a cluster again, empty {names}"
                )


def _initialise(disk: Disk, directory: str, meta: _Meta) -> None:
    try:
        _write(disk, directory, meta)
    except DiskError as error:
        raise ConfigError(f"the directory {directory} cannot be initialised: {error.reason}") from error


def _look_at(disk: Disk, directory: str, *, is_log_dir: bool) -> _Content:
    """Read what a data directory holds. Raises DiskError, or `ConfigError` if the node must not use it."""
    names = disk.listdir(directory)
    if any(trace in names for trace in _KAFKA_TRACES):
        raise ConfigError(
            f"the directory {directory} was formatted by Apache Kafka, whose metadata log Odradek does not read; give"
            " Odradek a directory of its own"
        )
    meta = _read_meta(disk, directory)
    partitions = [name for name in names if name.rpartition("-")[2].isdecimal()]
    if not is_log_dir and meta is not None and partitions:
        raise ConfigError(
            f"metadata.log.dir={directory} has partitions ({min(partitions)}, ...), but log.dirs does not name it: add"
            " it there"
        )
    if is_log_dir and meta is None:
        _refuse_foreign_files(disk, directory, names)
    return _Content(meta, partitions, has_history(disk, f"{directory}/{METADATA_FOLDER}"), not _others(names))


def _others(names: Sequence[str]) -> Set[str]:
    """Return those of the directory entries that are not allowed in an unformatted log directory."""
    return {name for name in names if not name.startswith(".")}.difference(_ALLOWED, [META_PROPERTIES])


def _refuse_foreign_files(disk: Disk, directory: str, names: Sequence[str]) -> None:
    """Raise `ConfigError` if a directory without `meta.properties` has files that are not this node's."""
    for name in sorted(names):
        if disk.exists(f"{directory}/{name}/{META_PROPERTIES}"):
            raise ConfigError(
                f"the directory {directory} has no data of its own, but {directory}/{name} has the data of a node:"
                " use that directory, or mount the volume one level higher"
            )
    if others := _others(names):
        raise ConfigError(
            f"the directory {directory} is not empty ({min(others)}) and has no {META_PROPERTIES} of a node: choose an"
            " empty one"
        )


def _read_meta(disk: Disk, directory: str) -> _Meta | None:
    """Read a directory's `meta.properties`; None if it has none. Raises DiskError, or `ConfigError` if corrupt."""
    try:
        text = text_files.decode(_checked(directory, disk.read(f"{directory}/{META_PROPERTIES}")))
        text_files.checked(re.sub(r"(?m)^#.*", "", text))
    except MissingFileError:
        return None
    except text_files.EncodingError:
        raise ConfigError(f"{directory}/{META_PROPERTIES} is not text") from None
    return _parse_meta(directory, parse_properties(text))


def _checked(directory: str, data: bytes) -> bytes:
    """Return the bytes of a `meta.properties` if their checksum is right or absent. Raises `ConfigError` otherwise."""
    told, mark, crc = data.rpartition(_CRC_LINE)
    if mark and crc.strip() != _crc_of(told):
        raise ConfigError(
            f"{directory}/{META_PROPERTIES} was damaged or changed (its checksum is {_crc_of(told).decode()}):"
            " restore it, or give the node an empty directory if other nodes have its data. If you changed it on"
            f" purpose, remove its line {_CRC_LINE.decode()}..."
        )
    return data


def _crc_of(data: bytes) -> bytes:
    return b"%08x" % zlib.crc32(data)


def _parse_meta(directory: str, properties: Mapping[str, str]) -> _Meta:
    where = f"{directory}/{META_PROPERTIES}"
    if properties.get("version") != "1":
        raise ConfigError(
            f"{where} has version {properties.get('version', 'none')}; only version 1 can be used"
        )
    if not properties.get("node.id"):
        raise ConfigError(f"{where} has no node.id")
    directory_id = properties.get("directory.id")
    if directory_id:
        try:
            parse_uuid(directory_id)
        except ValueError:
            raise ConfigError(f"{where} has a directory.id that is not a UUID: {directory_id}") from None
    return _Meta(
        cluster_id=properties.get("cluster.id", ""),
        node_id=properties["node.id"],
        directory_id=directory_id or None,
        created_by=properties.get(CREATED_BY, ""),
    )


def _check_together(found: Mapping[str, _Meta], node_id: int, cluster_id: str | None) -> None:
    first: tuple[str, _Meta] | None = None
    ids: dict[str, str] = {}
    for directory, meta in found.items():
        if meta.node_id != str(node_id):
            cluster = f" of cluster {meta.cluster_id}" if meta.cluster_id else ""
            raise ConfigError(
                f"the directory {directory} belongs to node {meta.node_id}{cluster}, but node.id is {node_id} here: set"
                f" node.id={meta.node_id}, or choose another directory"
            )
        if cluster_id is not None and meta.cluster_id not in ("", cluster_id):
            raise ConfigError(
                f"the directory {directory} belongs to cluster {meta.cluster_id}, but odradek.cluster.id is"
                f" {cluster_id} here: remove that setting, or choose another directory"
            )
        if first is not None and meta.cluster_id and meta.cluster_id != first[1].cluster_id:
            raise ConfigError(
                f"the directory {directory} belongs to cluster {meta.cluster_id}, but {first[0]} to cluster"
                f" {first[1].cluster_id}: name only the directories of one cluster"
            )
        if first is None and meta.cluster_id:
            first = (directory, meta)
        if meta.directory_id is not None and meta.directory_id in ids:
            other = ids[meta.directory_id]
            raise ConfigError(
                f"the directories {other} and {directory} have the same directory.id {meta.directory_id};"
                " one is a copy: take it out of log.dirs"
            )
        if meta.directory_id is not None:
            ids[meta.directory_id] = directory


def _write(disk: Disk, directory: str, meta: _Meta) -> None:
    properties = {"version": "1", "cluster.id": meta.cluster_id, "node.id": meta.node_id}
    if not meta.cluster_id:
        del properties["cluster.id"]
    if meta.directory_id is not None:
        properties["directory.id"] = meta.directory_id
    if meta.created_by:
        properties[CREATED_BY] = meta.created_by
    data = format_properties(properties).encode("ascii")
    replace_file(disk, f"{directory}/{META_PROPERTIES}", data + _CRC_LINE + _crc_of(data) + b"\n")
