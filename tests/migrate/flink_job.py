"""A real Flink job with an exactly-once sink (`FlinkCount.java`), its input, and the check of its output."""

import contextlib
from collections import defaultdict
from dataclasses import dataclass

from tests.support.clients import confluent, toolchains
from tests.support.clients.exactly_once import is_settled, read
from tests.support.processes.programs import Program, wait_for
from tests.support.processes.servers import HOST

PARTITIONS = 3
WORDS = 20
RECORDS_PER_WRITE = 90
SETTINGS = {
    # The test asks for each checkpoint, so that it knows which transaction holds a record.
    "execution.checkpointing.interval": "1000 d",
    "execution.checkpointing.externalized-checkpoint-retention": "RETAIN_ON_CANCELLATION",
    "execution.checkpointing.num-retained": "100",
    "restart-strategy.type": "none",
    "rest.bind-address": HOST,
    "rest.bind-port": "0",
    "jobmanager.bind-host": HOST,
    "taskmanager.bind-host": HOST,
}


@dataclass(frozen=True)
class Release:
    flink: str
    connector: str


FLINK_2 = Release(flink="2.2.1", connector="5.0.0-2.2")
FLINK_1 = Release(flink="1.20.5", connector="3.4.0-1.20")


class FlinkJob:
    """The job over all its runs, at whichever cluster. `written` counts its input."""

    def __init__(self, folder, release=FLINK_2, naming="INCREMENTING"):
        artifacts = [
            "org.apache.flink:flink-clients",
            "org.apache.flink:flink-streaming-java",
            "org.apache.flink:flink-connector-base",
            f"org.apache.flink:flink-connector-kafka:{release.connector}",
        ]
        jars = toolchains.jars("flink", release.flink, artifacts)
        self._java = toolchains.java_with("FlinkCount.java", folder / "classes", f"{jars}/*")
        self._folder = folder
        self._naming = naming
        self.log = folder / "flink.log"
        self.written = 0

    def program(self, cluster, state=None, parallelism=1):
        """Returns a run that begins at `state`, the path of a savepoint or a checkpoint."""
        settings = SETTINGS | {
            "parallelism.default": parallelism,
            "execution.checkpointing.dir": (self._folder / "checkpoints").as_uri(),
            "execution.checkpointing.savepoint-dir": (self._folder / "savepoints").as_uri(),
        }
        if state is not None:
            settings["execution.state-recovery.path"] = state
        arguments = [f"{name}={value}" for name, value in settings.items()]
        return Program([*self._java, "FlinkCount", cluster.bootstrap, self._naming, *arguments], self.log)

    @contextlib.contextmanager
    def running(self, cluster, state=None, parallelism=1):
        """Starts a run, and kills it at the end."""
        with self.program(cluster, state, parallelism) as program:
            program.start()
            wait_for(lambda: bool(program.said()), "a running job", program)
            yield program

    def write(self, cluster):
        for partition in range(PARTITIONS):
            numbers = range(self.written + partition, self.written + RECORDS_PER_WRITE, PARTITIONS)
            lines = [f"word{number % WORDS} {number}".encode() for number in numbers]
            confluent.send(cluster, "words", lines, partition)
        self.written += RECORDS_PER_WRITE

    def process(self, cluster, program):
        """Writes more input, and waits until the job's open transactions hold its output."""
        self.write(cluster)

        def has_all():
            return len({line.split()[1] for line in _lines(cluster, "read_uncommitted")}) == self.written

        wait_for(has_all, "the output", program)

    def checkpoint(self, cluster, program):
        """Returns the path of a new checkpoint, once its transactions are committed."""
        path = program.ask("checkpoint")
        wait_for(lambda: is_settled(cluster, "counts"), "the commits", program)
        return path

    def refused_commits(self):
        """Counts the commits that a cluster has refused. Flink only logs them, and goes on."""
        return self.log.read_text().count("Unable to commit transaction")

    def assert_each_record_once(self, cluster):
        """Also checks that the job's state has counted each record once."""
        wait_for(lambda: is_settled(cluster, "counts"), "no open transaction")
        numbers = []
        counts = defaultdict(list)
        for line in _lines(cluster, "read_committed"):
            word, number, count = line.split()
            numbers.append(int(number))
            counts[word].append(int(count))
        assert sorted(numbers) == list(range(self.written))
        for word, found in counts.items():
            assert sorted(found) == list(range(1, len(found) + 1)), word


def _lines(cluster, isolation):
    return [record.value.decode() for record in read(cluster, "counts", isolation)]
