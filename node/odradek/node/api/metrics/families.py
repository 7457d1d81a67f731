"""Writes the metrics of a node. Those of its replicas, groups, queues and schemas have modules of their own.

A scrape reads the counters of the node's components, and the sums of `host`. A metric has the JMX exporter's name
where a dashboard may look for it, and the prefix `odradek_` where Kafka has no such metric.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from prometheus_client import PLATFORM_COLLECTOR, PROCESS_COLLECTOR, Metric

from odradek.common import text_files
from odradek.common.durations import SUM
from odradek.common.native import COMPILED
from odradek.common.version import VERSION
from odradek.node.api.metrics.aws import write_aws
from odradek.node.api.metrics.groups import write_groups
from odradek.node.api.metrics.host import HostSums
from odradek.node.api.metrics.partitions import write_controller
from odradek.node.api.metrics.schemas import write_schemas
from odradek.node.api.metrics.sources import Sources
from odradek.node.api.metrics.text import Family, Page, labels
from odradek.node.runtime import long_turns
from odradek.node.transactions.shard import TransactionShard
from odradek.node.transactions.states import TxnState
from odradek.proto.kafka.api import ApiKey
from odradek.raft.core.types import Role
from odradek.storage.disk.port import DiskError

_TOPICS: Final = "kafka_server_brokertopicmetrics_"
_STATES: Final = {
    Role.FOLLOWER: "follower",
    Role.PRE_CANDIDATE: "prospective",
    Role.CANDIDATE: "candidate",
    Role.LEADER: "leader",
}
_AMQP_MESSAGES: Final = {
    "published": "Messages that AMQP clients have published",
    "unroutable": "Published messages that reached no queue",
    "failed": "Published messages that could not be stored",
    "delivered": "Messages sent to AMQP clients, including redeliveries",
}


def write_node(page: Page, sources: Sources, host: HostSums) -> Iterator[None]:
    """Write the metrics of the node, yielding to the event loop between groups of them."""
    for write in (
        _process,
        _load,
        _requests,
        _replication,
        _links,
        _memory,
        _log_dirs,
        _compaction,
        _raft,
        _metadata_quorum,
    ):
        write(page, sources)
        yield
    for write_with_sums in _listeners, _amqp, _security:
        write_with_sums(page, sources, host)
        yield
    _length_limits(page, host)
    _silent_processes(page, host)
    _store_reads(page, sources, host)
    yield from _traffic(page, host)
    yield from write_aws(page, sources.node, host)
    yield from write_controller(page, sources.node)
    yield from write_groups(page, sources.node)
    yield from write_schemas(page, sources.node)
    yield from _transactions(page, sources)
    yield from _clients(page, sources)


def _process(page: Page, sources: Sources) -> None:
    info = page.family(
        Metric(
            "odradek_node",
            "Always 1. The labels give the node's ID, its version, and whether it runs compiled code (`core` is `c`)"
            " or plain Python (`python`)",
            "info",
        )
    )
    info.add(1, labels(node_id=sources.node.node_id, version=VERSION, core="c" if COMPILED else "python"))
    page.gauge("odradek_node_ready", "1 if the node serves clients").add(int(not sources.why_not_ready()))
    lag = page.histogram(
        "odradek_event_loop_lag_seconds",
        "How late the event loop runs its timers. High values mean that the node is overloaded",
    )
    lag.add_durations(sources.loop_lag.durations)
    turns = page.counter(
        "odradek_event_loop_long_turns",
        "Times that the event loop was blocked for more than 100 ms. The label names the request type or"
        " function that blocked it",
    )
    for cause, count in {"unknown": 0, **long_turns.COUNTS}.items():
        turns.add(count, labels(cause=cause))
    pauses = page.histogram(
        "odradek_gc_pause_seconds",
        "Duration of each run of Python's garbage collector, by the generation (age group) of the objects that"
        " it examined",
    )
    for generation, durations in enumerate(sources.gc_pauses.durations):
        pauses.add_durations(durations, labels(generation=generation))
    for metric in (*PROCESS_COLLECTOR.collect(), *PLATFORM_COLLECTOR.collect()):
        page.family(metric)


def _load(page: Page, sources: Sources) -> None:
    """Write how busy the process is. One event loop does the work of both of Kafka's thread pools."""
    idle = round(sources.loop_lag.idle_share(), 4)
    for name in (
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    ):
        page.gauge(name, "Fraction of the last 15 s in which the event loop used no CPU, from 0 to 1").add(
            idle
        )
    with suppress(OSError):  # only Linux has this file
        counts = dict(line.split(": ") for line in text_files.read("/proc/self/io").splitlines())
        for what, verb in ("read", "read from"), ("write", "written to"):
            page.gauge(
                f"kafka_server_kafkaserver_linux_disk_{what}_bytes",
                f"Bytes that the process has {verb} disks",
            ).add(int(counts[f"{what}_bytes"]))


