"""How a node becomes a member of its cluster: it learns the cluster's id, and its broker registers.

A node that is the whole cluster sends no heartbeats, and accepts writes without the controller's confirmation (the
lease). It starts to use both when another node joins.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from odradek.common.addresses import is_wildcard
from odradek.node.cluster.lifecycle import BrokerHealth, BrokerLifecycle, RegistrationRefusedError
from odradek.node.cluster.registration import absent_processes, registration_request
from odradek.node.config import ConfigError, NodeConfig
from odradek.node.controller.operations import TIMEOUT_MS, ControllerError
from odradek.node.coordinator.config import settings_to_register
from odradek.node.log_dirs.identity import (
    METADATA_FOLDER,
    NodeIdentity,
    format_uuid,
    join_cluster,
    random_uuid,
)
from odradek.node.log_dirs.lost_records import logs_that_may_lack_records
from odradek.node.log_dirs.missing_logs import look_for_missing_logs
from odradek.node.metadata.delta import MetadataDelta
from odradek.node.metadata.image import BrokerImage, ListenerEndpoint, MetadataImage
from odradek.node.net.listener import SocketListener
from odradek.node.net.own_host import own_host
from odradek.node.node import Node
from odradek.node.requests.router import after
from odradek.node.server.shard_choice import settle_shards
from odradek.proto.kafka.messages.cluster import UnregisterBrokerRequest
from odradek.storage.disk.port import Disk, make_directory

FOUNDING_RETRY_S: Final = 0.02
_PROCESSES_WAIT_S: Final = 5

log = logging.getLogger(__name__)


async def find_cluster(node: Node, disk: Disk, identity: NodeIdentity) -> NodeIdentity:
    """Wait for the cluster id, which the first active controller sets, and store it in the log directories. Raises
    ConfigError if they belong to another cluster."""
    controller = node.controller
    founded = identity.cluster_id or format_uuid(random_uuid(node.random.randbytes))
    while not controller.image.cluster_id:
        if controller.is_active:
            # Leadership may be lost before the others have agreed: then the next leader founds the cluster.
            with contextlib.suppress(ControllerError):
                await controller.bootstrap(founded)
        else:
            await asyncio.sleep(FOUNDING_RETRY_S)
        await node.current()
    cluster_id = controller.image.cluster_id
    if identity.cluster_id not in ("", cluster_id):
        raise ConfigError(
            f"the data in {', '.join(identity.directory_ids)} belongs to cluster {identity.cluster_id}, but the"
            f" metadata to cluster {cluster_id}"
        )
    join_cluster(disk, identity, cluster_id)
    return identity._replace(cluster_id=cluster_id)


def advertised_endpoints(
    config: NodeConfig, listeners: Sequence[SocketListener]
) -> dict[str, ListenerEndpoint]:
    endpoints: dict[str, ListenerEndpoint] = {}
    for bound in listeners:
        advertised = config.advertised_listeners.get(bound.name)
        host = (advertised.host if advertised else "") or bound.host
        if is_wildcard(host):
            host = own_host(config)
        port = (advertised.port if advertised else 0) or bound.port
        endpoints[bound.name] = ListenerEndpoint(host, port, config.security_map.get(bound.name, "PLAINTEXT"))
    return endpoints


async def register_broker(
    node: Node,
    disk: Disk,
    identity: NodeIdentity,
    endpoints: Mapping[str, ListenerEndpoint],
    lost_directories: Collection[str],
) -> None:
    """Register this broker with the controller, and start to apply the metadata to its replicas. Raises ConfigError."""
    config, topics = node.config, node.image.topics_by_id
    if not config.is_controller:
        _refuse_new_controllers(node)
        _refuse_id_of_another_host(node, identity)
        identity = _with_folder_for_notes(disk, identity)
    look_for_missing_logs(disk, identity, node.log_dirs, topics.values(), node.node_id, lost_directories)
    broker = BrokerImage(
        node.node_id,
        epoch=-1,
        incarnation_id=node.incarnation_id,
        endpoints=endpoints,
        rack=config.rack,
        directories=tuple(identity.directory_ids.values()),
        coordinator_settings=settings_to_register(config),
        first_process_id=-1 if config.host_id == node.node_id else config.host_id,
        has_http=config.http_listener is not None,
        default_replication_factor=(
            config.default_replication_factor if config.is_set("default.replication.factor") else 0
        ),
        sets_min_insync_replicas=config.is_set("min.insync.replicas"),
    )
    shortened = logs_that_may_lack_records(node.log_dirs, topics.values(), node.node_id, node.log_config)

    def begin_lifecycle() -> BrokerLifecycle:
        node.controller.expect_others()
        node.lease.is_alone = False
        request = registration_request(identity.cluster_id, broker, shortened)
        applied_index = node.replication.assignments.applied_index
        node.lifecycle = BrokerLifecycle(
            config,
            node.router,
            node.lease,
            node.service_state,
            request,
            partial(_health, node),
            applied_index,
            node.elapsed_ms,
            lambda: (own := node.broker(node.node_id)) is not None and own.epoch == node.broker_epoch(),
            partial(settle_shards, node),
        )
        return node.lifecycle

    def watch_for_others(_: MetadataDelta, image: MetadataImage) -> None:
        if node.lifecycle is None and _has_others(node):
            epoch = node.broker_epoch()
            node.lease.renew(node.elapsed_ms())  # the controller grants a full session timeout too
            begin_lifecycle().resume(epoch)

    if node.lease.is_alone and not _has_others(node):
        _check_store(node)
        await node.controller.start(identity.cluster_id, broker)
        node.log_dirs.on_losses_known()
        shortened = []
        node.controller.subscribe(watch_for_others)
        return
    try:
        await begin_lifecycle().register()
    except RegistrationRefusedError as error:
        raise ConfigError(str(error)) from None
    node.log_dirs.on_losses_known()
    await node.current()
    _check_store(node)
    node.controller.open()


def _check_store(node: Node) -> None:
    """Raise ConfigError if topics have tiered storage, and this broker lacks their store. Else begin to test it."""
    url = node.image.remote_storage_url
    if url and url != node.config.remote_storage_url:
        _on_other_store(node, url)
    if node.tiers is not None:
        _check_place_of_store(node)
        node.tiers.on_start()


def _check_place_of_store(node: Node) -> None:
    """Refuse a folder inside a data directory. One that the cluster already uses cannot change its URL, and stays."""
    config = node.config
    store = Path(config.remote_storage_url)
    if not store.is_absolute():
        return
    for directory in *config.log_dirs, config.metadata_log_dir:
        if not store.resolve().is_relative_to(Path(directory).resolve()):
            continue
        problem = (
            f"odradek.remote.storage.url={store} is inside the data directory {directory}, so whoever replaces or"
            " empties that would delete the only copy of old records"
        )
        if node.image.remote_storage_url != config.remote_storage_url or not node.image.needs_store():
            raise ConfigError(f"{problem}: choose a folder outside it")
        log.warning("%s: move the folder, and leave a symbolic link at its old path", problem)
        return


def _on_other_store(node: Node, url: str) -> None:
    """Refuse to start if the cluster's store `url` is in use.

    Objects that only wait for their deletion do not stop the start, because their store may be gone for good."""
    if node.image.url_in_use():
        raise ConfigError(
            f"topics of this cluster keep their old records in {url}, so this broker needs"
            f" odradek.remote.storage.url={url}, but has {node.config.remote_storage_url or 'none'}"
        )
    if folders := sorted({topic_id.hex() for (topic_id, _), row in node.image.tiers.items() if row.dropped}):
        log.warning(
            "%s still has deleted records, which this broker cannot remove, because it has another"
            " odradek.remote.storage.url or none: delete the folders %s there yourself",
            url,
            ", ".join(folders),
        )


async def give_up_broker_role(node: Node) -> None:
    """Unregister this node as a broker if it is now only a controller: clients would still try its old listeners."""
    while node.node_id in node.image.brokers:
        log.warning(
            "this node was a broker and is unregistered: its replicas stay offline until they are reassigned"
        )
        await _unregister(node, node.node_id)


async def _unregister(node: Node, broker_id: int) -> None:
    request = UnregisterBrokerRequest(broker_id=broker_id)
    await node.router.send(node.router.own, request, after(TIMEOUT_MS / 1000))
    await node.current()


async def drop_former_processes(node: Node) -> None:
    """Unregister the processes that this host had and no longer runs. Raises ConfigError if they have replicas."""
    ids = sorted(one.broker_id for one in node.image.brokers.values() if one.first_process_id == node.node_id)
    former = [one for one in ids if one not in node.config.process_ids]
    used = [one for one in former if one in node.image.partition_counts.replicas]
    if used:
        raise ConfigError(
            f"this node ran with {len(ids) + 1} processes, and those that would be left out have partitions (node"
            f" {', '.join(map(str, used))}): start it with --processes {len(ids) + 1}. To run fewer, then run"
            f" `odradek cluster decommission {' '.join(map(str, former))}`, and restart"
        )
    for broker_id in former:
        while broker_id in node.image.brokers:
            log.info("node %d is unregistered: its process is not started, and has no partitions", broker_id)
            await _unregister(node, broker_id)


async def wait_for_processes(node: Node) -> None:
    """Wait a few seconds at most until the host's other processes serve. Otherwise a client that has been waiting for
    the port would create its topics on the first process alone."""
    if not absent_processes(node.config, node.image):
        return
    serving = asyncio.Event()

    def check(*_: object) -> None:
        if not serving.is_set() and not absent_processes(node.config, node.image):
            serving.set()

    node.controller.subscribe(check)
    with contextlib.suppress(TimeoutError):
        await asyncio.wait_for(serving.wait(), _PROCESSES_WAIT_S)


def warn_of_stranded_partitions(image: MetadataImage, former: frozenset[int]) -> None:
    """Warn of partitions whose only replicas are on the nodes that `controller.quorum.voters` has dropped."""
    only_there = [
        f"{topic.name}-{number}"
        for topic in image.topics_by_name.values()
        for number, partition in enumerate(topic.partitions)
        if former.issuperset(partition.replicas)
    ]
    if only_there:
        log.warning(
            "%d partitions, such as %s, have replicas only on nodes that controller.quorum.voters leaves out (%s):"
            " move them before you stop these nodes",
            len(only_there),
            only_there[0],
            ", ".join(map(str, sorted(former))),
        )


def _health(node: Node) -> BrokerHealth:
    """Find the faults that this broker reports in a heartbeat, so that other brokers lead its partitions."""
    assert node.lifecycle is not None, "it sends the heartbeats"
    now_ms = node.monotonic_ms()
    slow = node.slow_disks.check(
        node.log_dirs.dirs,
        now_ms,
        node.lifecycle.others_sync_ms,
        is_catching_up=node.replication.fetchers.is_catching_up,
    )
    node.unreachable_peers.check_fetchers(now_ms, is_set_aside=node.service_state.is_set_aside)
    unreachable = sorted(node.unreachable_peers.find())
    ids = node.directory_ids
    known = [log_dir for log_dir in node.log_dirs.dirs if log_dir.path in ids]
    return BrokerHealth(
        offline=[ids[log_dir.path] for log_dir in known if log_dir.error is not None],
        unwritable=[ids[log_dir.path] for log_dir in known if log_dir.unwritable_reason(now_ms) is not None],
        is_metadata_stale=node.config.is_controller and node.quorum.metadata.is_installing,
        slow=[one for path, one in ids.items() if path in slow],
        sync_ms=node.slow_disks.usual_ms,
        unreachable_nodes=unreachable,
        bound_clients=_bound_clients(node) if unreachable else 0,
    )


def _bound_clients(node: Node) -> int:
    of_amqp = 0 if node.loaded_amqp is None else len(node.loaded_amqp.clients)
    of_aws = 0 if node.aws_listener is None else node.aws_listener.connection_count
    return of_amqp + of_aws


def _has_others(node: Node) -> bool:
    others = (node.image.brokers.keys() | node.image.controllers.keys()) - {node.node_id}
    return bool(others and node.config.controller_listeners)


def _with_folder_for_notes(disk: Disk, identity: NodeIdentity) -> NodeIdentity:
    """Find or create the folder in which a broker-only node records which partition logs it should have."""
    holders = (path for path in identity.directory_ids if disk.exists(f"{path}/{METADATA_FOLDER}"))
    holder = next(holders, identity.metadata_dir)
    make_directory(disk, f"{holder}/{METADATA_FOLDER}")
    return identity._replace(metadata_dir=holder)


def _refuse_id_of_another_host(node: Node, identity: NodeIdentity) -> None:
    """Raise ConfigError if the id that this process has derived belongs to another broker, even one that is down."""
    known, host_id = node.broker(node.node_id), node.config.host_id
    if known is None or host_id in (node.node_id, known.host_id):
        return
    # The directories decide, because a registration that an earlier release has stored lacks the host.
    if set(known.directories).isdisjoint(identity.directory_ids.values()):
        raise ConfigError(
            f"another broker is registered as node {node.node_id}: run fewer processes here, or move its partitions"
            " and remove it with `odradek cluster unregister`"
        )


def _refuse_new_controllers(node: Node) -> None:
    """Raise ConfigError if the controllers know neither this broker nor any topic on its disks.

    Controllers that lost their disks start a new, empty cluster, with the same id if it is configured. The broker would
    then delete all its partitions as those of deleted topics.
    """
    names = sorted({topic for topic, _ in node.log_dirs.on_disk()})
    known = (
        (topic := node.image.topic(name)) is not None and node.log_dirs.may_be_of(name, index, topic.topic_id)
        for name, index in node.log_dirs.on_disk()
    )
    if names and node.node_id not in node.image.brokers and not any(known):
        raise ConfigError(
            f"{', '.join(node.config.log_dirs)} has partitions, such as those of {names[0]}, but the controllers know"
            " neither this broker nor any of its topics: restore the data of the controllers, or give this broker"
            " empty directories"
        )
