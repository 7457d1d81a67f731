"""Defines what the queues take from the rest of their node, besides the `CallPorts` of a client's call."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from odradek.node.cluster.lease import Lease
from odradek.node.dataplane.produce import ProduceService
from odradek.node.dataplane.produce_runs import ProduceRuns
from odradek.node.partition.replicas import Replicas
from odradek.node.queues.dead_letters.conversion import MessageConverter
from odradek.node.queues.leader.ports import DeadLetterExchange
from odradek.node.runtime.deadline_timer import NewTimer
from odradek.node.runtime.memory_limit import MemoryLimit
from odradek.storage.manager.log_schedule import LogSchedule


@dataclass(frozen=True, slots=True, kw_only=True)
class BrokerPorts:
    """The local broker: its logs, its right to write them, and the resources of its process."""

    replicas: Replicas
    produce: ProduceService
    produce_runs: ProduceRuns
    log_schedule: LogSchedule
    lease: Lease
    epoch: Callable[[], int]
    voters: Callable[[], frozenset[int]]
    memory: MemoryLimit
    random: Random
    new_timer: NewTimer


@dataclass(frozen=True, slots=True, kw_only=True)
class ProtocolPorts:
    """What only the protocols above the queues know. Each loads its protocol at the first call."""

    dead_letter_exchange: DeadLetterExchange
    message_converter: Callable[[], MessageConverter]
