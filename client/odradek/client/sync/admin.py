"""The admin client for code without asyncio."""

from __future__ import annotations

from odradek.client import admin
from odradek.client.connection.cluster import DEFAULT_CLIENT_ID, DEFAULT_TIMEOUT_MS
from odradek.client.security import Security
from odradek.client.sync.background import BlockingClient, blocking


class Admin(BlockingClient[admin.Admin]):
    """The blocking form of `odradek.client.Admin`. Its methods return lists in place of async iterators."""

    def __init__(
        self,
        bootstrap: str | None = None,
        *,
        client_id: str = DEFAULT_CLIENT_ID,
        timeout_ms: int = DEFAULT_TIMEOUT_MS,
        security: Security | None = None,
    ) -> None:
        super().__init__(
            lambda: admin.Admin(bootstrap, client_id=client_id, timeout_ms=timeout_ms, security=security)
        )

    list_topics = blocking(admin.Admin.list_topics)
    get_topic = blocking(admin.Admin.get_topic)
    create_topic = blocking(admin.Admin.create_topic)
    delete_topic = blocking(admin.Admin.delete_topic)
    list_partitions = blocking(admin.Admin.list_partitions)
    list_tiers = blocking(admin.Admin.list_tiers)
    create_partitions = blocking(admin.Admin.create_partitions)
    delete_records = blocking(admin.Admin.delete_records)
    list_configs = blocking(admin.Admin.list_configs)
    update_configs = blocking(admin.Admin.update_configs)
    import_definitions = blocking(admin.Admin.import_definitions)
    export_definitions = blocking(admin.Admin.export_definitions)
    list_groups = blocking(admin.Admin.list_groups)
    get_group = blocking(admin.Admin.get_group)
    delete_group = blocking(admin.Admin.delete_group)
    list_group_lags = blocking(admin.Admin.list_group_lags)
    list_group_offsets = blocking(admin.Admin.list_group_offsets)
    set_group_offsets = blocking(admin.Admin.set_group_offsets)
    delete_group_offsets = blocking(admin.Admin.delete_group_offsets)
    remove_group_member = blocking(admin.Admin.remove_group_member)
    create_queue = blocking(admin.Admin.create_queue)
    bind_queue = blocking(admin.Admin.bind_queue)
    list_queues = blocking(admin.Admin.list_queues)
    list_exchanges = blocking(admin.Admin.list_exchanges)
    list_sns_topics = blocking(admin.Admin.list_sns_topics)
    list_policies = blocking(admin.Admin.list_policies)
    set_policy = blocking(admin.Admin.set_policy)
    delete_policy = blocking(admin.Admin.delete_policy)
    describe_queue = blocking(admin.Admin.describe_queue)
    peek_queue = blocking(admin.Admin.peek_queue)
    purge_queue = blocking(admin.Admin.purge_queue)
    redrive_queue = blocking(admin.Admin.redrive_queue)
    cancel_message = blocking(admin.Admin.cancel_message)
    redrive_message = blocking(admin.Admin.redrive_message)
    drop_message = blocking(admin.Admin.drop_message)
    delete_queue = blocking(admin.Admin.delete_queue)
    list_transactions = blocking(admin.Admin.list_transactions)
    get_transaction = blocking(admin.Admin.get_transaction)
    terminate_transaction = blocking(admin.Admin.terminate_transaction)
    get_cluster = blocking(admin.Admin.get_cluster)
    get_quorum = blocking(admin.Admin.get_quorum)
    probe_quorum = blocking(admin.Admin.probe_quorum)
    list_reassignments = blocking(admin.Admin.list_reassignments)
    alter_reassignments = blocking(admin.Admin.alter_reassignments)
    elect_leaders = blocking(admin.Admin.elect_leaders)
    list_log_dirs = blocking(admin.Admin.list_log_dirs)
    unregister_node = blocking(admin.Admin.unregister_node)
    list_nodes = blocking(admin.Admin.list_nodes)
    discover_nodes = blocking(admin.Admin.discover_nodes)
    add_voter = blocking(admin.Admin.add_voter)
    remove_voter = blocking(admin.Admin.remove_voter)
    retire_node = blocking(admin.Admin.retire_node)
    unregister_controller = blocking(admin.Admin.unregister_controller)
    list_features = blocking(admin.Admin.list_features)
    upgrade_features = blocking(admin.Admin.upgrade_features)
    list_offsets = blocking(admin.Admin.list_offsets)
    list_users = blocking(admin.Admin.list_users)
    set_user = blocking(admin.Admin.set_user)
    delete_user = blocking(admin.Admin.delete_user)
    disconnect_user = blocking(admin.Admin.disconnect_user)
    create_access_key = blocking(admin.Admin.create_access_key)
    list_access_keys = blocking(admin.Admin.list_access_keys)
    delete_access_key = blocking(admin.Admin.delete_access_key)
    create_token = blocking(admin.Admin.create_token)
    list_tokens = blocking(admin.Admin.list_tokens)
    renew_token = blocking(admin.Admin.renew_token)
    delete_token = blocking(admin.Admin.delete_token)
    list_acls = blocking(admin.Admin.list_acls)
    create_acls = blocking(admin.Admin.create_acls)
    delete_acls = blocking(admin.Admin.delete_acls)
    list_quotas = blocking(admin.Admin.list_quotas)
    update_quotas = blocking(admin.Admin.update_quotas)
