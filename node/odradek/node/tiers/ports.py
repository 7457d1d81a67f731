"""What the parts of tiered storage take from their node."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from odradek.node.config import NodeConfig
from odradek.node.metadata.image import MetadataImage
from odradek.node.partition.replicas import Replicas
from odradek.node.ports import RemoteStore
from odradek.node.requests.router import Router
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.node.runtime.memory_limit import MemoryLimit


@dataclass(frozen=True, slots=True)
class TierPorts:
    """The store, and the parts of the node that tiered storage uses."""

    config: NodeConfig
    store: RemoteStore
    replicas: Replicas
    router: Router
    image: Callable[[], MetadataImage]
    memory: MemoryLimit
    random: Random
    wall_ms: Callable[[], int]
    new_timer: NewTimer
    apply_role: Callable[[bytes, int], None]
    """Applies the metadata to the replica of a topic id and index once more."""
