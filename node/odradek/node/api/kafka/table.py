"""The table of the Kafka APIs that a node serves. The router, ApiVersions and the manual's list of APIs all read it.

Columns: key, first and last version, handler, owner, resource and operation for the access check, and how to find the
key of the owner. `requests/api` explains them. A node's own requests use the last version that names topics by name
and that earlier releases serve.
"""

from typing import Final

from odradek.node.api.kafka.handlers import (
    acls,
    backup,
    brokers,
    cluster,
    configs,
    consumer_groups,
    envelope,
    feed,
    fetch,
    groups,
    log_dirs,
    markers,
    metadata,
    offset_report,
    offsets,
    partitions,
    produce,
    quotas,
    reassignment,
    share_fetch,
    share_groups,
    share_offsets,
    streams_groups,
    telemetry,
    tokens,
    topics,
    transactions,
    users,
    voters,
)
from odradek.node.api.kafka.handlers.certificates import check_stores
from odradek.node.api.kafka.handlers.loggers import is_about_loggers
from odradek.node.requests import owner_keys as by
from odradek.node.requests.api import Api, Owner, Resource
from odradek.node.requests.api import Operation as Op
from odradek.proto.kafka.api import ApiKey as Key

ANY, CONTROLLER, COORDINATOR, LEADER, BROKER = Owner
TOPIC, GROUP, CLUSTER, TXN_ID, TOKEN, USER, NAMED = Resource