def _requests(page: Page, sources: Sources) -> None:
    counts = page.counter(
        "kafka_network_requestmetrics_requests", "Kafka requests completed, by request type"
    )
    times = page.histogram(
        "kafka_network_requestmetrics_totaltimems",
        "Milliseconds from the arrival of a request to its response, including time spent waiting",
    )
    for key, durations in sorted(sources.node.router.durations.items()):
        name = "".join(part.capitalize() for part in ApiKey(key).name.split("_"))
        answered = sum(durations[:SUM])
        counts.add(answered, labels(request=name))
        if answered:
            times.add_durations(durations, labels(request=name), ns_per_unit=10**6)


def _traffic(page: Page, host: HostSums) -> Iterator[None]:
    """Write bytes, records and requests by topic. As in Kafka, the series without a label is the total of the node."""
    received = page.counter(_TOPICS + "bytesin", "Bytes of record batches that clients produced to this node")
    sent = page.counter(_TOPICS + "bytesout", "Bytes of record batches that this node sent to consumers")
    records = page.counter(_TOPICS + "messagesin", "Records that clients produced to this node")
    text = "{} requests completed. The series for a topic counts a request once for each partition that it covers"
    produces = page.counter(_TOPICS + "totalproducerequests", text.format("Produce (write)"))
    fetches = page.counter(_TOPICS + "totalfetchrequests", text.format("Fetch (read)"))
    failed_produces = page.counter(
        _TOPICS + "failedproducerequests", "Record batches that this node rejected"
    )
    failed_fetches = page.counter(_TOPICS + "failedfetchrequests", "Reads of a partition that failed")
    invalid_ids = page.counter(
        "odradek_schema_validation_refused_records",
        "Records rejected for a missing or wrong schema id, in total and by `topic` if it has any",
    )
    for topic, counters in (yield from host.traffic()).items():
        series = labels(topic=topic) if topic else ""
        received.add(counters.bytes_in, series)
        sent.add(counters.bytes_out, series)
        records.add(counters.messages_in, series)
        produces.add(counters.produces, series)
        fetches.add(counters.fetches, series)
        failed_produces.add(counters.failed_produces, series)
        failed_fetches.add(counters.failed_fetches, series)
        if counters.invalid_schema_ids or not topic:
            invalid_ids.add(counters.invalid_schema_ids, series)
        yield


def _replication(page: Page, sources: Sources) -> None:
    replicas, prefix = sources.node.replicas, "kafka_server_replicamanager_isr"
    fetched = page.counter(
        _TOPICS + "replicationbytesin",
        "Bytes of records that this node, as a follower, has copied from leaders",
    )
    sent = page.counter(_TOPICS + "replicationbytesout", "Bytes of record batches sent to followers")
    joined = page.counter(
        prefix + "expands", "Times that a replica got back in sync, in partitions that this node leads"
    )
    left = page.counter(
        prefix + "shrinks", "Times that a replica fell out of sync, in partitions that this node leads"
    )
    total = replicas.traffic.total()
    fetched.add(total.replication_bytes_in)
    sent.add(total.replication_bytes_out)
    joined.add(replicas.isr_expands)
    left.add(replicas.isr_shrinks)


def _listeners(page: Page, sources: Sources, host: HostSums) -> None:
    connections = page.gauge("odradek_listener_connections", "Open connections")
    accepted = page.counter("odradek_listener_accepted_connections", "Accepted connections")
    refused = page.counter(
        "odradek_listener_refused_connections",
        "Connections that the node rejected because a limit on connections was reached",
    )
    received = page.counter("odradek_listener_received_bytes", "Bytes read from clients")
    sent = page.counter("odradek_listener_sent_bytes", "Bytes written to clients")
    # The type is "unknown", because linters reserve the suffix _count for histograms.
    same_connections = page.family(
        Metric("kafka_server_socket_server_metrics_connection_count", "Open connections", "unknown")
    )
    for listener in sources.listeners:
        series = labels(listener=listener.name)
        connections.add(listener.connection_count, series)
        same_connections.add(listener.connection_count, series)
        accepted.add(listener.accepted, series)
        refused.add(listener.refused, series)
        received.add(listener.bytes_in, series)
        sent.add(listener.bytes_out, series)
    host.fill(connections, "aws_connections", "listener")
    host.fill(same_connections, "aws_connections", "listener")
    host.fill(accepted, "aws_accepted", "listener")
    host.fill(refused, "aws_refused", "listener")
    host.fill(received, "aws_bytes_in", "listener")
    host.fill(sent, "aws_bytes_out", "listener")


