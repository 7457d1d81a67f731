"""Builds a broker's BrokerRegistration request, and reads from the metadata which registrations are in effect."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from odradek.node.config import NodeConfig
from odradek.node.config.listeners import SECURITY_PROTOCOLS
from odradek.node.metadata.image import BrokerImage, MetadataImage
from odradek.proto.kafka.messages.controller import BrokerRegistrationRequest


def registration_request(
    cluster_id: str, broker: BrokerImage, shortened: Sequence[tuple[bytes, int]]
) -> BrokerRegistrationRequest:
    """Build the BrokerRegistration request for `broker`, whose `epoch` (or -1) is sent as the previous broker epoch.
    `shortened` has topic id and partition (-1 for all) of the logs that may have lost acknowledged records."""
    return BrokerRegistrationRequest(
        broker_id=broker.broker_id,
        cluster_id=cluster_id,
        incarnation_id=broker.incarnation_id,
        listeners=[
            BrokerRegistrationRequest.Listener(
                name=name,
                host=endpoint.host,
                port=endpoint.port,
                security_protocol=SECURITY_PROTOCOLS.index(endpoint.security_protocol),
            )
            for name, endpoint in broker.endpoints.items()
        ],
        rack=broker.rack,
        log_dirs=list(broker.directories),
        previous_broker_epoch=broker.epoch,
        shortened_topics=[topic_id for topic_id, _ in shortened],
        shortened_partitions=[partition for _, partition in shortened],
        coordinator_settings=list(broker.coordinator_settings),
        first_process_id=broker.first_process_id,
        has_http=broker.has_http,
        default_replication_factor=broker.default_replication_factor,
        sets_min_insync_replicas=broker.sets_min_insync_replicas,
    )


def may_link(current_image: Callable[[], MetadataImage], node_id: int, incarnation_id: bytes) -> bool:
    """Whether other nodes accept a link from this one, because this run is a registered broker."""
    broker = current_image().brokers.get(node_id)
    return broker is not None and broker.incarnation_id == incarnation_id


def absent_processes(config: NodeConfig, image: MetadataImage) -> list[int]:
    """On the first process of a host, the node ids of the others that are not registered, fenced or stopping."""
    others = config.process_ids[1:] if config.host_id == config.node_id else ()
    return [one for one in others if (broker := image.brokers.get(one)) is None or not broker.is_active]
