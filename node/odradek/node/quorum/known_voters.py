"""Reads and writes `voters.properties` beside the Raft log, to detect changes of `controller.quorum.voters`.

The file has the last value of the setting that took effect, and only a difference from it changes the voters. So an
unchanged setting does not undo AddRaftVoter, RemoveRaftVoter or another node's setting, and a dropped voter's address
stays known until it is removed. The file also has the addresses learned from other controllers. With only
`controller.quorum.bootstrap.servers`, all addresses are learned, and the settings never change the voters.
"""

from __future__ import annotations

import copy
import logging
from collections.abc import Collection
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from odradek.common import text_files
from odradek.common.addresses import format_address
from odradek.node.config.bootstrap import other_controllers
from odradek.node.config.listeners import Voter, parse_voters
from odradek.node.config.node_config import NodeConfig
from odradek.node.config.properties import format_properties, parse_properties
from odradek.node.log_dirs.identity import METADATA_FOLDER
from odradek.proto.kafka.config_types import ConfigError, split_list
from odradek.storage.disk.background_file import BackgroundFile
from odradek.storage.disk.port import Disk, DiskError, replace_file
from odradek.storage.disk.worker import Post

FILE_NAME: Final = "voters.properties"

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class KnownVoters:
    """The voters that a controller knows from `controller.quorum.voters` and from the stored copy of its last value.

    `named`: the voters in the setting, or this node if it is unset. `settled`: those of them whose addition is
    complete; None without a stored copy. `former`: voters that the setting drops, perhaps not removed yet. `addresses`
    covers all known voters, and `moved_from` has the old addresses of those that the setting has moved. `had_others`:
    the cluster had other nodes, which may still be registered.
    """

    node_id: int
    named: frozenset[int]
    settled: frozenset[int] | None
    former: frozenset[int]
    addresses: tuple[Voter, ...]
    had_others: bool
    moved_from: tuple[Voter, ...] = ()
    is_forced: bool = False
    """Whether this node continues without the other voters (`--force-voters`)."""
    given_up: tuple[Voter, ...] = ()
    """The voters that `--force-voters` drops, as far as their addresses are known."""
    learned: tuple[Voter, ...] = ()
    """Other controllers, whose addresses come from the metadata or from other nodes."""
    is_dynamic: bool = False
    """Whether only `controller.quorum.bootstrap.servers` is set, which does not say who votes."""
    asks_others: bool = False
    """Whether `controller.quorum.bootstrap.servers` names other nodes, from which this one has to learn the voters."""

    @property
    def is_alone(self) -> bool:
        """Whether this node is, and always was, the only node of its cluster."""
        return self.founds_alone and not (self.former or self.had_others)

    @property
    def founds_alone(self) -> bool:
        """Whether the settings name no other controller, so that with an empty disk this node founds a new cluster."""
        return self.named == {self.node_id} and not self.asks_others

    @property
    def added(self) -> frozenset[int]:
        """The nodes that `controller.quorum.voters` names, and whose addition as voters is not complete yet."""
        return self.named - (self.named if self.settled is None else self.settled)

    def since(self, members: Collection[int]) -> KnownVoters:
        """Return a copy in which the Raft log's `members` stand in for the previous setting, if none is stored."""
        if self.settled is not None:
            return self
        had_others = self.had_others or bool(set(members) - {self.node_id})
        return replace(
            self,
            settled=self.named.intersection(members),
            former=frozenset() if self.is_dynamic else frozenset(members) - self.named,
            had_others=had_others,
        )

    def carried_out(self) -> KnownVoters:
        """Return a copy that records that the changed `controller.quorum.voters` has taken full effect."""
        addresses = tuple(voter for voter in self.addresses if voter.node_id in self.named)
        had_others = self.had_others or bool(self.former) or self.named != {self.node_id}
        return replace(
            self, settled=self.named, former=frozenset(), addresses=addresses, had_others=had_others
        )

    def forced(self) -> KnownVoters:
        """Return a copy without the other voters, for `--force-voters`. Raises ConfigError if the settings name any."""
        if self.named != {self.node_id}:
            raise ConfigError(
                "--force-voters makes this node the only voter, but controller.quorum.voters names others: name this"
                " node alone there, or leave the option out"
            )
        own = tuple(voter for voter in self.addresses if voter.node_id == self.node_id)
        given_up = tuple(voter for voter in self.learned + self.addresses if voter not in own)
        had_others = not self.is_alone or self.settled is None
        return replace(
            self, addresses=own, learned=(), had_others=had_others, is_forced=True, given_up=given_up
        )

    def apply_to(self, config: NodeConfig) -> NodeConfig:
        """Return a copy of `config` whose voter list also has the dropped voters that are not removed yet."""
        applied = copy.copy(config)
        applied.quorum_voters = self.addresses
        applied.is_alone = self.is_alone
        return applied


