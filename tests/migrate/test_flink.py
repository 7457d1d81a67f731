"""A real Flink job with an exactly-once sink goes on at another cluster."""

import contextlib
import subprocess
import sys
from pathlib import Path

import pytest
from tests.migrate.flink_job import FLINK_1, FLINK_2, PARTITIONS, FlinkJob
from tests.migrate.kafka_moves import Move, one_node
from tests.support.clients.exactly_once import read
from tests.support.processes.clusters import Cluster
from tests.support.processes.presets import PROPERTIES
from tests.support.processes.programs import PATIENCE_S
from tests.support.processes.servers import ApacheKafka

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]
#: Flink asks for a transaction timeout of one hour, which brokers refuse by default.
FOR_FLINK = PROPERTIES | {
    "transaction.max.timeout.ms": "3600000",
    "transaction.state.log.num.partitions": "4",
}


def odradek(cluster, *words):
    program = Path(sys.executable).parent / "odradek"
    address = cluster.nodes[1].properties["odradek.grpc.listener"]
    command = [program, *words, "-s", address]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == 0, done.stdout + done.stderr


class Sites:
    """Two clusters. `copy` takes what the source has now, and `switch` ends the source and opens the target."""

    def __init__(self, source, target, location):
        self.source = source
        self.target = target
        self.location = location
        for topic in ("words", "counts"):
            source.create_topic(topic, PARTITIONS, 1)


class Migration(Sites):
    def copy(self):
        Move(self.source.bootstrap, self.target).run("copy --once")

    def switch(self):
        Move(self.source.bootstrap, self.target).run("finish")
        self.source.kill_all()


class Restore(Sites):
    def copy(self):
        odradek(self.source, "backup", "create", self.location)

    def switch(self):
        self.source.kill_all()
        odradek(self.target, "backup", "restore", self.location)


class Promotion(Sites):
    def copy(self):
        odradek(self.source, "backup", "create", self.location)
        odradek(self.target, "standby", "follow", self.location, "--once")

    def switch(self):
        self.source.kill_all()
        odradek(self.target, "standby", "promote", self.location)


@contextlib.contextmanager
def two_sites(kind, folder):
    with contextlib.ExitStack() as stack:
        if kind is Migration:
            source = stack.enter_context(Cluster(ApacheKafka(), folder / "source", 1, FOR_FLINK))
            source.start()
        else:
            source = stack.enter_context(one_node(folder / "source", FOR_FLINK))
        target = stack.enter_context(one_node(folder / "target", FOR_FLINK))
        yield kind(source, target, folder / "backups")


def go_on(job, cluster, state, parallelism):
    """Runs the job from `state` over more input, and checks all its output."""
    with job.running(cluster, state, parallelism) as program:
        job.process(cluster, program)
        job.checkpoint(cluster, program)
        job.process(cluster, program)
        program.ask("stop")
    job.assert_each_record_once(cluster)


@pytest.mark.parametrize("kind", [Migration, Restore, Promotion])
@pytest.mark.parametrize(
    ("release", "naming", "before", "after"),
    [
        pytest.param(FLINK_2, "INCREMENTING", 2, 1, id="incrementing"),
        pytest.param(FLINK_2, "POOLING", 2, 3, id="pooling"),
        pytest.param(FLINK_1, "INCREMENTING", 1, 2, id="flink1"),
    ],
)
def test_a_job_goes_on_from_the_savepoint_of_its_stop(tmp_path, kind, release, naming, before, after):
    job = FlinkJob(tmp_path, release, naming)
    with two_sites(kind, tmp_path) as sites:
        with job.running(sites.source, parallelism=before) as program:
            job.process(sites.source, program)
            job.checkpoint(sites.source, program)
            job.process(sites.source, program)
            sites.copy()
            savepoint = program.ask("stop")
        job.write(sites.source)
        sites.copy()
        sites.switch()
        go_on(job, sites.target, savepoint, after)
    # Kafka 4 raises the epoch at Flink 2's commit. So it refuses the repeated commit itself, and so does its copy.
    if not (kind is Migration and release is FLINK_2):
        assert job.refused_commits() == 0


@pytest.mark.parametrize("kind", [Restore, Promotion])
def test_after_a_disaster_a_job_goes_on_from_the_last_checkpoint_before_the_backup(tmp_path, kind):
    job = FlinkJob(tmp_path, FLINK_2, "POOLING")
    with two_sites(kind, tmp_path) as sites:
        with job.running(sites.source, parallelism=2) as program:
            job.process(sites.source, program)
            sites.copy()
            checkpoint = job.checkpoint(sites.source, program)
            job.process(sites.source, program)
            sites.copy()
            job.checkpoint(sites.source, program)  # commits what the backup has as open
        sites.switch()
        # A run that dies before its first checkpoint has used the transactional ids in the new cluster.
        with job.running(sites.target, checkpoint, parallelism=2) as program:
            job.process(sites.target, program)
        go_on(job, sites.target, checkpoint, parallelism=2)
    assert job.refused_commits() == 0


@pytest.mark.parametrize("kind", [Restore, Promotion])
def test_a_commit_that_the_backup_lacks_is_refused(tmp_path, kind):
    job = FlinkJob(tmp_path)
    with two_sites(kind, tmp_path) as sites:
        with job.running(sites.source) as program:
            job.process(sites.source, program)
            sites.copy()
            savepoint = program.ask("stop")
        sites.switch()
        with job.running(sites.target, savepoint) as program:
            program.ask("stop")
        assert job.refused_commits() == 1
        assert read(sites.target, "counts") == []


def test_a_migration_waits_for_the_transaction_of_a_killed_job(tmp_path):
    job = FlinkJob(tmp_path)
    with two_sites(Migration, tmp_path) as sites:
        with job.running(sites.source) as program:
            job.process(sites.source, program)
            savepoint = program.ask("savepoint")
        refusal = Move(sites.source.bootstrap, sites.target).run("finish", status=1)
        assert "stop it with a savepoint" in refusal
        with job.running(sites.source, savepoint) as program:
            savepoint = program.ask("stop")
        sites.switch()
        go_on(job, sites.target, savepoint, parallelism=1)