def _amqp(page: Page, sources: Sources, host: HostSums) -> None:
    node, prefix = sources.node, "odradek_amqp_"
    for name in "connections", "channels", "consumers":
        host.fill(page.gauge(prefix + name, f"Current number of AMQP {name} on this node"), f"amqp_{name}")
    for name, text in _AMQP_MESSAGES.items():
        host.fill(page.counter(f"{prefix}{name}_messages", text), f"amqp_{name}")
    if node.controller.is_active:  # so that sums are right; `aws` counts the queues
        for name in "exchanges", "bindings":
            page.gauge(prefix + name, f"Number of AMQP {name} in the cluster").add(
                len(getattr(node.image, f"amqp_{name}"))
            )


def _length_limits(page: Page, host: HostSums) -> None:
    refused = "Messages that full queues led by this node have refused"
    host.fill(page.counter("odradek_queues_refused_messages", refused), "queues_refused")
    dropped = "Messages that queues led by this node have given up to stay within their length limits"
    host.fill(page.counter("odradek_queues_dropped_messages", dropped), "queues_dropped")


def _store_reads(page: Page, sources: Sources, host: HostSums) -> None:
    if sources.node.tiers is not None:
        text = "Reads from the store of tiered storage that have failed, timed out, or returned corrupt data"
        host.fill(page.counter("odradek_tier_failed_reads", text), "tier_failed_reads")


def _silent_processes(page: Page, host: HostSums) -> None:
    silent = page.gauge(
        "odradek_node_silent_processes",
        "Processes of this host that are fenced or did not answer in time, and whose latest numbers this scrape lacks",
    )
    host.fill(silent, "silent_processes")


