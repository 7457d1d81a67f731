"""Refuses a cluster that must not follow a backup, and makes a standby of one that may.

The functions raise StandbyError and OdradekError.
"""

from __future__ import annotations

from odradek.client.backup.location.archive import Backup, BackupError
from odradek.client.backup.restoring.access import is_guarded
from odradek.client.backup.snapshots import has_topics, is_continued
from odradek.client.filling.batches import PRODUCER_IDS
from odradek.client.filling.calls import Calls
from odradek.client.filling.node_settings import ALLOW_EVERYONE
from odradek.client.filling.settings import is_true
from odradek.client.filling.topics import reserve_producer_ids
from odradek.client.standby.state import FollowingNote, StandbyError, StandbyState, backup_note, origin_of
from odradek.client.text.wording import few
from odradek.proto.progress_notes import Task, notes_in
from odradek.proto.standby import STAGING_TOPIC, StandbyNote
from odradek.v1 import config_service_pb2 as config_pb
from odradek.v1.backup_service_pb2 import ClusterSnapshot
from odradek.v1.cluster_service_pb2 import ListNodesRequest


async def check_standby(calls: Calls, state: StandbyState, backup: Backup) -> None:
    """Refuse a cluster that cannot take a backup's records as a standby."""
    source = backup.manifest.snapshot
    if state.following is None:
        _check_empty(source, state.snapshot)
    else:
        check_source(state.following, backup)
    if any(one.name == STAGING_TOPIC for one in source.topics):
        raise StandbyError(
            f"the source has a topic {STAGING_TOPIC}, whose name a standby needs: delete it there"
        )
    if is_guarded(source):
        nodes = (await calls.send(ListNodesRequest())).nodes
        brokers = [one.node_id for one in nodes if one.reachable and one.is_broker]
        await _check_access(calls, state.snapshot, brokers)


def check_source(following: FollowingNote, backup: Backup) -> None:
    cluster_id = backup.manifest.snapshot.cluster_id
    if cluster_id != following.source_cluster_id:
        raise StandbyError(
            f"backup {backup.backup_id} is of cluster {cluster_id}, and this cluster was made the standby of"
            f" {following.source_cluster_id}: name that cluster's location, or start with empty data directories"
        )


def check_continued(state: StandbyState, backup: Backup) -> None:
    """Refuse the backups of a cluster that has replaced the source, and has its id.

    Raises BackupError if the source itself has no topics, as a later backup may have some."""
    if state.following is None:
        return
    source = backup.manifest.snapshot
    followed = ClusterSnapshot(cluster_id=state.following.source_cluster_id)
    for copy in state.copies:
        origin = origin_of(copy)
        assert origin is not None
        followed.topics.add(name=copy.name, topic_id=origin.topic_id)
    if is_continued(followed, source):
        return
    advice = f"The standby keeps its records: promote it with --backup {state.following.backup_id or 'ID'}"
    if source.cluster_id != followed.cluster_id:
        raise StandbyError(f"backup {backup.backup_id} is of another cluster, {source.cluster_id}. {advice}")
    since_ms = backup_note(source).since_ms
    if not since_ms or since_ms != state.following.source_since_ms:
        raise StandbyError(
            f"backup {backup.backup_id} has none of the standby's topics, as if another cluster had replaced the"
            f" source. {advice}, or start it with empty data directories to follow the new cluster"
        )
    if not has_topics(source):
        raise BackupError(f"the source has deleted all its topics. {advice}, or wait for new topics")


def _check_empty(source: ClusterSnapshot, target: ClusterSnapshot) -> None:
    # Two sites that were started from one file have the same cluster id.
    makes_backups = any(one.task == Task.BACKUP for one in notes_in(target.migration_notes))
    shares_topics = bool(source.topics) and is_continued(source, target)
    if source.cluster_id == target.cluster_id and (makes_backups or shares_topics):
        raise StandbyError("the backups are of this very cluster: name the second site's with --server")
    names = [one.name for one in (*target.topics, *target.offline_topics)]
    if names or target.amqp.ByteSize() or target.aws.ByteSize():
        definitions = "AMQP definitions" if target.amqp.ByteSize() else "SNS topics"
        content = f"the topics {few(names)}" if names else definitions
        raise StandbyError(
            f"a standby must begin empty, and this cluster has {content}: start it with empty data directories,"
            " and without odradek.definitions"
        )


async def _check_access(calls: Calls, target: ClusterSnapshot, brokers: list[int]) -> None:
    """gRPC clients can read hidden topics, and the ACLs come only with the promotion."""
    why = "the first site guards its records, and a standby gets ACLs only at its promotion"
    if not target.has_authorizer:
        raise StandbyError(f"{why}: turn on authorization in the standby")
    for node_id in brokers:
        node = config_pb.ConfigResource(type=config_pb.CONFIG_RESOURCE_TYPE_NODE, name=str(node_id))
        listed = await calls.send(config_pb.ListConfigsRequest(resource=node, names=[ALLOW_EVERYONE]))
        if is_true({one.name: one.value for one in listed.configs}, ALLOW_EVERYONE):
            raise StandbyError(f"{why}: run node {node_id} without {ALLOW_EVERYONE} until then")


async def make_standby(calls: Calls, backup: Backup, replicas: int | None) -> None:
    """Make a standby of a cluster that has passed `check_standby`. From now on its clients cannot create topics."""
    source = backup.manifest.snapshot
    following = FollowingNote(
        source_cluster_id=source.cluster_id,
        first_producer_id=await reserve_producer_ids(calls, source.next_producer_id + PRODUCER_IDS),
        replicas=replicas,
        time_ms=source.time_ms,
    )
    await following.write(calls, StandbyNote.FOLLOWING)
