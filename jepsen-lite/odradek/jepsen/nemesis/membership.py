"""Topology faults: replicas move, leaders move, and a controller leaves the quorum and rejoins it.

A request with an unknown outcome is repeated until the cluster shows the change. Replication factors never change.
A refusal is not an error of the run: it goes into the history, with "did": False if everything was refused.
Source: the membership nemesis of the Redpanda suite; KIP-455, KIP-460, KIP-853.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from random import Random

from odradek.jepsen.db.process_ids import node_of
from odradek.jepsen.db.requests import Seen
from odradek.jepsen.nemesis.administration import Administration, Quorum
from odradek.jepsen.nemesis.targets import Target
from odradek.proto.kafka.errors import ErrorCode

_MOST_KEYS = 3
_PUT_BACK_S = 30.0
_TAKE_OUT_S = 10.0
_SETTLE_S = 5.0
_NODE_START_S = 30.0
_POLL_S = 0.1
_TRIES = 5
#: Answers to an election after which the first replica leads.
_LEADS = {ErrorCode.NONE, ErrorCode.ELECTION_NOT_NEEDED}
_ASK_AGAIN = {ErrorCode.NOT_CONTROLLER, ErrorCode.REQUEST_TIMED_OUT}


class Reassign:
    """Moves or reorders the replicas of a few partitions, and half the time elects their new preferred leaders.

    `stop` waits briefly for the moves, and one time in four cancels those that are still running.
    """

    name = "reassign"

    def __init__(
        self, cluster: Administration, random: Random, keys: Sequence[str], nodes: Sequence[int]
    ) -> None:
        self._cluster = cluster
        self._random = random
        self._keys = keys
        self._nodes = nodes
        self._moved: list[str] = []

    def start(self) -> Mapping[str, object]:
        keys = drawn(self._random, self._keys)
        replicas = replicas_of(self._cluster, keys)
        wanted = {
            key: other_replicas(self._random, replicas[key].replicas, self._nodes)
            for key in keys
            if key in replicas
        }
        self._moved = list(wanted)
        answers = again(lambda: self._cluster.reassign(wanted)) if wanted else {}
        told: dict[str, object] = {"nodes": [], "replicas": wanted, "answers": names(answers)}
        if wanted and self._random.random() < 0.5:
            told["elected"] = names(again(lambda: self._cluster.elect_preferred(list(wanted))))
        return {**told, **did(any(code is ErrorCode.NONE for code in answers.values()))}

    def stop(self) -> Mapping[str, object]:
        if not self._moved:
            return {"nodes": []}
        settled = until(lambda: not self._going_on(), _SETTLE_S)
        told: dict[str, object] = {"nodes": [], "settled": settled}
        if not settled and self._random.random() < 0.25:
            told["ended"] = names(self._cluster.reassign(dict.fromkeys(self._going_on())))
        return told

    def _going_on(self) -> list[str]:
        try:
            return [key for key in self._cluster.reassigning() if key in self._moved]
        except OSError:
            return self._moved


class LeaderMove:
    """Moves the leadership of a few partitions, by making the next replica the preferred one and electing it."""

    name = "leader-move"

    def __init__(self, cluster: Administration, random: Random, keys: Sequence[str]) -> None:
        self._cluster = cluster
        self._random = random
        self._keys = keys

    def start(self) -> Mapping[str, object]:
        keys = drawn(self._random, self._keys)
        replicas = replicas_of(self._cluster, keys)
        wanted = {
            key: next_first(replicas[key].replicas, replicas[key].leader) for key in keys if key in replicas
        }
        if not wanted:
            return {"nodes": [], **did(False)}
        answers = again(lambda: self._cluster.reassign(wanted))
        elected = again(lambda: self._cluster.elect_preferred(list(wanted)))
        moved = any(answers.get(key) is ErrorCode.NONE and elected.get(key) in _LEADS for key in wanted)
        told = {"nodes": [], "replicas": wanted, "answers": names(answers), "elected": names(elected)}
        return {**told, **did(moved)}

    def stop(self) -> Mapping[str, object]:
        return {"nodes": []}


class Membership:
    """Removes a controller from the quorum until `stop`. If it is also a broker, it stays one."""

    name = "membership"

    def __init__(
        self,
        cluster: Administration,
        target: Target,
        put_back_s: float = _PUT_BACK_S,
        take_out_s: float = _TAKE_OUT_S,
    ) -> None:
        self._cluster = cluster
        self._node = target.nodes[0]
        self._put_back_s = put_back_s
        self._take_out_s = take_out_s
        self._asked = False

    def start(self) -> Mapping[str, object]:
        """Remove the voter. Raises TimeoutError if it is still one; `stop` must be called even then."""
        answers: list[str] = []

        def gone(quorum: Quorum) -> bool:
            voter = quorum.voter(self._node)
            if voter is None:
                return True
            code = self._cluster.allow_changes_of_voters()
            answers.append(f"allow: {code.name}")
            self._asked = True
            answers.append(f"remove: {self._cluster.remove_voter(voter).name}")
            return False

        if not self._until(gone, self._take_out_s):
            raise TimeoutError(
                f"node {self._node} is still a voter after {self._take_out_s} s: {answers[-4:]}"
            )
        return {"nodes": [self._node], "answers": answers[-4:]}

    def stop(self) -> Mapping[str, object]:
        """Add the voter again. Raises TimeoutError if that does not succeed in time."""
        answers: list[str] = []

        def back(quorum: Quorum) -> bool:
            if quorum.voter(self._node) is not None:
                return True
            observer = quorum.observer(self._node)
            if observer is None:
                answers.append("add: no observer")
            else:
                answers.append(f"add: {self._cluster.add_voter(observer).name}")
            return False

        if self._asked and not self._until(back, self._put_back_s):
            raise TimeoutError(f"node {self._node} is no voter after {self._put_back_s} s: {answers[-4:]}")
        return {"nodes": [self._node], "answers": answers[-4:]}

    def _until(self, step: Callable[[Quorum], bool], timeout_s: float) -> bool:
        def look() -> bool:
            try:
                quorum = self._cluster.quorum()
                return quorum is not None and step(quorum)
            except OSError:  # no response, so the outcome is unknown: retry
                return False

        return until(look, timeout_s)


def did(something: bool) -> Mapping[str, object]:
    """Return the history field that marks a fault without effect, so that it is not counted."""
    return {} if something else {"did": False}


def until(look: Callable[[], bool], timeout_s: float) -> bool:
    """Poll `look`, and return whether it became true before the timeout."""
    deadline = time.monotonic() + timeout_s
    while not look():
        if time.monotonic() > deadline:
            return False
        time.sleep(_POLL_S)
    return True


def replicas_of(cluster: Administration, keys: Sequence[str]) -> Mapping[str, Seen]:
    """Return the replicas of the keys' topics, with retries: all nodes may be restarting after the previous fault."""
    deadline = time.monotonic() + _NODE_START_S
    while True:
        try:
            return cluster.replicas(topics_of(keys))
        except OSError:
            if time.monotonic() > deadline:
                raise
        time.sleep(_POLL_S)