def _security(page: Page, sources: Sources, host: HostSums) -> None:
    logins = page.counter(
        "odradek_logins", "Successful authentications. Each gRPC or HTTP call counts as one"
    )
    failures = page.counter("odradek_failed_logins", "Failed authentication attempts")
    host.fill(logins, "logins", "listener", "mechanism")
    host.fill(failures, "failed_logins", "listener", "mechanism")
    handshakes = page.counter(
        "odradek_tls_failed_handshakes", "Failed TLS handshakes, except on the gRPC listener"
    )
    expiry = page.gauge(
        "odradek_tls_certificate_expiry_timestamp_seconds",
        "Unix time at which a listener's certificate expires",
    )
    host.fill(handshakes, "failed_handshakes", "listener")
    for listener, tls in list(sources.node.certificates.loaded.items()):
        if tls.expires_ms:
            expiry.add(tls.expires_ms // 1000, labels(listener=listener))
    denials = page.counter(
        "odradek_denials",
        "Operations that the ACLs denied, by the kind of resource, such as a topic or a group",
    )
    host.fill(denials, "denials", "resource_type")
    throttled = page.counter(
        "odradek_throttle_seconds",
        "Total time by which the node has delayed clients for exceeding a quota (rate limit). The label names"
        " the quota",
    )
    host.fill(throttled, "throttled_ms", "quota", per_unit=1000)


def _memory(page: Page, sources: Sources) -> None:
    memory, prefix = sources.node.memory, "odradek_request_memory_"
    page.gauge(prefix + "limit_bytes", "Memory limit for requests and responses in progress").add(
        memory.limit_bytes
    )
    page.gauge(prefix + "used_bytes", "Memory used by requests and responses in progress").add(
        memory.used_bytes
    )
    page.gauge(prefix + "waiters", "Requests and responses that wait for memory").add(memory.waiters)
    stalls = page.counter(
        prefix + "stalls",
        "Connections that the node closed to free memory, because the client stalled in a request or response",
    )
    stalls.add(memory.stalls)


def _links(page: Page, sources: Sources) -> None:
    node = sources.node
    in_service = page.gauge(
        "odradek_node_in_service",
        "0 while this node sends its clients away, because it is set aside or has no contact with the active"
        " controller, and otherwise 1. A broker reports it once it has registered",
    )
    set_aside = page.gauge(
        "odradek_node_set_aside",
        "1 while the active controller keeps this node out of service for a cut link",
    )
    unreachable = page.gauge(
        "odradek_peer_unreachable",
        "1 while this node cannot reach the node in the label `peer`, which may also be down. The label `address`"
        " then says what it has tried",
    )
    own = labels(node_id=node.node_id)
    if not node.config.is_broker or node.broker_epoch() >= 0:
        in_service.add(int(not node.service_state.why_out), own)
    set_aside.add(int(node.service_state.is_set_aside), own)
    failing = node.unreachable_peers.find()
    for peer in sorted({*node.image.brokers, *node.image.controllers, *failing}):
        address = failing[peer].address if peer in failing else ""
        unreachable.add(int(peer in failing), labels(node_id=node.node_id, peer=peer, address=address))


def _log_dirs(page: Page, sources: Sources) -> None:
    online = page.gauge(
        "odradek_log_directory_online", "1 while a log directory is online, 0 after it failed"
    )
    writable = page.gauge(
        "odradek_log_directory_writable",
        "1 while a log directory accepts writes, 0 while it is full, hangs or has failed",
    )
    size = page.gauge("odradek_log_directory_size_bytes", "Size of the file system of a log directory")
    free = page.gauge("odradek_log_directory_free_bytes", "Free disk space of a log directory")
    files = page.counter("odradek_fsync_files", "Files and directories flushed to disk with fsync")
    times = page.histogram("odradek_fsync_seconds", "Time to flush a log directory's writes to disk")
    slow = page.gauge(
        "odradek_log_directory_slow_sync_seconds",
        "Usual time of a sync while the node counts a log directory as slow, and otherwise 0",
    )
    slow_ms = sources.node.slow_disks.slow_ms()
    log_dirs = sources.node.log_dirs.dirs
    for log_dir in log_dirs:
        series = labels(directory=log_dir.path)
        online.add(int(log_dir.error is None), series)
        reason = log_dir.error or log_dir.unwritable_reason(sources.node.monotonic_ms())
        writable.add(int(reason is None), series)
        slow.add(slow_ms.get(log_dir.path, 0) / 1000, series)
        with suppress(DiskError):
            if log_dir.responds:
                size_bytes, free_bytes = log_dir.disk.space(log_dir.path)
                size.add(size_bytes, series)
                free.add(free_bytes, series)
        files.add(log_dir.flusher.synced_targets, series)
        times.add_durations(log_dir.flusher.durations, series)
    failed = [log_dir for log_dir in log_dirs if log_dir.error is not None]
    page.gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that failed").add(
        len(failed)
    )
    page.gauge(
        "kafka_server_replicamanager_offlinereplicacount",
        "Replicas on this node in log directories that failed",
    ).add(sum(log_dir.log_count for log_dir in failed))


def _compaction(page: Page, sources: Sources) -> None:
    cleaner, prefix = sources.cleaner, "odradek_compaction_"
    page.counter(prefix + "runs", "Number of times that this node has compacted a partition").add(
        cleaner.compactions
    )
    page.counter(prefix + "failures", "Compactions that failed because of a full disk or a damaged file").add(
        cleaner.failures
    )
    page.counter(prefix + "read_bytes", "Bytes that compaction has read").add(cleaner.read_bytes)
    page.counter(prefix + "written_bytes", "Bytes that compaction has written").add(cleaner.written_bytes)
    dirty = page.gauge(
        prefix + "max_dirty_ratio",
        "Fraction of a partition's bytes not yet compacted, for the partition where that fraction is highest",
    )
    dirty.add(cleaner.max_dirty_ratio)


