"""The loads of `make bench SUITE=tiers`, with their targets."""

from functools import partial

from tests.bench.definitions import KAFKA, OF_THE_RATE, Line, Load, Runs, Scenario
from tests.bench.tiers import downloads, history, many_objects, writes

_SHAPES = {"1 partition": history.ONE_PARTITION, "100 partitions": history.MANY_PARTITIONS}
_LIMIT_MB = history.MEMORY_LIMIT_BYTES / 1e6

WRITES = Scenario(
    "Writes during uploads to a folder",
    [
        Load(
            "writes-rate",
            writes.greatest_rate,
            [
                Line("Greatest rate without tiers", "MB/s"),
                Line("Greatest rate with tiers", "MB/s"),
                Line("Greatest rate: with tiers against without", OF_THE_RATE, bound=0.9),
                Line("Closed segments that wait for their upload after the last write", "%"),
                Line("Broker CPU without tiers", "s/GB"),
                Line("Broker CPU with tiers", "s/GB"),
            ],
            [KAFKA],
        ),
        Load(
            "writes-urgent",
            writes.rate_with_small_disk,
            [
                Line("Greatest rate while the uploads must keep up", "MB/s"),
                Line("The same against that without tiers", OF_THE_RATE),
                Line("Closed segments that then wait after the last write", "%"),
            ],
            [KAFKA],
            Runs.COLD,  # `writes-rate` is its warm-up
        ),
        Load(
            "writes-latency",
            writes.latency,
            [
                Line("p99 at 50 MB/s without tiers", "ms"),
                Line("p99 at 50 MB/s with tiers", "ms"),
                Line("p99: with tiers against without", "times", bound=1.5),
            ],
            [KAFKA],
            Runs.COLD,  # `writes-rate` is its warm-up
        ),
    ],
)

FOLDER = Scenario(
    "History from a folder",
    [
        *(
            Load(
                f"folder-{shape.partitions}",
                partial(history.read_all, shape=shape),
                [Line(f"Reading {words}", "MB/s", times=1), Line(f"Reading {words}: broker CPU", "s/GB")],
                [KAFKA],
            )
            for words, shape in _SHAPES.items()
        ),
        Load("folder-seek", history.seek, [Line("A cold seek by time, and its first Fetch", "ms")], [KAFKA]),
    ],
)

MINIO = Scenario(
    f"History from MinIO, with {1000 * history.DELAY_S:.0f} ms of delay",
    [
        *(
            Load(
                f"minio-{shape.partitions}",
                partial(history.read_all_from_afar, shape=shape),
                [
                    Line(f"Reading {words} without the delay", "MB/s"),
                    Line(f"Reading {words}", "MB/s", bound=100),
                    Line(f"Reading {words}: broker CPU", "s/GB"),
                ],
                [],
                Runs.COLD,
            )
            for words, shape in _SHAPES.items()
        ),
        Load(
            "minio-seek",
            history.seek_from_afar,
            [
                Line("A cold seek by time, and its first Fetch", "ms"),
                Line("Requests to the bucket for both", "requests", bound=3),
            ],
            [],
            Runs.ONCE,
        ),
    ],
)

_SMALL = partial(downloads.with_librdkafka, fetch_queue_backoff_ms=10)
_PASSES = {
    "defaults": ("librdkafka's defaults", downloads.with_librdkafka, 1),
    "128k": ("Fetches of 128 KiB", partial(_SMALL, max_partition_fetch_bytes=128 << 10), 1),
    "16k": ("Fetches of 16 KiB", partial(_SMALL, max_partition_fetch_bytes=16 << 10), 1),
    "two": ("Each of two such consumers", partial(_SMALL, max_partition_fetch_bytes=16 << 10), 2),
    "java": ("Java's defaults", downloads.with_java, 1),
    "consume": ("`odradek consume`", downloads.with_the_command, 1),
    "backup": ("A backup", downloads.with_a_backup, 1),
}

DOWNLOADS = Scenario(
    f"Downloads for {downloads.PARTITIONS} partitions, with a cache of 32 MiB",
    [
        *(
            Load(
                f"downloads-{name}",
                partial(downloads.one_pass, read=read, readers=readers),
                [
                    Line(f"{words}: bytes against the data", "times", bound=1.2),
                    Line(f"{words}: requests for each MB", "requests", bound=2),
                    Line(f"{words}: rate", "MB/s"),
                ],
                [],
                Runs.ONCE,
            )
            for name, (words, read, readers) in _PASSES.items()
        ),
        Load(
            "downloads-scrapes",
            downloads.scrapes,
            [
                Line("The first ten scrapes beside three stopped groups", "MB"),
                Line("The next ten", "MB", bound=1),
            ],
            [],
            Runs.ONCE,
        ),
    ],
    properties=downloads.SETTINGS,
)

MEMORY = Scenario(
    f"Memory under a limit of {_LIMIT_MB:.0f} MB",
    [
        Load(
            "memory",
            history.memory,
            [
                Line("More memory while the long history is written", "MB", bound=_LIMIT_MB),
                Line(f"More memory with {history.READERS} readers of a short history", "MB", bound=_LIMIT_MB),
                Line("The same with ten times the history", "MB", bound=_LIMIT_MB),
                Line("The long history against the short one", "times", bound=1.25),
            ],
            [],
            Runs.ONCE,
        )
    ],
    properties={"queued.max.request.bytes": str(history.MEMORY_LIMIT_BYTES)},
)

STARTS = Scenario(
    f"A start with {many_objects.OBJECTS:,} objects",
    [
        Load(
            f"start-{partitions}",
            partial(many_objects.starts, partitions=partitions),
            [
                Line(f"{words}: a start without objects", "s"),
                Line(f"{words}: more with objects, just after a snapshot", "s", bound=2),
                Line(f"{words}: more with objects, just before a snapshot", "s", bound=2),
                Line(f"{words}: more memory", "MB"),
                Line(f"{words}: the snapshot", "MB"),
            ],
            [],
            Runs.ONCE,
        )
        for words, partitions in {"1 partition": 1, "1,000 partitions": 1000}.items()
    ],
)

SCENARIOS = [WRITES, FOLDER, MINIO, DOWNLOADS, MEMORY, STARTS]
