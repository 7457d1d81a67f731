"""Kafka's own tool, org.apache.kafka.tools.DumpLogSegments, reads the files we write: live, rolled and closed."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest
from tests.support.in_process.compacting import COMPACT, compact, seal
from tests.support.in_process.storage_kit import Storage, end_txn, produce

from odradek.jepsen.db.kafka_jars import kafka_classpath
from odradek.proto.kafka.errors import ErrorCode
from odradek.proto.kafka.record_batch import Record, build_batch
from odradek.storage.disk.flusher import SteppedFlusher
from odradek.storage.disk.os_disk import OsDisk
from odradek.storage.log_config import LogConfig
from odradek.storage.manager.log_dirs import LogDirs
from odradek.storage.partition import saving
from odradek.storage.partition.partition_log import PartitionLog

pytestmark = [pytest.mark.ci, pytest.mark.timeout(1200)]  # the jars may have to be fetched first
NOW_MS = 1_700_000_000_000

TOPIC_ID = bytes(range(16))
CONFIG = LogConfig(segment_bytes=40_000, index_interval_bytes=1000)
CODECS = (0, 1, 2, 3, 4)
BATCHES = 200
COMPLAINTS = ("Mismatches", "Index offset:", "Index timestamp:", "Found timestamp", "not found", "Error")


def _dump(files: list[Path], *arguments: str) -> str:
    command = ["java", "-Xmx256m", "-cp", kafka_classpath(), "org.apache.kafka.tools.DumpLogSegments"]
    command += ["--files", ",".join(map(str, files)), *arguments]
    done = subprocess.run(command, capture_output=True, text=True, timeout=110)
    assert done.returncode == 0, done.stdout[-2000:] + done.stderr[-2000:]
    return done.stdout + done.stderr  # complaints go to the second


def _batch(number: int) -> bytearray:
    """Ten records; every fifth batch comes from before the last one, so that the time index has gaps."""
    timestamp = NOW_MS + number * 100 - (1000 if number % 5 == 0 else 0)
    records = [Record(i, timestamp + i, b"k%d" % i, b"value %d" % number * 3) for i in range(10)]
    return build_batch(
        records,
        codec=CODECS[number % len(CODECS)],
        producer_id=1000 + number % 3,
        producer_epoch=0,
        base_sequence=number // 3 * 10,
    )


def _fill(directory: Path) -> tuple[LogDirs, PartitionLog]:
    dirs = LogDirs(OsDisk(), [str(directory)], lambda step: None, flusher=SteppedFlusher)
    dirs.start(NOW_MS)
    log = dirs.open("topic", 0, TOPIC_ID, CONFIG)
    for number in range(BATCHES):
        result = log.append_as_leader(_batch(number), number // 100, NOW_MS + number)
        assert result.error == ErrorCode.NONE, result
    return dirs, log


@pytest.fixture(scope="module")
def closed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a partition after a clean end."""
    directory = tmp_path_factory.mktemp("closed")
    dirs, _ = _fill(directory)
    dirs.close()
    return directory / "topic-0"


def _files(partition: Path, suffix: str) -> list[Path]:
    files = sorted(partition.glob(f"*{suffix}"))
    assert len(files) > 1, f"{suffix}: {files}"
    return files


def test_every_record_is_read_back(closed: Path) -> None:
    shown = _dump(_files(closed, ".log"), "--deep-iteration", "--print-data-log")
    offsets = [int(found) for found in re.findall(r"^\| offset: (\d+) ", shown, re.MULTILINE)]
    assert offsets == list(range(BATCHES * 10))
    assert shown.count("isvalid: true") == BATCHES
    assert "isvalid: false" not in shown
    assert f"payload: {'value 7' * 3}" in shown
    assert "compresscodec: zstd" in shown and "compresscodec: gzip" in shown
    assert "invalid" not in shown.lower().replace("isvalid", "")


def test_both_indexes_agree_with_the_data(closed: Path) -> None:
    shown = _dump(_files(closed, ".index") + _files(closed, ".timeindex"))
    assert len(re.findall(r"^offset: \d+ position: \d+", shown, re.MULTILINE)) > 10
    assert len(re.findall(r"^timestamp: \d+ offset: \d+", shown, re.MULTILINE)) > 10
    for complaint in COMPLAINTS:
        assert complaint not in shown, shown[-2000:]


@pytest.mark.parametrize("check", ["--index-sanity-check", "--verify-index-only"])
def test_the_indexes_pass_its_checks(closed: Path, check: str) -> None:
    files = _files(closed, ".index") + _files(closed, ".timeindex")
    shown = _dump(files, check)
    if check == "--index-sanity-check":
        assert shown.count("passed sanity check.") == len(files)
    for complaint in COMPLAINTS:
        assert complaint not in shown, shown[-2000:]


def test_the_producer_snapshots_are_read(closed: Path) -> None:
    shown = _dump(_files(closed, ".snapshot"))
    newest = shown[shown.rindex("Dumping") :]
    assert sorted(re.findall(r"producerId: (\d+) producerEpoch: 0", newest)) == ["1000", "1001", "1002"]
    assert f"lastOffset: {BATCHES * 10 - 1} " in newest


def test_a_compacted_log_with_transactions_is_read(tmp_path: Path) -> None:
    storage = Storage(OsDisk(), [str(tmp_path)])
    log, partition = storage.open(COMPACT), tmp_path / "t-0"
    for number in range(24):
        produce(log, [(b"k", b"v"), (b"%d" % number, None)], 7, in_txn=True, codec=number % 5)
        end_txn(log, 7, commit=number % 2 == 1)
        if number == 19:
            seal(storage, log)
            compact(log)
    storage.dirs.close()
    shown = _dump(_files(partition, ".log"), "--deep-iteration", "--print-data-log")
    assert shown.count("key: k payload: v") == 5 and "endTxnMarker: ABORT" in shown
    assert f"deleteHorizonMs: OptionalLong[{NOW_MS + COMPACT.delete_retention_ms}]" in shown
    small = [path for path in sorted(partition.glob("0*")) if path.suffix not in (".log", ".deleted")]
    shown += _dump(small)
    entries = re.findall(r"producerId: 7 firstOffset: (\d+) lastOffset: (\d+) lastStableOffset: (\d+)", shown)
    assert entries == [("60", "62", "63"), ("66", "68", "69")]
    assert "producerId: 7 producerEpoch: 0 coordinatorEpoch: 0" in shown
    for complaint in (*COMPLAINTS, "isvalid: false", "corrupt"):
        assert complaint not in shown, shown[-2000:]


def test_the_files_of_a_running_log_are_read(tmp_path: Path) -> None:
    dirs, log = _fill(tmp_path)
    try:
        partition = tmp_path / "topic-0"
        saving.checkpoint(log)
        active = _files(partition, ".log")[-1]
        files = [active, active.with_suffix(".index"), active.with_suffix(".timeindex")]
        shown = _dump(files, "--deep-iteration")
        assert f"lastOffset: {BATCHES * 10 - 1} " in shown
        for complaint in (*COMPLAINTS, "isvalid: false"):
            assert complaint not in shown, shown[-2000:]
    finally:
        dirs.close()