def _raft(page: Page, sources: Sources) -> None:
    if not sources.node.config.is_controller:
        return
    prefix = "odradek_raft_"
    leads = page.gauge(prefix + "is_leader", "1 if this node leads the Raft group")
    leader = page.gauge(prefix + "leader", "Node id of the leader of the Raft group, -1 if it is not known")
    term = page.gauge(prefix + "term", "Current term of the Raft group")
    last = page.gauge(prefix + "last_index", "Index of the last entry in the Raft log of this node")
    commit = page.gauge(
        prefix + "commit_index", "Index of the last entry that this node knows to be committed"
    )
    applied = page.gauge(
        prefix + "applied_index",
        "Index of the last entry that this node has applied to its copy of the state",
    )
    match = page.gauge(
        prefix + "match_index",
        "Index of the last entry that the controller in the label `node` has copied to its disk. Only the leader"
        " reports this metric",
    )
    for group in sources.node.quorum.groups:
        status = group.status()
        series = labels(group=group.group_id)
        leads.add(int(group.is_leader), series)
        leader.add(-1 if status.leader_id is None else status.leader_id, series)
        term.add(status.term, series)
        last.add(status.last_index, series)
        commit.add(status.commit_index, series)
        applied.add(status.applied_index, series)
        for member in status.members:
            match.add(member.match_index, labels(group=group.group_id, node=member.node_id))
    writable = page.gauge(
        prefix + "log_writable", "1 while the Raft log accepts writes, 0 while its disk is full or hangs"
    )
    if (wal := sources.node.wal_writer) is not None:
        writable.add(int(wal.is_writable), labels(directory=wal.path))
    times = page.histogram(
        prefix + "fsync_seconds",
        "Duration of each fsync of Raft's files. The label says whether the file is the log or a snapshot (a"
        " complete copy of the state)",
    )
    for name, durations in sources.node.quorum.sync_durations.items():
        times.add_durations(durations, labels(file=name))


def _metadata_quorum(page: Page, sources: Sources) -> None:
    """Write the state of Raft group 0 by Kafka's names. As in DescribeQuorum, an offset is an index plus 1."""
    node, prefix = sources.node, "kafka_server_raftmetrics_"
    state, values = "observer", {}
    if node.config.is_controller and node.quorum.groups:
        status = node.quorum.metadata.status()
        state = _STATES[status.role] if node.node_id in status.configuration.voters else state
        values = {
            "current_epoch": ("Current term of the metadata Raft group", status.term),
            "high_watermark": ("Index of the last committed metadata entry, plus 1", status.commit_index + 1),
            "log_end_offset": (
                "Index of the last metadata entry on this node, plus 1",
                status.last_index + 1,
            ),
        }
        up = page.gauge("odradek_voter_up", "1 if a voting controller responds to the active controller")
        for member in status.members:
            if member.is_voter:
                up.add(int(member.answers), labels(node_id=member.node_id))
    leader_id = node.controller.active_controller_id
    values["current_leader"] = (
        "Node id of the active controller, or -1 if it is not known",
        -1 if leader_id is None else leader_id,
    )
    for name, (documentation, value) in values.items():
        page.gauge(prefix + name, documentation).add(value)
    page.gauge(
        prefix + "current_state", "Always 1. The label gives this node's role in the metadata Raft group"
    ).add(1, labels(current_state=state))


def _transactions(page: Page, sources: Sources) -> Iterator[None]:
    now_ms = sources.node.wall_ms()
    overdue_ms = 0
    for shard in sources.node.coordinators.state_machines():
        transactions = shard.machine(TransactionShard)
        for name in list(transactions.stored) if shard.is_leading else ():
            one = transactions.describe(name)
            if one.state is TxnState.ONGOING or one.is_prepared:
                overdue_ms = max(overdue_ms, now_ms - one.start_ms - one.timeout_ms)
            yield
    page.gauge(
        "odradek_transaction_overdue_seconds",
        "The longest time by which an unfinished transaction that this node coordinates has exceeded its timeout",
    ).add(overdue_ms / 1000)


def _clients(page: Page, sources: Sources) -> Iterator[None]:
    """Write the metrics that clients pushed (KIP-714), without duplicates: one makes a scraper reject the page."""
    families: dict[str, tuple[str, bool, Family]] = {}
    for samples in sources.node.client_metrics.current(sources.node.monotonic_ms()):
        seen = set()
        for name, is_counter, values, value in samples:
            name = f"kafka_client_{name}"
            stem = re.sub(r"(_total|_created)+$", "", name)
            if stem not in families:
                make = page.counter if is_counter else page.gauge
                families[stem] = name, is_counter, make(stem if is_counter else name, "Pushed by clients")
            series = labels(**dict(sorted(values.items())))
            if families[stem][:2] == (name, is_counter) and (name, series) not in seen:
                seen.add((name, series))
                families[stem][2].add(value, series)
            yield
