"""Defines what share partitions take from the rest of their node."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import NamedTuple

from odradek.node.cluster.lease import Lease
from odradek.node.config import NodeConfig
from odradek.node.coordinator.runtime import CoordinatorRuntime
from odradek.node.metadata.image import MetadataImage
from odradek.node.partition.replicas import Replicas
from odradek.node.requests.router import Router
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.storage.log_config import LogConfig


class SharePorts(NamedTuple):
    """The parts of a node that its share partitions use."""

    router: Router
    coordinators: CoordinatorRuntime
    replicas: Replicas
    lease: Lease
    image: Callable[[], MetadataImage]
    config: Callable[[], NodeConfig]
    log_config: Callable[[str], LogConfig]
    wall_ms: Callable[[], int]
    random: Random
    new_timer: NewTimer
