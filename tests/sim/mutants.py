"""A check that cannot fail proves nothing: nodes with a planted fault, each caught within a stated number of seeds.

`python -m tests.sim.mutants` runs them all and prints which seed found which, by which invariant. A mutant is a small
change to a module or a class, undone afterwards; whole runs of whole clusters have to notice it.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import sys
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor, as_completed
from itertools import count, islice
from typing import NamedTuple

from tests.sim import planted_consensus as consensus
from tests.sim import planted_edges as edges
from tests.sim import planted_groups as groups
from tests.sim import planted_journal as journal
from tests.sim import planted_service as service
from tests.sim import planted_transactions as transactions
from tests.sim.amqp import planted as amqp
from tests.sim.amqp import planted_compaction as finished
from tests.sim.amqp import planted_confirms as confirms
from tests.sim.cluster import Patches
from tests.sim.month import planted as month
from tests.sim.queues import planted_discards as discards
from tests.sim.queues import planted_ids as ids
from tests.sim.queues import planted_order as order
from tests.sim.queues import planted_receives as receives
from tests.sim.queues import planted_redrives as redrives
from tests.sim.queues import planted_share as share
from tests.sim.queues import planted_watches as watches
from tests.sim.run import pin_hashes, play, play_month, play_sick, say
from tests.sim.sick import planted as sick
from tests.sim.tiers import planted as tiers

Plant = Callable[[Patches], None]


class Mutant(NamedTuple):
    """`seeds`: it must be found by one of so many. `nodes`: the size of the cluster, None for what the seed draws.
    `conditions`: those of all its seeds. With a `scenario`, that test has to find it, and no simulation runs.
    `last_digit`: only seeds that end in it are run and counted. It selects the work of the operator (`operating`).
    `days`: the seeds are those of `month`, and so long.
    `sickness`: the seeds are those of `sick`, with this fault.
    `incident`: a published failure of another system that has the same cause."""

    plant: Plant
    seeds: int = 0
    nodes: int | None = 3
    conditions: tuple[str, ...] = ()
    scenario: str = ""
    incident: str = ""
    last_digit: int | None = None
    days: int = 0
    sickness: str = ""

    @property
    def name(self) -> str:
        return self.plant.__name__.replace("_", " ")


_SHARD = "tests/unit/node/transactions/test_shard.py"
_HANDLERS = "tests/unit/node/api/kafka/handlers/test_transactions.py"
_STREAMS_PROTOCOL = "tests/unit/node/groups/streams/test_protocol.py"
_WAL = "tests/unit/raft/store/test_wal.py"
_SHARE_FRAMES = "tests/unit/node/api/kafka/handlers/test_share_fast_path.py"
_JOURNAL = "tests/unit/storage/directory/test_journal.py"
_PENDING_ACCEPTS = "tests/unit/node/queues/consuming/test_pending_accepts.py"
_CONFIRMS = "tests/sim/amqp/test_confirms.py"
_ORDER = "tests/sim/queues/test_order.py"
_RECEIVES_STORED = "tests/sim/queues/test_receives.py::test_no_call_returns_before_its_effect_is_stored"
_WATCHES = "tests/sim/queues/test_watches.py"
_FINISHED = "tests/sim/amqp/test_compaction.py"
_FINISHED_IN_TOPICS = "tests/sim/queues/test_compaction.py"
_FINISHED_IN_LOGS = "tests/unit/storage/compaction/test_finished.py"
_CONSUMERS, _STREAMS = ("consumer_groups",), ("streams_groups",)
_SHARE, _WORKERS = ("share_groups",), ("queue_workers",)
_ORDERED = ("ordered_queues",)
_AMQP = ("amqp_clients",)
_RECEIVES = ("borrowers",)
_REDRIVES = ("redrives",)
_PROCESSES = ("several_processes",)
_TIERS = ("tiered_topics",)
_SLOW = _AMQP + _RECEIVES + _REDRIVES + _PROCESSES + _TIERS
"""These would only slow down the search for the other faults."""
_UNTIERED = (*_CONSUMERS, *_STREAMS, *_SHARE, *_ORDERED, *_WORKERS, "transactions", "impatient_clients")
"""The clients that never meet a tiered topic."""
_IDS = "tests/sim/queues/test_deduplication.py"
_IMPATIENT = ("impatient_clients", "separate_roles")

MUTANTS = [
    Mutant(consensus.vote_not_persisted, 80, incident="PySyncObj 201"),
    Mutant(consensus.wal_sync_confirms_later_writes, 20),
    Mutant(
        consensus.wal_takes_a_torn_tail_for_zeros,
        scenario=f"{_WAL}::test_any_sectors_of_unsynced_writes_are_a_torn_tail_and_never_come_back",
    ),
    Mutant(
        consensus.wal_ends_at_the_first_zeros,
        scenario=f"{_WAL}::test_zeros_in_place_of_a_synced_write_are_damage",
    ),
    Mutant(
        consensus.wal_resumes_at_a_frame_without_the_marker,
        scenario=f"{_WAL}::test_a_frame_inside_an_entry_is_not_read_whichever_sectors_a_power_cut_loses",
    ),
    Mutant(
        consensus.wal_without_entries_gets_zeros,
        scenario=f"{_WAL}::test_a_log_of_votes_is_provably_blank_after_each_kill",
    ),
    Mutant(consensus.raft_acknowledges_before_it_is_durable, 20),
    Mutant(consensus.leader_counts_itself_before_it_is_durable, 20, incident="etcd 14370"),
    Mutant(consensus.commit_by_count_of_an_older_term, 100),
    Mutant(consensus.even_quorum_arithmetic, 40, 4),
    Mutant(consensus.previous_entry_not_compared, 40),
    Mutant(consensus.vote_for_a_shorter_log, 80),
    Mutant(consensus.snapshot_without_the_tail_behind_it, 80, incident="etcd 13766"),
    Mutant(consensus.stale_leader_acknowledges_proposals, 40, incident="Redpanda 3003"),
    Mutant(consensus.metadata_taken_from_where_the_settings_put_it, 10),
    Mutant(consensus.vote_of_an_emptied_log_counts_as_any_other, 60, incident="NATS 7556", last_digit=9),
    Mutant(consensus.requests_to_the_controller_go_to_its_listener_for_brokers, 10),
    Mutant(service.acknowledged_before_fsync, 10),
    Mutant(service.follower_fetches_on_before_fsync, 10),
    Mutant(
        service.connection_reused_with_a_fetch_in_flight,
        scenario="tests/unit/node/net/test_peer.py::test_a_channel_closes_the_connection_of_a_request_that_it_gives_up",
    ),
    Mutant(
        service.unloaded_log_reports_its_former_end,
        scenario="tests/unit/node/replication/follower/test_follower.py::test_a_log_that_cannot_be_loaded_confirms_nothing",
    ),
    Mutant(service.follower_truncates_below_the_high_watermark, 150),
    Mutant(service.truncation_skipped, 150),
    Mutant(service.isr_expands_one_record_early, 80),
    Mutant(service.high_watermark_over_the_isr_instead_of_the_maximal_isr, 150, None),
    Mutant(service.high_watermark_does_not_wait_for_one_follower, 10),
    Mutant(service.min_insync_replicas_ignored, 80),
    Mutant(service.lease_ignored, 150),
    Mutant(service.leader_epoch_not_fenced, 60),
    Mutant(service.consumers_read_above_the_high_watermark, 10),
    Mutant(service.producers_forgotten_at_failover, 20, incident="Redpanda 5355"),
    Mutant(service.duplicates_not_recognised, 20),
    Mutant(service.leader_elected_outside_the_isr, 80, 5),
    Mutant(service.leader_epoch_not_raised, 10),
    Mutant(service.producer_ids_given_twice, 10),
    Mutant(service.committed_offsets_lost_with_their_coordinator, 40),
    Mutant(service.commits_of_an_old_generation_taken, 20),
    Mutant(groups.partition_handed_over_before_its_release, 20, conditions=_CONSUMERS),
    Mutant(groups.member_epoch_of_a_commit_not_checked, 20, conditions=_CONSUMERS),
    Mutant(groups.transactions_commit_for_a_removed_member, 40, conditions=_CONSUMERS),
    Mutant(
        groups.member_answered_before_its_record_is_committed,
        scenario="tests/unit/node/api/kafka/handlers/test_modern_groups.py::test_a_member_gets_its_epoch_only_when_that_is_on_disk",
    ),
    Mutant(groups.revocations_of_members_forgotten_on_load, 60, conditions=_CONSUMERS + _STREAMS),
    Mutant(groups.migration_forgets_what_classic_members_own, 40, conditions=_CONSUMERS),
    Mutant(groups.replaced_static_member_can_still_commit, 60, conditions=_CONSUMERS + _STREAMS),
    Mutant(groups.late_heartbeat_of_a_member_taken, 60, conditions=_CONSUMERS + _STREAMS),
    Mutant(groups.active_task_given_while_another_process_has_it, 20, conditions=_STREAMS),
    Mutant(groups.standby_task_given_to_a_process_that_has_the_task, 40, conditions=_STREAMS),
    Mutant(
        groups.tasks_not_repeated_after_a_lost_response,
        scenario=f"{_STREAMS_PROTOCOL}::test_a_member_that_has_missed_its_tasks_gets_them_again",
    ),
    Mutant(share.share_acknowledgement_confirmed_before_it_is_stored, 60, conditions=_SHARE),
    Mutant(share.share_cursors_stored_without_the_records_that_they_took, 30, conditions=_SHARE),
    Mutant(share.share_delivery_counts_forgotten_on_load, 30, conditions=_SHARE),
    Mutant(share.share_backoff_forgotten_on_load, 60, conditions=_SHARE),
    Mutant(share.share_acknowledgement_taken_from_one_who_lost_the_lock, 30, conditions=_SHARE),
    Mutant(share.share_replaced_leader_delivers_on, scenario="tests/apis/test_share_leaders.py"),
    Mutant(share.share_permissions_of_a_connection_outlast_their_acls, scenario=_SHARE_FRAMES),
    Mutant(share.share_partition_stays_empty_after_a_release, scenario=_SHARE_FRAMES),
    Mutant(
        share.share_renewal_does_not_extend_the_lock,
        scenario="tests/unit/node/api/kafka/handlers/test_share_fetch.py"
        "::test_a_lock_expires_unless_it_is_renewed",
    ),
    Mutant(share.share_session_end_releases_the_records_of_all_members, 30, conditions=_SHARE),
    Mutant(share.share_record_that_was_not_sent_counts_as_delivered, 30, conditions=_SHARE),
    Mutant(share.share_record_early_after_a_clock_went_back, 60, conditions=_SHARE),
    Mutant(share.share_expiry_checked_only_at_the_first_delivery, 30, conditions=_SHARE),
    Mutant(
        share.share_response_mixes_copies_of_a_batch,
        scenario="tests/unit/node/api/kafka/handlers/test_share_fetch.py"
        "::test_a_decompressed_batch_that_is_read_again_loses_no_record",
    ),
    Mutant(
        share.share_fetch_keeps_unsent_records,
        scenario="tests/unit/node/api/kafka/handlers/test_share_fetch.py"
        "::test_an_unsent_record_loses_no_delivery_with_its_session",
    ),
    Mutant(share.share_cut_batch_hides_damage, scenario="tests/unit/node/queues/leader/test_stored_batch.py"),
    Mutant(
        share.truncated_batches_read_from_memory,
        scenario="tests/unit/storage/directory/test_recent_writes.py::test_reads_equal_those_of_the_file",
    ),
    Mutant(share.share_retention_ignores_due_times, 30, conditions=_SHARE),
    Mutant(share.share_groups_get_aborted_records, 30, conditions=_SHARE),
    Mutant(share.share_bindings_pass_the_empty_route, 30, conditions=_SHARE),
    Mutant(share.share_lanes_served_from_the_lowest_priority, 30, conditions=_SHARE),
    Mutant(discards.discard_without_a_reason, 10, conditions=_SHARE),
    Mutant(discards.discard_with_the_reason_of_an_operator, 10, conditions=_SHARE),
    Mutant(discards.discard_of_untaken_messages_as_non_messages, 10, conditions=_SHARE),
    Mutant(share.share_dead_letter_dropped_when_its_write_fails, 60, conditions=_SHARE),
    Mutant(share.share_dead_letters_not_resumed_by_a_new_leader, 30, conditions=_SHARE),
    Mutant(share.share_redrive_keeps_its_dead_letters, 30, conditions=_SHARE),
    Mutant(share.share_retention_does_not_wait_for_queues, 30, conditions=_SHARE),
    Mutant(share.share_retention_waits_only_for_the_fastest_queue, 30, conditions=_SHARE),
    Mutant(share.share_finished_records_stay_in_the_log, 30, conditions=_SHARE),
    Mutant(share.share_delay_and_ttl_count_from_the_timestamp, 30, conditions=_SHARE),
    Mutant(share.share_markers_counted, 30, conditions=_SHARE),
    Mutant(share.share_aborted_records_counted, 30, conditions=_SHARE),
    Mutant(share.share_unmatched_records_counted_as_lost, 30, conditions=_WORKERS),
    Mutant(share.share_cancellation_not_stored, 30, conditions=_SHARE),
    Mutant(share.share_redrive_by_id_drops_the_record, 30, conditions=_SHARE),
    Mutant(share.share_dead_letter_removed_by_id_is_redriven_with_the_rest, 30, conditions=_SHARE),
    Mutant(share.share_untaken_records_expire_only_at_a_fetch, 30, conditions=_WORKERS),
    Mutant(share.share_new_stream_ends_the_locks_of_the_last, 30, conditions=_WORKERS),
    Mutant(share.share_new_leader_does_not_wait_for_reclaims, 30, conditions=_WORKERS),
    Mutant(share.share_reclaim_counts_as_a_delivery, 30, conditions=_WORKERS),
    Mutant(share.share_accept_confirmed_to_a_hosted_member_that_lost_its_lock, 30, conditions=_WORKERS),
    Mutant(share.share_unseen_message_uses_a_delivery, 30, conditions=_WORKERS),
    Mutant(share.share_pending_accepts_without_a_bound, scenario=_PENDING_ACCEPTS),
    Mutant(share.share_stream_ends_before_its_lingering_accepts, scenario=_PENDING_ACCEPTS),
    Mutant(share.share_end_of_a_deleted_queue_forgotten, 30, conditions=_WORKERS),
    Mutant(
        order.ordered_key_freed_before_the_end_is_stored,
        scenario=f"{_ORDER}::test_a_key_is_free_only_when_the_end_of_its_record_is_stored",
    ),
    Mutant(order.ordered_keys_forgotten_on_load, 10, conditions=_ORDERED),
    Mutant(
        order.ordered_records_join_before_all_lanes_have_passed_them,
        scenario="tests/sim/queues/test_order_model.py::test_a_fetch_follows_keys_priorities_and_tenants[0]",
    ),
    Mutant(
        order.ordered_records_join_while_an_unread_end_is_not_stored,
        scenario=f"{_ORDER}::test_a_record_that_ends_before_its_key_is_read_holds_up_the_others_until_that_is_stored",
    ),
    Mutant(ids.ids_end_with_their_leader, 30, conditions=_RECEIVES),
    Mutant(ids.ids_only_of_committed_records, 30, conditions=_RECEIVES),
    Mutant(
        ids.ids_of_lost_records_are_kept,
        scenario=f"{_IDS}::test_a_former_leader_forgets_the_ids_of_records_that_it_has_lost",
    ),
    Mutant(
        ids.ids_reported_before_their_commit,
        scenario=f"{_IDS}::test_a_duplicate_waits_for_the_commit_of_its_original",
    ),
    Mutant(
        ids.ids_of_duplicates_reported_before_the_commit,
        scenario=f"{_IDS}::test_a_duplicate_waits_for_the_commit_of_its_original",
    ),
    Mutant(
        ids.ids_purged_only_as_far_as_their_leader_knows,
        scenario=f"{_IDS}::test_a_deposed_leader_drops_no_message_whose_id_its_successor_has_purged",
    ),
    Mutant(
        ids.ids_are_trimmed_with_their_messages,
        scenario=f"{_IDS}::test_finished_messages_stay_for_their_ids_and_then_leave_the_disk_and_the_memory",
    ),
    Mutant(
        ids.ids_are_compacted_with_their_messages,
        scenario=f"{_IDS}::test_compaction_keeps_the_ids_behind_an_unfinished_message_only_for_the_interval",
    ),
    Mutant(receives.receive_not_stored, 30, conditions=_RECEIVES),
    Mutant(receives.receive_ends_with_its_leader, 30, conditions=_RECEIVES),
    Mutant(receives.receive_finish_not_stored, 30, conditions=_RECEIVES),
    Mutant(receives.receive_finished_before_that_is_stored, scenario=_RECEIVES_STORED),
    Mutant(receives.receive_answered_before_it_is_stored, scenario=_RECEIVES_STORED),
    Mutant(receives.receive_of_a_client_that_left_is_dropped, 30, conditions=_RECEIVES),
    Mutant(receives.receive_passes_a_record_of_its_key, 30, conditions=_RECEIVES),
    Mutant(receives.receive_unknown_to_the_next_leader, 30, conditions=_RECEIVES),
    Mutant(redrives.redrive_drops_the_first_dead_letter_of_a_batch, 5, conditions=_REDRIVES),
    Mutant(redrives.redrive_gives_each_attempt_another_id, 30, conditions=_REDRIVES),
    Mutant(watches.watch_wake_up_lost_on_its_way, 20, conditions=_WORKERS),
    Mutant(watches.watch_not_set_again_in_a_new_session, scenario=_WATCHES),
    Mutant(watches.watch_sleeps_on_at_a_replaced_leader, scenario=_WATCHES),
    Mutant(watches.watch_of_an_absent_member_keeps_the_others_asleep, scenario=_WATCHES),
    Mutant(edges.sessions_of_the_controllers_own_setting, 40, conditions=("settings_that_differ",)),
    Mutant(
        edges.voters_confirmed_before_the_groups_followed,
        20,
        conditions=("voters_switched_off",),
        incident="DNSimple's Nomad outage",
    ),
    Mutant(edges.writes_fail_when_the_lease_ends, 10, conditions=("separate_roles", "paused_controllers")),
    Mutant(edges.unclean_end_not_reported, 80, conditions=("relaxed_flushes",)),
    Mutant(edges.full_disk_not_reported, 20, conditions=("full_disk",)),
    Mutant(edges.hanging_disk_not_reported, 20, conditions=("hanging_disk",)),
    Mutant(
        edges.damaged_replica_counts_as_whole,
        80,
        conditions=("damaged_partition_logs",),
        incident="FAST'17 and Kora: a leader's damaged log",
    ),
    Mutant(tiers.tiers_free_the_disk_before_the_row_is_stored, 10, conditions=_TIERS),
    Mutant(tiers.tiers_miss_a_late_abort, 10, conditions=_TIERS),
    Mutant(tiers.tiers_tell_a_client_the_local_start, 10, conditions=_TIERS, incident="KAFKA-15351"),
    Mutant(tiers.tiers_delete_an_object_with_retained_records, 20, conditions=_TIERS),
    Mutant(tiers.tiers_delete_objects_without_the_delay, 10, conditions=_TIERS),
    Mutant(tiers.tiers_give_a_new_replica_no_producers, 40, conditions=_TIERS),
    Mutant(tiers.tiers_let_a_stale_leader_lead, 40, conditions=_TIERS),
    Mutant(tiers.tiers_write_to_any_store, 60, conditions=_TIERS),
    Mutant(tiers.tiers_take_a_failed_write_for_stored, 20, conditions=_TIERS),
    Mutant(tiers.tiers_forget_an_abandoned_upload, 30, conditions=_TIERS),
    Mutant(tiers.tiers_keep_the_objects_of_a_deleted_topic, 10, conditions=_TIERS, incident="Pulsar 9962"),
    Mutant(tiers.tiers_search_only_the_local_log, 10, conditions=_TIERS),
    Mutant(tiers.tiers_close_no_quiet_segment, 10, conditions=_TIERS),
    Mutant(tiers.tiers_make_no_room, 30, conditions=_TIERS),
    Mutant(tiers.tiers_expire_only_what_is_stored, 40, conditions=_TIERS, incident="KAFKA-19952"),
    Mutant(sick.sick_vanished_machine_keeps_its_session, 3, sickness="vanished_broker"),
    Mutant(sick.sick_paused_process_taken_for_vanished, 3, sickness="pauses"),
    Mutant(sick.sick_silent_raft_connections_stay_open, 5, sickness="vanished_controller"),
    Mutant(sick.sick_silent_broker_is_not_asked, 5, sickness="blocked_way_to_the_controller"),
    Mutant(sick.sick_node_is_never_set_aside, 3, sickness="cut_link"),
    Mutant(sick.sick_node_keeps_its_shards, 10, sickness="cut_link"),
    Mutant(sick.sick_node_gets_its_shards_back, 10, sickness="cut_link"),
    Mutant(sick.sick_node_holds_its_clients, 3, sickness="isolated_broker"),
    Mutant(sick.sick_disk_is_not_compared, 2, sickness="slow_disk"),
    Mutant(sick.sick_node_is_admitted_at_once, 3, sickness="flapping_link"),
    Mutant(sick.sick_node_set_aside_while_another_is_out, 10, sickness="second_fault"),
    Mutant(sick.sick_node_set_aside_is_fenced_within_its_lease, 5, sickness="cut_link"),
    Mutant(sick.sick_vanished_machine_is_fenced_within_its_lease, 5, sickness="long_lease"),
    Mutant(sick.sick_new_controller_waits_for_no_lease, 10, sickness="long_lease"),
    Mutant(confirms.amqp_commit_does_not_wait_for_its_messages, scenario=_CONFIRMS),
    Mutant(confirms.amqp_multiple_ack_covers_an_unstored_message, scenario=_CONFIRMS),
    Mutant(confirms.amqp_publisher_without_confirms_hears_of_no_failure, scenario=_CONFIRMS),
    Mutant(confirms.amqp_publisher_answered_when_its_write_begins, 10, conditions=_AMQP),
    Mutant(confirms.amqp_confirm_waits_only_for_the_leader, 10, conditions=_AMQP),
    Mutant(confirms.amqp_confirm_waits_only_for_the_first_copy, 10, conditions=_AMQP),
    Mutant(confirms.amqp_failed_write_gets_an_ack, 20, 1, _AMQP),
    Mutant(amqp.amqp_failed_write_gets_no_answer, 20, 1, _AMQP),
    Mutant(amqp.amqp_closed_channel_acknowledges_its_messages, 20, 1, _AMQP),
    Mutant(amqp.amqp_dead_letters_dropped, 20, 1, _AMQP),
    Mutant(amqp.amqp_batch_written_in_reverse, 20, 1, _AMQP),
    Mutant(amqp.amqp_returned_credit_is_noticed_late, 20, 1, _AMQP),
    Mutant(amqp.amqp_prefetch_ignored, 20, 1, _AMQP),
    Mutant(amqp.amqp_exclusive_queue_outlives_its_connection, 20, 1, _AMQP),
    Mutant(amqp.amqp_bindings_outlive_their_queue, 20, 1, _AMQP),
    Mutant(amqp.amqp_group_outlives_its_queue, 20, 1, _AMQP),
    Mutant(amqp.amqp_ended_subscriptions_stay_in_memory, 20, 1, _AMQP),
    Mutant(amqp.amqp_consumer_that_yields_stays_active, 20, 3, _AMQP),
    Mutant(amqp.amqp_redelivery_not_flagged, 20, 1, _AMQP),
    Mutant(finished.finished_compaction_drops_open_records, 20, 1, _AMQP),
    Mutant(finished.finished_compaction_drops_delayed_records, 20, 1, _AMQP),
    Mutant(finished.finished_compaction_leaves_out_the_followers, 20, 3, _AMQP),
    Mutant(finished.finished_compaction_never_runs, 1, days=10),
    Mutant(
        finished.finished_compaction_removes_before_the_state_is_stored,
        scenario=f"{_FINISHED}::test_nothing_goes_that_is_not_stored_as_finished",
    ),
    Mutant(
        finished.finished_compaction_forgets_a_replica_that_was_away,
        scenario=f"{_FINISHED}::test_a_replica_that_was_away_a_new_one_and_a_new_leader_all_free_their_disks",
    ),
    Mutant(
        finished.finished_compaction_takes_the_list_of_another_log,
        scenario=f"{_FINISHED}::test_a_replica_takes_a_list_only_for_its_topic_its_leader_and_its_records",
    ),
    Mutant(
        finished.finished_compaction_does_not_wait_for_a_backup,
        scenario=f"{_FINISHED}::test_a_finished_message_stays_five_seconds_for_a_backup",
    ),
    Mutant(
        finished.finished_compaction_drops_the_originals_of_dead_letters,
        scenario=f"{_FINISHED_IN_TOPICS}::test_the_original_of_a_dead_letter_stays_for_a_redrive",
    ),
    Mutant(
        finished.finished_compaction_ignores_a_reset,
        scenario=f"{_FINISHED_IN_TOPICS}::test_a_reset_or_a_new_queue_outdates_the_list_of_a_round",
    ),
    Mutant(
        finished.finished_compaction_drops_the_marker_of_a_kept_transaction,
        scenario=f"{_FINISHED_IN_LOGS}::test_an_aborted_record_goes_before_its_marker_and_a_committed_one_keeps_its_marker",
    ),
    Mutant(
        finished.finished_compaction_leaves_an_index_that_revives_a_gap,
        scenario=f"{_FINISHED_IN_LOGS}::test_the_log_and_its_index_keep_the_unfinished_records_as_they_were",
    ),
    Mutant(month.month_size_limit_checked_once, 1, days=10),
    Mutant(month.month_emptied_topic_outlives_its_retention, 1, days=10),
    Mutant(month.month_segments_of_the_default_size, 1, days=10),
    Mutant(month.month_segments_open_for_a_week, 1, days=10),
    Mutant(month.month_deleted_logs_kept_by_the_schedule, 1, days=10),
    Mutant(month.month_deleted_logs_kept_by_a_cycle_through_the_listener, 1, days=10),
    Mutant(month.month_offsets_expire_a_day_early, 1, days=10),
    Mutant(month.month_offsets_expire_a_day_late, 1, days=10),
    Mutant(month.month_table_grows_until_the_next_restart, 2, days=31),
    Mutant(month.month_replicated_table_grows_for_ever, 2, days=31),
    Mutant(month.month_amqp_finished_messages_keep_their_disk, 1, days=10),
    Mutant(month.month_amqp_waiting_messages_deleted_with_the_finished, 1, days=10),
    Mutant(month.month_amqp_dead_letters_in_reverse_order, 1, days=10),
    Mutant(month.month_amqp_exclusive_queues_outlive_their_connection, 1, days=10),
    Mutant(month.month_amqp_silent_clients_stay_connected, 1, days=10),
    Mutant(month.month_amqp_unused_queues_do_not_expire, 1, days=10),
    Mutant(month.month_amqp_groups_outlive_their_queues, 1, days=10),
    Mutant(month.month_amqp_auto_delete_exchanges_stay, 1, days=10),
    Mutant(month.month_amqp_router_keeps_deleted_exchanges, 1, days=10),
    Mutant(month.month_amqp_timers_of_deleted_queues_go_on, 1, days=10),
    Mutant(journal.journal_not_replayed, 80, conditions=("small_journals",)),
    Mutant(journal.journal_removed_before_its_logs_are_synced, 20, conditions=("small_journals",)),
    Mutant(
        journal.journal_removed_before_its_replay_is_synced,
        scenario=f"{_JOURNAL}::test_a_replay_survives_the_next_power_cut",
    ),
    Mutant(
        journal.journal_stands_for_a_folder_with_large_appends,
        scenario=f"{_JOURNAL}::test_a_large_append_is_written_once_and_takes_the_new_folder_along",
    ),
    Mutant(
        journal.journal_keeps_truncated_records,
        scenario=f"{_JOURNAL}::test_a_replay_does_not_undo_a_truncation",
    ),
    Mutant(
        journal.journal_keeps_deleted_segments,
        scenario=f"{_JOURNAL}::test_a_compacted_segment_is_not_overwritten",
    ),
    Mutant(
        journal.journal_reports_the_next_frame_too,
        scenario=f"{_JOURNAL}::test_a_round_reports_only_the_appends_of_its_own_frames",
    ),
    Mutant(journal.room_outlasts_a_prerequisite, scenario="tests/unit/storage/directory/test_room.py"),
    Mutant(journal.journal_keeps_deleted_logs, scenario=f"{_JOURNAL}::test_a_deleted_log_stays_deleted"),
    Mutant(
        journal.journal_used_before_a_deletion_is_synced,
        scenario=f"{_JOURNAL}::test_a_log_that_takes_the_name_of_a_deleted_one_gets_only_its_own_records",
    ),
    Mutant(
        journal.journal_used_before_a_truncation_is_synced,
        scenario=f"{_JOURNAL}::test_no_entry_lies_over_records_whose_truncation_is_not_synced",
    ),
    Mutant(
        journal.journal_trusts_the_page_cache_after_a_failed_sync,
        scenario=f"{_JOURNAL}::test_after_a_failed_checkpoint_the_next_process_writes_the_records_again",
    ),
    Mutant(
        journal.journal_checksums_not_compared,
        scenario=f"{_JOURNAL}::test_a_corrupt_frame_takes_the_directory_offline_and_changes_nothing",
    ),
    Mutant(transactions.aborted_transactions_not_told, 40, conditions=("transactions",)),
    Mutant(transactions.last_stable_offset_one_too_high, 40, conditions=("transactions",)),
    Mutant(transactions.batches_not_verified, 40, conditions=("transactions",), incident="KAFKA-14402"),
    Mutant(
        transactions.late_end_txn_of_v1_taken,  # in the simulation, `requests/request_order` refuses it first
        scenario=f"{_SHARD}::test_end_txn_of_v1_on_an_older_connection_is_refused_once",
        incident="KAFKA-17754",
    ),
    Mutant(
        transactions.late_end_txn_of_v2_taken,
        scenario=f"{_HANDLERS}::test_a_late_end_txn_leaves_the_next_transaction_open",
        incident="KAFKA-17754",
    ),
    Mutant(transactions.abandoned_requests_overtake_later_ones, 10, conditions=_IMPATIENT),
    Mutant(transactions.abandoned_offsets_join_the_next_transaction, 10, conditions=_IMPATIENT),
    Mutant(transactions.repeated_markers_written, 40, conditions=("transactions",)),
    Mutant(
        transactions.markers_confirmed_before_they_are_replicated,
        scenario=f"{_HANDLERS}::test_a_marker_and_its_repetition_are_confirmed_when_the_isr_has_it",
    ),
    Mutant(transactions.markers_sent_only_once, 40, conditions=("transactions",)),
    Mutant(transactions.new_coordinator_takes_prepared_for_complete, 40, conditions=("transactions",)),
    Mutant(transactions.new_instance_does_not_fence, 40, conditions=("transactions",)),
    Mutant(transactions.transactions_never_time_out, 40, conditions=("transactions",)),
    Mutant(transactions.offsets_of_aborted_transactions_committed, 40, conditions=("transactions",)),
    Mutant(transactions.require_stable_ignored, 40, conditions=("transactions",)),
    Mutant(transactions.pending_offsets_missing_in_snapshots, 40, conditions=("transactions",)),
    Mutant(transactions.compaction_keeps_aborted_records_as_latest, 40, conditions=("transactions",)),
    Mutant(transactions.compaction_passes_the_last_stable_offset, 100, conditions=("transactions",)),
    Mutant(transactions.compaction_keeps_the_first_record_of_a_key, 40, conditions=("transactions",)),
    Mutant(transactions.compaction_forgets_the_values_before_a_tombstone, 40, conditions=("transactions",)),
    Mutant(transactions.consumers_get_empty_batches, 10, conditions=("transactions",)),
    Mutant(transactions.markers_go_before_their_records, 40, conditions=("transactions",)),
    Mutant(transactions.follower_copies_past_a_purge, 20, conditions=("moves_while_down",)),
    Mutant(
        transactions.stale_coordinator_answers_alone,
        scenario=f"{_HANDLERS}::test_a_replaced_coordinator_confirms_no_commit",
        incident="Redpanda 6018",
    ),
    Mutant(
        transactions.any_first_sequence_taken,
        scenario=f"{_HANDLERS}::test_a_batch_behind_one_that_was_not_verified_is_asked_for_again",
        incident="KAFKA-19880",
    ),
    Mutant(
        transactions.waiting_batch_stays_in_the_shared_buffer,
        scenario=f"{_HANDLERS}::test_a_batch_that_waits_for_its_verification_keeps_its_bytes",
        incident="KAFKA-19012",
    ),
    Mutant(
        transactions.resigned_leader_counts_as_having_done_nothing,
        scenario="tests/unit/node/requests/test_router.py::test_what_is_sent_again",
        incident="KAFKA-13574",
    ),
    Mutant(
        transactions.only_the_last_batch_recognised,
        scenario="tests/unit/storage/producers/test_producer_state.py::test_the_last_five_batches_are_recognised",
        incident="Redpanda 3038, 3039",
    ),
    Mutant(
        transactions.consumer_stays_where_it_was_after_an_abort,
        scenario="tests/unit/client/producer/test_transactions.py::test_after_an_abort_the_consumer_reads_the_same_records_again",
        incident="KAFKA-17582",
    ),
]


class Found(NamedTuple):
    """`seed`: the one that found it. `failure` None: nothing noticed."""

    mutant: Mutant
    seed: int
    failure: str | None


def hunt(index: int) -> Found:
    """Plant one, and run seeds until something notices."""
    mutant = MUTANTS[index]
    patches = Patches()
    mutant.plant(patches)
    try:
        if mutant.scenario:
            import pytest

            has_failed = (
                pytest.main(["-p", "no:terminal", "-o", "addopts=", mutant.scenario])
                == pytest.ExitCode.TESTS_FAILED
            )
            return Found(mutant, 0, mutant.scenario.rpartition("::")[2] if has_failed else None)
        seeds = count(1) if mutant.last_digit is None else count(mutant.last_digit, 10)
        for seed in islice(seeds, mutant.seeds):
            if mutant.days:
                failure = play_month(seed, mutant.days).failure
            elif mutant.sickness:
                failure = play_sick(seed, mutant.sickness).failure
            else:
                without = _SLOW + (_UNTIERED if mutant.conditions == _TIERS else ())
                failure = play(seed, size=mutant.nodes, conditions=mutant.conditions, without=without).failure
            if failure is not None:
                if "TypeError" in failure or "AttributeError" in failure:
                    say(f"{mutant.name} does not fit the code that it patches: {failure}")
                    break
                return Found(mutant, seed, failure)
    finally:
        patches.undo()
    return Found(mutant, mutant.seeds, None)


def main(argv: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.mutants", description=__doc__)
    parser.add_argument("--only", default="", help="those whose names or incidents contain this")
    parser.add_argument("--jobs", type=int, default=os.cpu_count() or 1, help="processes")
    options = parser.parse_args(argv)
    chosen = [at for at, mutant in enumerate(MUTANTS) if options.only in mutant.name + mutant.incident]
    if not chosen:
        parser.error(f"no planted fault has {options.only!r} in its name")
    survivors = 0
    context = multiprocessing.get_context("spawn")
    say(f"{'planted fault':<60}{'limit':>6}{'found by':>10}  invariant")
    with ProcessPoolExecutor(options.jobs, mp_context=context, max_tasks_per_child=1) as pool:
        for done in as_completed([pool.submit(hunt, at) for at in chosen]):
            found = done.result()
            survivors += found.failure is None
            mutant = found.mutant
            by = "-" if found.failure is None else "test" if mutant.scenario else f"seed {found.seed}"
            incident = f"[{mutant.incident}] " if mutant.incident else ""
            say(f"{mutant.name:<60}{mutant.seeds:>6}{by:>10}  {incident}{(found.failure or 'SURVIVED')[:90]}")
    say(f"{len(chosen)} planted faults, {survivors} survived")
    return 1 if survivors else 0


if __name__ == "__main__":
    pin_hashes("tests.sim.mutants")
    sys.exit(main())
