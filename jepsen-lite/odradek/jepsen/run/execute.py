"""Runs the phases of a run: set-up, load, faults, healing, final reads, and reading the replicas.

However a run ends, it leaves no process, mount, namespace or kernel setting behind, and its history is complete up to
that moment.
"""

from __future__ import annotations

import contextlib
import dataclasses
import time
from collections.abc import Callable, Iterator, Mapping, Sequence

from odradek.jepsen.checkers.anomaly import Anomaly
from odradek.jepsen.checkers.replicas import Replica
from odradek.jepsen.checkers.sqs import messages as sqs
from odradek.jepsen.checkers.verdict import GAVE_UP
from odradek.jepsen.db import requests
from odradek.jepsen.db.cluster import ServerCluster, cluster
from odradek.jepsen.db.image import quiet_writeback
from odradek.jepsen.db.kafka import Kafka
from odradek.jepsen.db.node import Flavour, ServerNode
from odradek.jepsen.db.odradek import Odradek
from odradek.jepsen.db.process_ids import data_of
from odradek.jepsen.db.store import Store
from odradek.jepsen.history import NEMESIS
from odradek.jepsen.nemesis import clocks
from odradek.jepsen.nemesis.kinds import GROUPS
from odradek.jepsen.nemesis.schedule import Step
from odradek.jepsen.readback import read_node
from odradek.jepsen.run import secured
from odradek.jepsen.run.ends import await_stable
from odradek.jepsen.run.facts import acknowledged_keys, delivering_queues
from odradek.jepsen.run.faults import Faults, RunClock
from odradek.jepsen.run.journal import Journal
from odradek.jepsen.run.options import Options
from odradek.jepsen.run.prepare import Build, prepared
from odradek.jepsen.run.record import FinalReader, Recorded
from odradek.jepsen.workloads.processes import WorkerFailed, Workers, worker_in
from odradek.jepsen.workloads.share.plan import BROKER_SETTINGS
from odradek.jepsen.workloads.spec import (
    ACCESS,
    AMQP,
    AMQP_TOPICS,
    COMPACTED_CONFIGS,
    COMPACTED_TOPICS,
    COMPACTION,
    SHARE,
    SHARE_TOPICS,
    SQS,
    SQS_TOPICS,
    TIERED_CONFIGS,
    TRANSACTIONS,
    WorkerSpec,
    amqp_worker,
    final_workers,
    keys_of,
    share_worker,
    split_key,
    sqs_worker,
    topics_for,
    workers_for,
)

_WARM_UP_S, _WARM_WITHIN_S, _LOOK_S = 3.0, 60.0, 0.25
_STARTS_WITHIN_S = 180.0  # Apache Kafka needs this on a busy machine
_LISTENS_WITHIN_S = 10.0  # a longer start counts as recovery
_CALM_S = 2.0  # load after healing, whose acknowledgements show that the cluster serves again
_CALM_OF_TRANSACTIONS_S = 12.0  # their markers wait for the last partition, and each writes to only a few
_QUIET_END_S = 12.0  # load after the last heal, longer than the patience of `recovery.unrecovered`
_READMITTED_WITHIN_S = 90.0  # a broker whose links have failed repeatedly stays fenced for 60 s
_CONVERGES_WITHIN_S = 90.0
_STABLE_WITHIN_S = 40.0  # five times the timeout of the workload's transactions
_FINAL_READS_S = 120.0
_SETUP_S = 60.0
_LATE_END_S = 420.0  # a delay or back-off that began while a clock was 288 s ahead lasts that much longer
_SQS_END_S = 60.0  # four times the longest visibility timeout
Say = Callable[[str], None]


def flavour_of(options: Options) -> Flavour:
    if options.flavour == "kafka":
        return Kafka()
    return Odradek(
        list(options.command) or None, amqp=AMQP in options.workloads, aws=SQS in options.workloads
    )


def quiet_end(seconds: float, now: float, now_ns: int, healed_ns: int | None) -> float:
    """Return when the load may end, in seconds on the run's clock, which shows `now` at `now_ns`."""
    if healed_ns is None:
        return seconds
    return max(seconds, now - (now_ns - healed_ns) / 1e9 + _QUIET_END_S)