def read_known_voters(disk: Disk, config: NodeConfig) -> KnownVoters:
    """Combine `controller.quorum.voters` with the stored file. Raises ConfigError if the file is damaged."""
    node_id = config.node_id
    named = frozenset(voter.node_id for voter in config.quorum_voters) or frozenset({node_id})
    is_dynamic = bool(config.quorum_bootstrap_servers) and not config.quorum_voters
    unstored = KnownVoters(node_id, named, None, frozenset(), config.quorum_voters, False)
    if is_dynamic:
        unstored = replace(unstored, is_dynamic=True, asks_others=bool(other_controllers(config)))
    for directory in dict.fromkeys([config.metadata_log_dir, *config.log_dirs]):
        path = f"{directory}/{METADATA_FOLDER}/{FILE_NAME}"
        try:
            text = text_files.decode(disk.read(path))
        except DiskError:
            continue
        try:
            stored = parse_properties(text)
            voters = parse_voters(split_list(stored["voters"]))
            learned = parse_voters(split_list(stored.get("learned", "")))
            settled, former = (frozenset(map(int, split_list(stored[key]))) for key in ("settled", "former"))
            had_others = stored["had.others"] == "true"
        except (ConfigError, KeyError, ValueError) as error:
            raise ConfigError(f"{path} is damaged ({error}): restore it, or remove it") from None
        if is_dynamic:
            others = {voter.node_id: voter for voter in learned + voters if voter.node_id != node_id}
            return replace(
                unstored, settled=named, had_others=had_others or bool(others), learned=(*others.values(),)
            )
        left_out = tuple(voter for voter in voters if voter.node_id not in named)
        former = (former | {voter.node_id for voter in left_out}) - named
        addresses = config.quorum_voters + left_out
        moved_from = tuple(voter for voter in voters if voter not in addresses)
        return KnownVoters(
            node_id, named, settled & named, former, addresses, had_others, moved_from, learned=learned
        )
    return unstored


def write_known_voters(disk: Disk, folder: str, known: KnownVoters) -> None:
    """Write `voters.properties` durably into the folder of the Raft log. Raises DiskError."""
    replace_file(disk, f"{folder}/{FILE_NAME}", _encoded(known))


class VotersFile:
    """Writes `voters.properties` while the node serves."""

    def __init__(self, disk: Disk, post: Post) -> None:
        self._disk = disk
        self._post = post
        self._file: BackgroundFile | None = None

    def store(self, folder: str, known: KnownVoters) -> bool:
        """Return True if `known` is durable in the Raft log's `folder`. Otherwise have it written."""
        if self._file is None:
            on_failure = partial(log.error, "the controllers cannot be stored for the next start: %s")
            self._file = BackgroundFile(self._disk, f"{folder}/{FILE_NAME}", self._post, on_failure)
        return self._file.store(_encoded(known))

    def close(self) -> None:
        if self._file is not None:
            self._file.close()


def _encoded(known: KnownVoters) -> bytes:
    assert known.settled is not None, "the log is looked at first"
    properties = {
        "voters": _formatted(known.addresses),
        "learned": _formatted(known.learned),
        "settled": ",".join(map(str, sorted(known.settled))),
        "former": ",".join(map(str, sorted(known.former))),
        "had.others": str(known.had_others).lower(),
    }
    return format_properties(properties).encode("utf-8")


def _formatted(voters: Collection[Voter]) -> str:
    return ",".join(f"{voter.node_id}@{format_address(voter.host, voter.port)}" for voter in voters)
