"""Limits so low that the few partitions of a simulation take the paths of very large requests: pauses, pieces, regions
and waits for memory."""

from importlib import import_module

from tests.sim.cluster import everywhere

LIMITS = {
    "node.requests.envelope": {"_PLAIN_BYTES_MAX": 50},
    "node.dataplane.fetch": {"STEPS_AT_ONCE": 1},
    "node.dataplane.produce": {"SMALL_BYTES": 100},
    "node.transactions.markers": {"_PARTITIONS_PER_REQUEST_MAX": 1, "_REQUESTS_PER_NODE_MAX": 2},
    "node.metadata.delta": {"_TOPICS_PER_STEP": 1},
    "node.metadata.image": {"PARTITIONS_PER_STEP": 1},
    "node.metadata.records": {"_LONG_RECORD_BYTES": 30},
    "node.metadata.partition_changes": {"_TOPICS_PER_RECORD": 1},
    "node.metadata.persistent_map": {"_KEYS_PER_STEP": 1},
    "node.groups.jobs": {"STEPS_AT_ONCE": 1},
    "node.groups.pending": {"_STEP_ITEMS": 1},
    "node.groups.stored": {"STEP_ITEMS": 1, "_UNPAUSED_OFFSETS_MAX": 2},
    "node.coordinator.records": {"_STEP_BYTES": 30},
    "node.coordinator.runtime": {
        "_ANSWERS_AT_ONCE": 1,
        "_ENTRY_RESULTS_MAX": 3,
        "_ENTRY_BYTES": 300,
        "_APPLIED_AT_ONCE_BYTES": 30,
    },
    "node.transactions.states": {"EPOCH_MAX": 5},
    "node.api.kafka.handlers.fetch": {
        "_DECODED_AT_ONCE_BYTES_MAX": 100,
        "_READ_AT_ONCE_BYTES_MAX": 100,
        "_PARTITIONS_PER_STEP": 1,
    },
    "node.api.kafka.handlers.markers": {"_MARKERS_PER_STEP": 1},
    "node.api.kafka.handlers.produce": {"_BULK_FROM": 1, "_UNPAUSED_PARTITIONS": 0, "_GROUP_SIZE": 2},
    "node.net.connection": {"_FRAMES_PER_STEP": 1, "_REST_FROM_BYTES": 500},
    "node.net.limits": {"allowed_bytes": lambda: 160_000},
    "node.net.outbox": {"DIRECT_BYTES_MAX": 100, "PIECE_BYTES": 30_000, "_LARGE_PIECE_BYTES": 30_000},
    "node.replication.follower.catch_up": {"PIECE_BATCHES_MAX": 2},
    "node.replication.follower.session_handler": {"ADDED_MAX": 1},
    "node.replication.follower.fetcher_kinds": {"NEW_LOGS_MAX": 1, "LAGGING_BYTES_MIN": 500},
    "node.replication.follower.follower": {"_BULK_FROM": 1, "_UNPAUSED_PARTITIONS": 0},
    "node.replication.isr_publisher": {"PROPOSALS_MAX": 1},
    "node.partition.replicas": {"_UNPAUSED_WAKE_STEPS": 0},
    "node.partition.waiters": {"_PARTITIONS_PER_STEP": 1},
    "node.queues.leader.fetch": {"_FEW_PARTITIONS": 1},
    "node.queues.leader.shard_writer": {"_UNPAUSED_STEPS": 0},
    "node.runtime.memory_limit": {"SMALL_BYTES": 1000},
    "storage.directory.backlog": {"SYNCS_PER_ROUND": 2},
    "storage.validation.batch_validator": {"LARGE_BYTES": 150},
    "storage.log.local_log": {"_PIECE_BYTES": 30_000},
    "storage.segment.segment": {"_CHUNK_BYTES": 61},
    "storage.partition.truncation": {"_SEGMENTS_PER_CUT": 1},
    "storage.partition.partition_log": {"QUICK_BYTES": 100},
}
PAUSING_AT_ONCE = (
    "node.partition.acknowledgements",
    "node.partition.replicas",
    "node.queues.leader.fetch",
    "node.queues.leader.service",
    "node.queues.receiving.pending_receive",
    "node.queues.receiving.leader",
)


def shrink(patch):
    for module, limits in LIMITS.items():
        for name, value in limits.items():
            everywhere(patch, name, getattr(import_module(f"odradek.{module}"), name), value)
    for module in PAUSING_AT_ONCE:
        patch.setattr(import_module(f"odradek.{module}"), "UNPAUSED_STEPS", 0)