def again(ask: Callable[[], dict[str, ErrorCode]]) -> dict[str, ErrorCode]:
    """Call `ask` until it has no retriable error, at most `_TRIES` times, and return its last result."""
    for _ in range(_TRIES - 1):
        answers = ask()
        if not any(code in _ASK_AGAIN for code in answers.values()):
            return answers
        time.sleep(_POLL_S)
    return ask()


def drawn(random: Random, keys: Sequence[str]) -> list[str]:
    return random.sample(keys, min(len(keys), random.randint(1, _MOST_KEYS)))


def topics_of(keys: Sequence[str]) -> list[str]:
    return sorted({key.rpartition("/")[0] for key in keys})


def other_replicas(random: Random, replicas: Sequence[int], brokers: Sequence[int]) -> list[int]:
    """Draw a different replica list of the same length, with at most one process of each node, if there is one."""
    nodes = set(map(node_of, brokers))
    if len(brokers) < 2:
        return list(replicas)
    while True:
        chosen = random.sample(list(brokers), len(replicas))
        # A partition that is being moved may have more replicas than there are nodes.
        is_spread = len(set(map(node_of, chosen))) == min(len(chosen), len(nodes))
        if is_spread and chosen != list(replicas):
            return chosen


def next_first(replicas: Sequence[int], leader: int) -> list[int]:
    """Rotate the replicas so that the one after the leader comes first."""
    if leader not in replicas:
        return [*replicas[1:], *replicas[:1]]
    start = (list(replicas).index(leader) + 1) % len(replicas)
    return [*replicas[start:], *replicas[:start]]


def names(codes: Mapping[str, ErrorCode]) -> dict[str, str]:
    return {key: code.name for key, code in codes.items()}