# fmt: off
TABLE: Final = (
    # Records
    Api(Key.PRODUCE, 3, 13, produce.produce, LEADER, TOPIC, Op.WRITE,
        by.produced_partition, once=True, own_version=12, fast_path=produce.fast_path),
    Api(Key.FETCH, 4, 18, fetch.fetch, LEADER, TOPIC, Op.READ,
        by.fetched_partition, own_version=12, fast_path=fetch.fast_path),
    Api(Key.LIST_OFFSETS, 1, 11, partitions.list_offsets, LEADER, TOPIC, Op.DESCRIBE, by.named_partition),
    Api(Key.OFFSET_FOR_LEADER_EPOCH, 2, 4, partitions.offset_for_leader_epoch, LEADER, TOPIC, Op.DESCRIBE,
        by.fetched_partition),
    Api(Key.DELETE_RECORDS, 0, 2, partitions.delete_records, LEADER, TOPIC, Op.DELETE, by.named_partition),
    Api(Key.DESCRIBE_PRODUCERS, 0, 0, partitions.describe_producers, LEADER, TOPIC, Op.READ, by.indexed_partition),
    Api(Key.SHARE_FETCH, 1, 2, share_fetch.share_request, BROKER, GROUP, Op.READ, once=True,
        fast_path=share_fetch.fast_path),
    Api(Key.SHARE_ACKNOWLEDGE, 1, 2, share_fetch.share_request, BROKER, GROUP, Op.READ, once=True,
        fast_path=share_fetch.fast_path),
    # Transactions
    Api(Key.INIT_PRODUCER_ID, 0, 6, transactions.init_producer_id, COORDINATOR, TXN_ID, Op.WRITE,
        by.transactional_id, own_version=5),
    Api(Key.ADD_PARTITIONS_TO_TXN, 0, 5, transactions.add_partitions_to_txn, COORDINATOR, TXN_ID, Op.WRITE,
        by.added_transaction),
    Api(Key.ADD_OFFSETS_TO_TXN, 0, 4, transactions.add_offsets_to_txn, COORDINATOR, TXN_ID, Op.WRITE,
        by.transactional_id),
    Api(Key.TXN_OFFSET_COMMIT, 0, 6, offsets.txn_offset_commit, COORDINATOR, GROUP, Op.READ,
        by.group_id, own_version=5),
    Api(Key.END_TXN, 0, 5, transactions.end_txn, COORDINATOR, TXN_ID, Op.WRITE, by.transactional_id),
    Api(Key.WRITE_TXN_MARKERS, 1, 2, markers.write_txn_markers, LEADER, CLUSTER, Op.ALTER, by.marked_partition),
    Api(Key.DESCRIBE_TRANSACTIONS, 0, 0, transactions.describe_transactions, COORDINATOR, TXN_ID, Op.DESCRIBE,
        by.described_transaction),
    Api(Key.LIST_TRANSACTIONS, 0, 2, transactions.list_transactions, BROKER, TXN_ID, Op.DESCRIBE),
    # Groups
    Api(Key.FIND_COORDINATOR, 0, 6, groups.find_coordinator, ANY, NAMED, Op.DESCRIBE),
    Api(Key.JOIN_GROUP, 0, 9, groups.join_group, COORDINATOR, GROUP, Op.READ, by.group_id),
    Api(Key.SYNC_GROUP, 0, 5, groups.sync_group, COORDINATOR, GROUP, Op.READ, by.group_id),
    Api(Key.HEARTBEAT, 0, 4, groups.heartbeat, COORDINATOR, GROUP, Op.READ, by.group_id,
        fast_path=groups.heartbeat_fast_path),
    Api(Key.LEAVE_GROUP, 0, 5, groups.leave_group, COORDINATOR, GROUP, Op.READ, by.group_id, once=True),
    Api(Key.DESCRIBE_GROUPS, 0, 6, groups.describe_groups, COORDINATOR, GROUP, Op.DESCRIBE, by.described_group),
    Api(Key.LIST_GROUPS, 0, 5, groups.list_groups, BROKER, GROUP, Op.DESCRIBE),
    Api(Key.DELETE_GROUPS, 0, 3, groups.delete_groups, COORDINATOR, GROUP, Op.DELETE, by.deleted_group, once=True,
        own_version=2),
    # After a lost response, a member must send all its fields to get its assignment again. So a proxy never retries.
    Api(Key.CONSUMER_GROUP_HEARTBEAT, 0, 1, consumer_groups.heartbeat, COORDINATOR, GROUP, Op.READ, by.group_id,
        once=True, fast_path=consumer_groups.fast_path, comes_in_bursts=True),
    Api(Key.CONSUMER_GROUP_DESCRIBE, 0, 1, consumer_groups.describe, COORDINATOR, GROUP, Op.DESCRIBE,
        by.first_group_id),
    Api(Key.STREAMS_GROUP_HEARTBEAT, 0, 1, streams_groups.heartbeat, COORDINATOR, GROUP, Op.READ, by.group_id,
        once=True, comes_in_bursts=True),
    Api(Key.STREAMS_GROUP_DESCRIBE, 0, 1, streams_groups.describe, COORDINATOR, GROUP, Op.DESCRIBE, by.first_group_id),
    Api(Key.SHARE_GROUP_HEARTBEAT, 1, 1, share_groups.heartbeat, COORDINATOR, GROUP, Op.READ, by.group_id,
        once=True, comes_in_bursts=True),
    Api(Key.SHARE_GROUP_DESCRIBE, 1, 1, share_groups.describe, COORDINATOR, GROUP, Op.DESCRIBE, by.first_group_id),
    Api(Key.DESCRIBE_SHARE_GROUP_OFFSETS, 0, 1, share_offsets.describe, COORDINATOR, GROUP, Op.DESCRIBE,
        by.first_group),
    Api(Key.ALTER_SHARE_GROUP_OFFSETS, 0, 0, share_offsets.alter, COORDINATOR, GROUP, Op.READ, by.group_id),
    Api(Key.DELETE_SHARE_GROUP_OFFSETS, 0, 0, share_offsets.delete, COORDINATOR, GROUP, Op.DELETE, by.group_id,
        once=True),
    Api(Key.OFFSET_COMMIT, 2, 10, offsets.offset_commit, COORDINATOR, GROUP, Op.READ, by.group_id, own_version=9),
    Api(Key.OFFSET_FETCH, 1, 10, offsets.offset_fetch, COORDINATOR, GROUP, Op.DESCRIBE,
        by.fetched_group, own_version=9),
    Api(Key.OFFSET_DELETE, 0, 0, offsets.offset_delete, COORDINATOR, GROUP, Op.DELETE, by.group_id),
    # Topics and configs
    Api(Key.METADATA, 0, 13, metadata.metadata, ANY, TOPIC, Op.DESCRIBE),
    Api(Key.DESCRIBE_TOPIC_PARTITIONS, 0, 0, metadata.describe_topic_partitions, ANY, TOPIC, Op.DESCRIBE),
    Api(Key.CREATE_TOPICS, 2, 7, topics.create_topics, CONTROLLER, TOPIC, Op.CREATE, once=True),
    Api(Key.DELETE_TOPICS, 1, 6, topics.delete_topics, CONTROLLER, TOPIC, Op.DELETE, once=True),
    Api(Key.CREATE_PARTITIONS, 0, 3, topics.create_partitions, CONTROLLER, TOPIC, Op.ALTER, once=True),
    Api(Key.DESCRIBE_CONFIGS, 1, 4, configs.describe_configs, BROKER, NAMED, Op.DESCRIBE_CONFIGS),
    Api(Key.ALTER_CONFIGS, 0, 2, configs.alter_configs, CONTROLLER, NAMED, Op.ALTER_CONFIGS,
        precheck=check_stores),
    Api(Key.INCREMENTAL_ALTER_CONFIGS, 0, 1, configs.alter_configs, CONTROLLER, NAMED, Op.ALTER_CONFIGS,
        precheck=configs.before_controller, is_local=is_about_loggers),
    Api(Key.LIST_CONFIG_RESOURCES, 0, 1, configs.list_config_resources, ANY, CLUSTER, Op.DESCRIBE_CONFIGS),
    # The cluster
    Api(Key.API_VERSIONS, 0, 5, cluster.api_versions, BROKER, own_version=4),
    Api(Key.DESCRIBE_CLUSTER, 0, 2, cluster.describe_cluster, ANY),
    Api(Key.UPDATE_FEATURES, 0, 2, cluster.update_features, CONTROLLER, CLUSTER, Op.ALTER),
    Api(Key.UNREGISTER_BROKER, 0, 0, brokers.unregister_broker, CONTROLLER, CLUSTER, Op.ALTER, once=True),
    Api(Key.ELECT_LEADERS, 0, 2, reassignment.elect_leaders, CONTROLLER, CLUSTER, Op.ALTER),
    Api(Key.ALTER_PARTITION_REASSIGNMENTS, 0, 1, reassignment.alter, CONTROLLER, CLUSTER, Op.ALTER),
    Api(Key.LIST_PARTITION_REASSIGNMENTS, 0, 0, reassignment.list_ongoing, CONTROLLER, CLUSTER, Op.DESCRIBE),
    Api(Key.ALTER_REPLICA_LOG_DIRS, 1, 2, log_dirs.alter_replica_log_dirs, BROKER, CLUSTER, Op.ALTER),
    Api(Key.DESCRIBE_LOG_DIRS, 1, 5, log_dirs.describe_log_dirs, BROKER, CLUSTER, Op.DESCRIBE),
    Api(Key.DESCRIBE_QUORUM, 0, 2, voters.describe_quorum, CONTROLLER, CLUSTER, Op.DESCRIBE),
    Api(Key.ADD_RAFT_VOTER, 0, 1, voters.add_raft_voter, CONTROLLER, CLUSTER, Op.ALTER, once=True),
    Api(Key.REMOVE_RAFT_VOTER, 0, 0, voters.remove_raft_voter, CONTROLLER, CLUSTER, Op.ALTER, once=True),
    Api(Key.UNREGISTER_CONTROLLER, 0, 0, voters.unregister_controller, CONTROLLER, CLUSTER, Op.ALTER, once=True),
    Api(Key.RETIRE_NODE, 0, 0, cluster.retire_node, BROKER, CLUSTER, Op.ALTER),
    # Logins
    Api(Key.SASL_HANDSHAKE, 0, 1, users.reject_sasl, ANY),
    Api(Key.SASL_AUTHENTICATE, 0, 2, users.reject_sasl, ANY),
    Api(Key.DESCRIBE_USER_SCRAM_CREDENTIALS, 0, 0, users.describe, ANY, CLUSTER, Op.DESCRIBE),
    Api(Key.ALTER_USER_SCRAM_CREDENTIALS, 0, 0, users.alter, CONTROLLER, CLUSTER, Op.ALTER, once=True),
    Api(Key.CREATE_DELEGATION_TOKEN, 1, 3, tokens.create, CONTROLLER, USER, Op.CREATE_TOKENS, once=True),
    Api(Key.RENEW_DELEGATION_TOKEN, 1, 2, tokens.renew, CONTROLLER),
    Api(Key.EXPIRE_DELEGATION_TOKEN, 1, 2, tokens.expire, CONTROLLER, once=True),
    Api(Key.DESCRIBE_DELEGATION_TOKEN, 1, 3, tokens.describe, ANY, TOKEN, Op.DESCRIBE),
    # Permissions and quotas
    Api(Key.DESCRIBE_ACLS, 1, 3, acls.describe_acls, ANY, CLUSTER, Op.DESCRIBE),
    Api(Key.CREATE_ACLS, 1, 3, acls.create_acls, CONTROLLER, CLUSTER, Op.ALTER),
    Api(Key.DELETE_ACLS, 1, 3, acls.delete_acls, CONTROLLER, CLUSTER, Op.ALTER, once=True),
    Api(Key.DESCRIBE_CLIENT_QUOTAS, 0, 1, quotas.describe, ANY, CLUSTER, Op.DESCRIBE_CONFIGS),
    Api(Key.ALTER_CLIENT_QUOTAS, 0, 1, quotas.alter, CONTROLLER, CLUSTER, Op.ALTER_CONFIGS),
    # Metrics of clients
    Api(Key.GET_TELEMETRY_SUBSCRIPTIONS, 0, 0, telemetry.get_subscriptions, ANY),
    Api(Key.PUSH_TELEMETRY, 0, 0, telemetry.push, ANY),
    # Between nodes
    Api(Key.ENVELOPE, 0, 0, envelope.envelope, BROKER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.POLL_CONTROLLER, 0, 0, feed.poll_controller, BROKER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.ANSWER_CONTROLLER, 0, 0, feed.answer_controller, BROKER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.READ_INDEX, 0, 0, feed.read_index, BROKER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.BROKER_REGISTRATION, 0, 4, brokers.broker_registration, CONTROLLER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.BROKER_HEARTBEAT, 0, 2, brokers.broker_heartbeat, CONTROLLER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.ALTER_PARTITION, 2, 3, brokers.alter_partition, CONTROLLER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.ALLOCATE_PRODUCER_IDS, 0, 0, brokers.allocate_producer_ids, CONTROLLER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.ASSIGN_REPLICAS_TO_DIRS, 0, 0, brokers.assign_replicas_to_dirs, CONTROLLER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.UPDATE_RAFT_VOTER, 0, 0, voters.update_raft_voter, CONTROLLER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.FIND_QUORUM, 0, 0, voters.find_quorum, BROKER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.UPDATE_SHARE_STATE, 0, 0, share_fetch.update_state, COORDINATOR, CLUSTER, Op.CLUSTER_ACTION, by.group_id),
    Api(Key.MANAGE_SHARE_PARTITION, 0, 0, share_fetch.manage_partition, LEADER, CLUSTER, Op.CLUSTER_ACTION,
        by.managed_partition, once=True),
    Api(Key.REPORT_OFFSETS, 0, 0, offset_report.report_offsets, BROKER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.REPORT_TRAFFIC, 0, 0, cluster.report_traffic, BROKER, CLUSTER, Op.CLUSTER_ACTION),
    Api(Key.EXPORT_SHARD, 0, 0, backup.export_shard, COORDINATOR, CLUSTER, Op.CLUSTER_ACTION, by.shard),
    Api(Key.RESTORE_SHARE_GROUP, 0, 0, share_offsets.restore, COORDINATOR, CLUSTER, Op.CLUSTER_ACTION, by.group_id),
    Api(Key.RESTORE_METADATA, 0, 0, backup.restore_metadata, CONTROLLER, CLUSTER, Op.CLUSTER_ACTION),
)
# fmt: on
