"""The options of a run, with their defaults and validation."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from odradek.jepsen.db.roles import Roles
from odradek.jepsen.workloads.spec import ACCESS, TIERED_TOPICS, topics_for

MOST_NODES = 7
MOST_PROCESSES = 8
FLAVOURS = ("odradek", "kafka")


class OptionsError(ValueError):
    """An option is invalid; the message says what is allowed."""


@dataclass(frozen=True)
class Options:
    """The options of one run. `seconds` is the time under faults, without set-up, healing and final reads.

    The first `controllers` nodes are only controllers and the rest only brokers; with 0, all are both.
    Each broker runs `processes` processes under a supervisor, unless that is 1.
    `at_least` counts faults that the plan must hold, by kind or group of kinds. `acknowledged` is the number of
    acknowledged records below which a run says "unknown", as an empty history proves nothing. `command` replaces the
    command that starts a node (a planted fault, another build); `properties` are lines for every server.properties,
    `topic_configs` settings of every topic. `secure`: with TLS, logins and ACLs (`secured`). `tiers`: the
    `TIERED_TOPICS` have tiered storage.
    """

    seed: int
    folder: Path
    nodes: int = 3
    controllers: int = 0
    processes: int = 1
    workloads: tuple[str, ...] = ("queue",)
    nemeses: tuple[str, ...] = ("kill",)
    seconds: int = 60
    flavour: str = "odradek"
    at_least: Mapping[str, int] = field(default_factory=dict)
    acknowledged: int = 1
    interval_s: tuple[float, float] = (15.0, 30.0)
    spacing_s: tuple[float, float] = (3.0, 9.0)
    quiet: float = 0.25
    rate: int = 1000
    command: tuple[str, ...] = ()
    properties: Mapping[str, str] = field(default_factory=dict)
    topic_configs: Mapping[str, str] = field(default_factory=dict)
    image_mib: int = 256
    secure: bool = False
    tiers: bool = False

    def __post_init__(self) -> None:
        if self.flavour not in FLAVOURS:
            raise OptionsError(f"--cluster {self.flavour}: allowed are {', '.join(FLAVOURS)}")
        if not 1 <= self.nodes <= MOST_NODES:
            raise OptionsError(f"--nodes {self.nodes}: allowed are 1 to {MOST_NODES}")
        if not 0 <= self.controllers < self.nodes:
            raise OptionsError(
                f"--controllers {self.controllers}: allowed are 0 to {self.nodes - 1}, because --nodes"
                f" {self.nodes} counts the controllers and the brokers"
            )
        self._check_processes()
        if self.seconds < 5:
            raise OptionsError(f"--seconds {self.seconds}: the least is 5")
        if not self.workloads:
            raise OptionsError("--workload is empty")
        low, high = self.interval_s
        if not 1 <= low <= high:
            raise OptionsError(
                f"--interval {low}-{high}: expected LO-HI in seconds, 1 or more, the lower number first"
            )
        if self.command and self.flavour != "odradek":
            raise OptionsError("--command cannot be used with --cluster kafka")
        if self.secure and self.flavour != "odradek":
            raise OptionsError("--secure cannot be used with --cluster kafka")
        if ACCESS in self.workloads and not self.secure:
            raise OptionsError(f"--workload {ACCESS} needs --secure")
        self._check_tiers()

    def _check_tiers(self) -> None:
        if not self.tiers:
            return
        if self.flavour != "odradek":
            raise OptionsError("--tiers cannot be used with --cluster kafka")
        if not self.tiered_topics:
            raise OptionsError("--tiers needs the workload queue, idempotent, groups or transactions")

    def _check_processes(self) -> None:
        if not 1 <= self.processes <= MOST_PROCESSES:
            raise OptionsError(f"--processes {self.processes}: allowed are 1 to {MOST_PROCESSES}")
        if self.processes == 1:
            return
        if self.flavour != "odradek":
            raise OptionsError("--processes cannot be used with --cluster kafka")
        for name in ("odradek.processes", "odradek.processes.port.step"):
            if name in self.properties:
                raise OptionsError(f"--set {name} cannot be used with --processes")

    @property
    def tiered_topics(self) -> dict[str, int]:
        """The partition count of each topic of this run that has tiered storage."""
        if not self.tiers:
            return {}
        topics = (topic for workload in self.workloads for topic in topics_for(workload).items())
        return {topic: count for topic, count in topics if topic in TIERED_TOPICS}

    @property
    def roles(self) -> Roles:
        return Roles.of(range(1, self.nodes + 1), self.controllers, self.processes)
