"""Reads the partition logs of stopped Odradek or Apache Kafka nodes, in Kafka's segment format.

Nothing is repaired. Bytes that are not a batch end the reading, as in log recovery, and are reported as a flaw.

A log has a torn tail if its last segment ends with bytes that are not a complete batch with a valid checksum. A power
cut may leave one, but a clean shutdown (`.kafka_cleanshutdown` beside the folder) must not.

A replica of a tiered topic has only the tail. It is read together with the stored batches before it, so that the
checkers ask as much of it as of any other: a segment that was deleted without being stored shows as a gap.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from hashlib import blake2b
from pathlib import Path
from typing import Final

from odradek.jepsen.checkers.replicas import Batch, Flaw, Replica
from odradek.jepsen.payload import Corrupt, decode
from odradek.jepsen.readback.objects import stored_before
from odradek.proto.kafka.record_batch import (
    HEADER_SIZE,
    MAGIC,
    MIN_BATCH_LENGTH,
    BatchHeader,
    InvalidBatchError,
    compute_crc,
    iter_records,
    parse_header,
)
from odradek.proto.kafka.records import Header

CLEAN_SHUTDOWN: Final = ".kafka_cleanshutdown"
LOG_STARTS: Final = "log-start-offset-checkpoint"

#: A function from a record's key, value, headers and "topic/partition" to its integer. Raises payload.Corrupt.
Decode = Callable[[bytes | None, bytes | None, Iterable[Header], str], int]


def folder_of(key: str) -> str:
    """Return the folder name of a "topic/partition"."""
    topic, _, partition = key.rpartition("/")
    return f"{topic}-{partition}"


def key_of(folder: str) -> str:
    """Return the "topic/partition" of a folder name."""
    topic, _, partition = folder.rpartition("-")
    return f"{topic}/{partition}"


def read_node(
    data: Path, keys: Iterable[str], decode: Decode | None = decode, store: Path | None = None
) -> dict[str, Replica]:
    """Read the replicas of `keys` in a log directory, skipping keys that have no folder there."""
    folders = {key: data / folder_of(key) for key in keys}
    return {key: read_replica(folder, decode, store) for key, folder in folders.items() if folder.is_dir()}


def read_replica(folder: Path, decode: Decode | None = decode, store: Path | None = None) -> Replica:
    """Read the log in a "topic-partition" folder. If `decode` is None, read only the batches and not their records.

    `store` is the folder with the objects if the topic is tiered.
    """
    segments = sorted(
        (path for path in folder.glob("*.log") if path.stem.isdecimal()), key=lambda path: int(path.stem)
    )
    first = int(segments[0].stem) if segments else 0
    start = max(first, _log_start(folder)) if store is None else 0
    replica = Replica(log_start=start, clean=_is_clean(folder), end=start, first_on_disk=first)
    if store is not None and first:
        _read_stored(replica, key_of(folder.name), stored_before(store, folder, first), decode)
    for segment in segments:
        content = segment.read_bytes()
        expected = replica.end if len(replica) or store is not None else first
        stopped = _read_segment(replica, key_of(folder.name), content, expected, decode)
        if stopped is not None:
            position, why = stopped
            replica.flaws.append(
                Flaw(
                    "torn" if segment is segments[-1] else "corrupt",
                    replica.end,
                    f"{len(content) - position} bytes at {position} of {segment.name} are no batch: {why}",
                )
            )
            break
    return replica


def _read_stored(replica: Replica, key: str, batches: bytes, decode: Decode | None) -> None:
    stopped = _read_segment(replica, key, batches, 0, decode)
    if stopped is not None:
        replica.flaws.append(
            Flaw("corrupt", replica.end, f"the store has bytes that are no batch: {stopped[1]}")
        )


def _is_clean(folder: Path) -> bool:
    """Return whether the log was closed cleanly. The clean-shutdown file lists the logs that it does not cover."""
    mark = folder.parent / CLEAN_SHUTDOWN
    return mark.exists() and folder.name not in mark.read_text().splitlines()


def _log_start(folder: Path) -> int:
    """Return the log start offset from the checkpoint beside the folder, or 0 if it has none."""
    try:
        lines = (folder.parent / LOG_STARTS).read_text(encoding="utf-8").splitlines()
    except (FileNotFoundError, UnicodeDecodeError):
        return 0
    for line in lines[2:]:
        topic, _, rest = line.partition(" ")
        partition, _, offset = rest.partition(" ")
        if f"{topic}-{partition}" == folder.name and offset.strip().isdecimal():
            return int(offset)
    return 0


def _read_segment(
    replica: Replica, key: str, content: bytes, expected: int, decode: Decode | None
) -> tuple[int, str] | None:
    """Add a segment's batches to the replica. Return the position of invalid bytes and the reason, or None."""
    position = 0
    while position < len(content):
        header, why = _whole_batch(content, position)
        if header is None:
            return position, why
        _note_place(replica, header, expected)
        digest = blake2b(memoryview(content)[position : position + header.size], digest_size=8).digest()
        replica.add(
            Batch(
                header.base_offset,
                header.last_offset,
                header.partition_leader_epoch,
                header.producer_id,
                header.producer_epoch,
                header.base_sequence,
                header.crc,
                int.from_bytes(digest, "big"),
            )
        )
        if decode is not None and not header.is_control:
            _read_records(replica, key, content, position, decode)
        expected = header.last_offset + 1
        position += header.size
    return None


def _whole_batch(content: bytes, position: int) -> tuple[BatchHeader | None, str]:
    left = len(content) - position
    if left < HEADER_SIZE:
        return None, f"a header has {HEADER_SIZE}"
    header = parse_header(content, position)
    if header.magic != MAGIC or header.batch_length < MIN_BATCH_LENGTH or header.last_offset_delta < 0:
        return None, f"magic {header.magic}, length {header.batch_length}"
    if header.size > left:
        return None, f"the batch at offset {header.base_offset} has {header.size}"
    if (crc := compute_crc(content, position, header.size)) != header.crc:
        return (
            None,
            f"the checksum of the batch at offset {header.base_offset} is {crc:#x} and not {header.crc:#x}",
        )
    return header, ""


def _note_place(replica: Replica, header: BatchHeader, expected: int) -> None:
    """Record a flaw if the batch does not begin at the expected offset."""
    if header.base_offset > expected:
        replica.flaws.append(
            Flaw("gap", expected, f"offsets {expected} to {header.base_offset - 1} are missing")
        )
    elif header.base_offset < expected and len(replica):
        replica.flaws.append(
            Flaw(
                "order",
                header.base_offset,
                f"a batch at offset {header.base_offset} lies after {expected - 1}",
            )
        )


def _read_records(replica: Replica, key: str, content: bytes, position: int, decode: Decode) -> None:
    try:
        records = iter_records(content, position)
    except InvalidBatchError as error:
        replica.flaws.append(Flaw("record", parse_header(content, position).base_offset, str(error)))
        return
    for record in records:
        try:
            value = decode(record.key, record.value, record.headers, key)
        except Corrupt as error:
            replica.flaws.append(
                Flaw("record", record.offset, f"the record at offset {record.offset}: {error}")
            )
        else:
            replica.offsets.append(record.offset)
            replica.values.append(value)