class Run:
    """Runs the phases of one run on a new cluster. With `loses_answers`, the proxy drops some Produce responses."""

    def __init__(
        self, options: Options, steps: Sequence[Step], say: Say, *, loses_answers: bool = False
    ) -> None:
        self._options = options
        self._steps = steps
        self._loses_answers = loses_answers
        self._say = say
        self._clock = RunClock()
        self.recorded = Recorded(topics={name: topics_for(name) for name in options.workloads})
        self.recorded.tiered = keys_of(options.tiered_topics)
        self._store = Store(options.folder)
        self._compacted = COMPACTED_TOPICS if COMPACTION in options.workloads else {}
        self._shared = SHARE_TOPICS if SHARE in options.workloads else {}
        self._queues = AMQP_TOPICS if AMQP in options.workloads else {}
        self._sqs = SQS_TOPICS if SQS in options.workloads else {}
        self._histories = options.folder / "history"
        self._damaged: set[int] = set()

    def carry_out(self) -> Recorded:
        """Run all phases and return what they recorded. Raises OSError or TimeoutError if the set-up fails."""
        options = self._options
        self._histories.mkdir(parents=True)
        journal = Journal(self._histories / f"{NEMESIS}.jsonl", time.monotonic_ns)
        tag = f"s{options.seed % 100_000}x{options.folder.stat().st_ino % 10_000}"
        with (
            contextlib.closing(journal),
            quiet_writeback(),
            clocks.swept(),
            cluster(
                flavour_of(options),
                options.nodes,
                options.folder,
                tag,
                options.image_mib,
                options.controllers,
                options.processes,
            ) as nodes,
            prepared(nodes, self._steps, options.seed, self._store, loses_answers=self._loses_answers) as (
                build,
                end_of_losses,
            ),
        ):
            self.recorded.logs = {node.id: node.folder / "server.log" for node in nodes.nodes.values()}
            self._set_up(nodes)
            with self._load(nodes, journal) as workers:
                self._break(nodes, workers, build, journal)
            self._end_losses(end_of_losses)
            self._read_everything(nodes, journal)
            self._drain(nodes)
            self._record_in_sync(nodes)
            journal.phase("replicas")
            for node in nodes.nodes.values():
                node.stop()
            self._report_ends(nodes)
            self._read_replicas(nodes.nodes)
        self.recorded.history = sorted(self._histories.glob("*.jsonl"))
        return self.recorded

    # -- before

    def _set_up(self, nodes: ServerCluster) -> None:
        if self._options.secure:
            secured.configure(nodes, self._options.folder)
        properties = {**(BROKER_SETTINGS if self._shared else {}), **self._options.properties}
        if self._options.tiers:
            self._store.create()
            properties["odradek.remote.storage.url"] = str(self._store.link)
        for node in nodes.nodes.values():
            for name, value in properties.items():
                node.set_property(name, value)
        took = nodes.start(_STARTS_WITHIN_S)
        self._say(f"{len(nodes.nodes)} nodes started in {took:.1f} s")
        replication = min(3, len(nodes.roles.brokers))
        for topics in self.recorded.topics.values():
            for topic, partitions in topics.items():
                own = TIERED_CONFIGS if topic in self._options.tiered_topics else {}
                nodes.create_topic(topic, partitions, replication, {**own, **self._options.topic_configs})
        for topic, partitions in self._compacted.items():
            nodes.create_topic(
                topic, partitions, replication, {**COMPACTED_CONFIGS, **self._options.topic_configs}
            )
        try:
            if self._shared:
                self._run_alone(nodes, share_worker, "setup", _SETUP_S)
            if self._queues:
                self._run_alone(nodes, amqp_worker, "setup", _SETUP_S)
            if self._sqs:
                self._run_alone(nodes, sqs_worker, "setup", _SETUP_S)
        except WorkerFailed as failure:
            raise OSError(f"the queues cannot be created: {failure}") from None
        self._await_in_sync(nodes, 30.0)
        if self._options.secure:
            secured.admit(nodes, self.workers_on(nodes))

    def _run_alone(
        self, nodes: ServerCluster, worker: Callable[..., WorkerSpec], part: str, limit_s: float
    ) -> None:
        spec = worker(part, nodes.bootstrap, self._options.seed, self._histories, limit_s)
        workers = Workers(self._options.folder / "workers.log", worker_in(nodes.clients.namespace))
        with contextlib.closing(workers):
            workers.start([dataclasses.replace(spec, ca=nodes.ca)])
            workers.await_end(limit_s + 60.0)

    def _await_in_sync(self, nodes: ServerCluster, timeout_s: float) -> None:
        everything = {
            topic: count for topics in self.recorded.topics.values() for topic, count in topics.items()
        }
        nodes.await_in_sync(
            everything | self._compacted | self._shared | self._queues | self._sqs,
            min(3, len(nodes.roles.brokers)),
            timeout_s,
        )

    # -- under load

    @contextlib.contextmanager
    def _load(self, nodes: ServerCluster, journal: Journal) -> Iterator[Workers]:
        workers = Workers(self._options.folder / "workers.log", worker_in(nodes.clients.namespace))
        try:
            workers.start(self.workers_on(nodes))
            journal.phase("load")
            yield workers
            journal.phase("healing")
            self._converge(nodes, journal)
            time.sleep(_CALM_OF_TRANSACTIONS_S if TRANSACTIONS in self._options.workloads else _CALM_S)
            journal.phase("stopping")
            try:
                workers.stop()
            except WorkerFailed as failure:
                self._trouble(GAVE_UP, f"workers: {failure}")
        finally:
            workers.close()

    def workers_on(self, nodes: ServerCluster) -> list[WorkerSpec]:
        """Return the worker specs of all workloads, with names and record values that are unique among them."""
        specs: list[WorkerSpec] = []
        share = self._options.rate / max(1, sum(map(bool, self.recorded.topics.values())))
        for workload, topics in self.recorded.topics.items():
            own: dict[str, object] = {"rate": share} if topics else {}
            if workload == AMQP:
                own["rate"] = self._options.rate
            if workload == ACCESS:
                own["listeners"] = secured.listeners(nodes)
            made = workers_for(
                workload, nodes.bootstrap, nodes.grpc, topics, self._options.seed, self._histories, own
            )
            for spec in made:
                process = f"{workload}-{spec.process}"
                history = str(self._histories / f"{process}.jsonl")
                specs.append(
                    dataclasses.replace(
                        spec, process=process, number=len(specs), history=history, ca=nodes.ca
                    )
                )
        return specs

    def _break(self, nodes: ServerCluster, workers: Workers, build: Build, journal: Journal) -> None:
        self._warm_up()
        journal.phase("faults")
        self._clock = RunClock()
        faults = Faults(
            lambda step: build(
                step, workers, [*self.recorded.keys, *keys_of(self._shared | self._queues | self._sqs)]
            ),
            lambda: self._converge(nodes, journal),
            journal,
            self._clock,
            self._say,
        )
        faults.carry_out(self._steps)
        self._start_the_rest(nodes.nodes)
        self._await_listeners(nodes, journal)
        now, now_ns = self._clock.now(), time.monotonic_ns()
        self._clock.sleep_until(quiet_end(self._options.seconds, now, now_ns, journal.healed_ns))
        self.recorded.troubles += [Anomaly(GAVE_UP, f"a fault failed: {what}") for what in faults.failed]
        if faults.unhealed:
            self._trouble(GAVE_UP, f"these faults could not be healed: {', '.join(faults.unhealed)}")
        self._damaged = faults.damaged

    def _start_the_rest(self, nodes: Mapping[int, ServerNode]) -> None:
        """Start any node that a fault left down."""
        for number, node in nodes.items():
            try:
                if node.pid is None:
                    node.spawn()
            except OSError as error:
                self._trouble(
                    GAVE_UP, f"node {number} was down after the faults and could not be started: {error}"
                )

    def _await_listeners(self, nodes: ServerCluster, journal: Journal) -> None:
        """Keep the start of a process out of the time for recovery, as it depends on the machine's speed."""
        if not nodes.starting():
            return
        deadline = time.monotonic() + _LISTENS_WITHIN_S
        while nodes.starting() and time.monotonic() < deadline:
            time.sleep(_LOOK_S)
        journal.nodes_listen()

    def _warm_up(self) -> None:
        """Wait until every key has acknowledged a record, and a little longer, so that faults hit a working cluster."""
        deadline = time.monotonic() + _WARM_WITHIN_S
        while missing := self._cold_keys():
            if time.monotonic() > deadline:
                self._trouble(
                    GAVE_UP,
                    f"no record was acknowledged in {_WARM_WITHIN_S:.0f} s for {', '.join(sorted(missing))}",
                )
                break
            time.sleep(_LOOK_S)
        time.sleep(_WARM_UP_S)

    def _cold_keys(self) -> set[str]:
        """Return the keys that have acknowledged no record yet, and the SQS queues that have delivered none."""
        keys = {key for topics in self.recorded.topics.values() for key in keys_of(topics)}
        cold = keys - acknowledged_keys(self._histories.glob("*-send-*.jsonl"))
        if self._sqs:
            cold |= set(sqs.QUEUES) - delivering_queues(self._histories.glob(f"{SQS}-*.jsonl"))
        return cold

    def _converge(self, nodes: ServerCluster, journal: Journal) -> None:
        began = time.monotonic()
        try:
            nodes.await_serving(timeout_s=_READMITTED_WITHIN_S)
            self._await_in_sync(nodes, _CONVERGES_WITHIN_S)
        except TimeoutError as late:
            waited_s = time.monotonic() - began
            self._trouble("no-convergence", f"replicas are not in sync after {waited_s:.0f} s: {late}")
        else:
            journal.in_sync()
            self._say(
                f"{self._clock.now():6.1f} s  all replicas in sync after {time.monotonic() - began:.1f} s"
            )

    def _trouble(self, kind: str, what: str) -> None:
        self._say(f"{kind}: {what}")
        self.recorded.troubles.append(Anomaly(kind, what))

    # -- after

    def _end_losses(self, end: Callable[[], int | None]) -> None:
        """Stop dropping responses, so that the final reads do not pass through the proxy."""
        try:
            self.recorded.answers_lost = end()
        except ExceptionGroup as failed:
            self._trouble(GAVE_UP, f"connections still go through the proxy: {failed}: {failed.exceptions}")

    def _read_everything(self, nodes: ServerCluster, journal: Journal) -> None:
        journal.phase("final-reads")
        keys = self.recorded.keys
        try:
            stable, self.recorded.ends = await_stable(nodes, keys, _STABLE_WITHIN_S)
        except TimeoutError as silent:
            self._trouble("no-convergence", f"final reads: {silent}")
            return
        for key, high in self.recorded.ends.items():
            if stable[key] < high:
                self._trouble(
                    "hanging-transaction",
                    f"{key}: the last stable offset is {stable[key]} and the high watermark {high}, "
                    f"{_STABLE_WITHIN_S:.0f} s after the last client stopped",
                )
        readers = Workers(self._options.folder / "workers.log", worker_in(nodes.clients.namespace))
        try:
            for workload, topics in self.recorded.topics.items():
                until = {key: stable[key] for key in keys_of(topics)}
                made = final_workers(
                    workload, nodes.bootstrap, nodes.grpc, topics, self._histories, until, _FINAL_READS_S
                )
                for spec in made:
                    process = f"{workload}-{spec.process}"
                    history = str(self._histories / f"{process}.jsonl")
                    self.recorded.readers.append(FinalReader(process, spec.api, sorted(until)))
                    readers.start([dataclasses.replace(spec, process=process, history=history, ca=nodes.ca)])
            readers.await_end(_FINAL_READS_S + 30.0)
        except WorkerFailed as failure:
            self._trouble("no-final-reads", f"{failure}")
        finally:
            readers.close()

    def _drain(self, nodes: ServerCluster) -> None:
        for topics, worker, limit_s in (
            (self._shared, share_worker, _LATE_END_S),
            (self._queues, amqp_worker, _FINAL_READS_S),
            (self._sqs, sqs_worker, self._sqs_end_s()),
        ):
            try:
                if topics:
                    self._run_alone(nodes, worker, "final", limit_s)
            except WorkerFailed as failure:
                self._trouble("no-final-reads", f"{failure}")

    def _sqs_end_s(self) -> float:
        has_clock_faults = any(step.name in GROUPS["clock"] for step in self._steps)
        return _LATE_END_S if has_clock_faults else _SQS_END_S

    def _record_in_sync(self, nodes: ServerCluster) -> None:
        """Record each key's ISR after the last write. Those nodes must hold all its records."""
        keys = self.recorded.keys
        views = nodes.view(sorted({split_key(key)[0] for key in keys})).values() if keys else ()
        seen = {key: requests.newest(view[key] for view in views if key in view) for key in keys}
        self.recorded.in_sync = {
            key: sorted(one.isr) for key, one in seen.items() if one is not None and one.isr
        }
        if unseen := sorted(set(keys) - set(self.recorded.in_sync)):
            self._trouble(GAVE_UP, f"no node knows the ISR of {', '.join(unseen)}")

    def _read_replicas(self, nodes: Mapping[int, ServerNode]) -> None:
        """Read the logs of all processes of the stopped nodes. An unreadable node becomes a trouble of the run."""
        read: dict[int, Mapping[str, Replica]] = {}
        tiered = self.recorded.tiered
        local = [key for key in self.recorded.keys if key not in tiered]
        for number, node in nodes.items():
            if not node.image.mounted:
                self._trouble(
                    GAVE_UP, f"the replicas of node {number} cannot be read: its disk is not mounted"
                )
                continue
            try:
                for process in self._options.roles.ids_on(number):
                    data = data_of(process, node.data)
                    read[process] = read_node(data, local) | read_node(
                        data, tiered, store=self._store.objects
                    )
            except OSError as error:
                self._trouble(GAVE_UP, f"the replicas of node {number} cannot be read: {error}")
        self.recorded.replicas = read

    def _report_ends(self, nodes: ServerCluster) -> None:
        """Report nodes that exited by themselves or ignored SIGTERM, unless a disk fault hit them."""
        for node in nodes.nodes.values():
            if node.id in self._damaged:
                continue
            for end in node.ended_by_itself:
                self._trouble(
                    "server-ended",
                    f"node {node.id} exited by itself with status {end.status} after start {end.start}: {end.words}",
                )
            for start in node.deaf:
                self._trouble("server-ended", f"node {node.id} did not exit on SIGTERM after start {start}")
