"""Link faults: the proxy delays, drops, resets or replays the traffic of chosen links while a fault lasts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from random import Random
from typing import Final

from odradek.jepsen.db.cluster import ServerCluster
from odradek.jepsen.db.process_ids import node_of
from odradek.jepsen.nemesis.diversions import Diversions, Link, links_to
from odradek.jepsen.nemesis.targets import Target
from odradek.jepsen.proxy.behaviour import Behaviour, Hold, Pace, Replay, same
from odradek.proto.kafka.api import ApiKey

#: The listeners that speak Kafka's protocol. The others, and CONTROLLER, which carries Raft, pass as plain bytes.
KAFKA_LISTENERS: Final = ("CLIENT", "INTERNAL")


# -- what each kind of fault does (pure, but for the Random)


def framed(behaviour: Behaviour, link: Link) -> Behaviour:
    """Turn on framing if the link speaks Kafka's protocol, so that requests are counted and reset midway."""
    return replace(behaviour, frames=True) if link.listener in KAFKA_LISTENERS else behaviour


def slow(random: Random) -> Behaviour:
    """Draw a slow behaviour for one or both directions: jitter, stalls, low bandwidth, or a few bytes at a time."""
    delay_ms = random.uniform(5.0, 200.0)
    pace = random.choice(
        [
            Pace(delay_ms=delay_ms, jitter_ms=random.uniform(0.0, delay_ms / 2)),
            Pace(
                delay_ms=delay_ms / 4, stall=random.uniform(0.01, 0.3), stall_ms=random.uniform(50.0, 500.0)
            ),
            Pace(delay_ms=delay_ms / 4, bytes_per_s=random.choice([16_000, 125_000, 1_000_000])),
            Pace(dribble_bytes=random.choice([1, 7, 100]), dribble_ms=random.uniform(0.1, 2.0)),
        ]
    )
    both = same(pace, random.getrandbits(32))
    return random.choice([both, both, replace(both, down=Pace()), replace(both, up=Pace())])


def lossy(random: Random) -> Behaviour:
    """Draw a behaviour that loses 1 to 20 % of the TCP segments, with a delay of some milliseconds."""
    return same(
        Pace(delay_ms=random.uniform(0.5, 10.0), loss=random.uniform(0.01, 0.2)), random.getrandbits(32)
    )


def resetting(random: Random) -> Behaviour:
    return same(Pace(reset=random.uniform(0.02, 0.1)), random.getrandbits(32))


def silent(random: Random) -> Behaviour:
    """Draw a half-open behaviour, which silently drops the data of one or both directions."""
    return Behaviour(
        up=Pace(swallow=random.random() < 0.75), down=Pace(swallow=True), seed=random.getrandbits(32)
    )


# -- the faults


class _Fault:
    """The base of link faults. It applies the behaviours from `_wanted` at `start`, and removes them at `stop`."""

    name = ""

    def __init__(
        self, number: int, cluster: ServerCluster, random: Random, target: Target, diversions: Diversions
    ) -> None:
        self._number = number
        self._cluster = cluster
        self._random = random
        self._target = target
        self._diversions = diversions

    def start(self) -> Mapping[str, object]:
        struck = self._target.found(self._cluster, self._random)
        wanted = self._wanted(struck)
        got = self._diversions.divert(self._number, wanted)
        behaviours = {str(link): brief(wanted[link]) for link in got}
        return {
            "nodes": sorted({node_of(link.node) for link in got}),
            "links": behaviours,
            "refused": len(wanted) - len(got),
            **({} if got else {"did": False}),
        }

    def stop(self) -> Mapping[str, object]:
        return {"nodes": [], "counts": self._diversions.heal(self._number)}

    def _wanted(self, struck: Sequence[int]) -> Mapping[Link, Behaviour]:
        raise NotImplementedError

    def _some(self, links: Sequence[Link], most: int) -> list[Link]:
        """Draw one to `most` links, preferring those that no fault holds."""
        links = self._diversions.free(links) or list(links)
        return (
            self._random.sample(links, self._random.randint(1, max(1, min(most, len(links)))))
            if links
            else []
        )


def brief(behaviour: Behaviour) -> dict[str, object]:
    """Summarize a behaviour for the history, omitting the parts that have no effect."""
    told: dict[str, object] = {}
    for side, pace in (("up", behaviour.up), ("down", behaviour.down)):
        changed = {name: value for name in Pace.__slots__ if (value := getattr(pace, name))}
        if changed:
            told[side] = {
                name: round(value, 3) if isinstance(value, float) else value
                for name, value in changed.items()
            }
    if behaviour.holds:
        told["holds"] = [ApiKey(hold.api_key).name for hold in behaviour.holds]
    if behaviour.drop_every:
        told["drop_every"] = behaviour.drop_every
    if behaviour.replay is not None:
        told["replay"] = behaviour.replay.chance
    return told


class LinkSlow(_Fault):
    """Slows some links from clients and nodes to the targets."""

    name = "link-slow"

    def _wanted(self, struck: Sequence[int]) -> Mapping[Link, Behaviour]:
        links = self._some(links_to(self._cluster, struck), 4)
        return {link: slow(self._random) for link in links}


class LinkLossy(_Fault):
    """Simulates the loss of TCP segments on some links to the targets."""

    name = "link-lossy"

    def _wanted(self, struck: Sequence[int]) -> Mapping[Link, Behaviour]:
        links = self._some(links_to(self._cluster, struck), 4)
        return {link: lossy(self._random) for link in links}


class LinkSilent(_Fault):
    """Makes some links to the targets half-open: data is dropped, and connections never close."""

    name = "link-silent"

    def _wanted(self, struck: Sequence[int]) -> Mapping[Link, Behaviour]:
        links = self._some(links_to(self._cluster, struck), 2)
        return {link: silent(self._random) for link in links}


class ConnectionReset(_Fault):
    """Repeatedly resets connections on some links to the targets, in the middle of a frame or, with TLS, of a read."""

    name = "connection-reset"

    def _wanted(self, struck: Sequence[int]) -> Mapping[Link, Behaviour]:
        links = self._some(links_to(self._cluster, struck), 4)
        return {
            link: resetting(self._random) if self._cluster.ca else framed(resetting(self._random), link)
            for link in links
        }


class AcksDropped(_Fault):
    """Resets the connection in place of every n-th Produce response of the targets, and replays some requests."""

    name = "acks-dropped"

    def _wanted(self, struck: Sequence[int]) -> Mapping[Link, Behaviour]:
        every, seed = self._random.randint(2, 20), self._random.getrandbits(32)
        links = links_to(self._cluster, struck, ["CLIENT"])
        return {link: Behaviour(drop_every=every, replay=Replay(), seed=seed) for link in links}


#: What RequestDelayed draws from: the APIs that are held together, and who sends them.
DELAYED: Final[Mapping[str, tuple[tuple[ApiKey, ...], str]]] = {
    "produce": ((ApiKey.PRODUCE,), "CLIENT"),
    "replica-fetch": ((ApiKey.FETCH,), "INTERNAL"),
    "end-txn": ((ApiKey.END_TXN, ApiKey.PRODUCE), "CLIENT"),
}


class RequestDelayed(_Fault):
    """Delays single requests by 1 to 30 s, at most until `stop`, so that they may arrive after their client is gone."""

    name = "request-delayed"

    def _wanted(self, struck: Sequence[int]) -> Mapping[Link, Behaviour]:
        random = self._random
        case = random.choice(sorted(DELAYED))
        apis, listener = DELAYED[case]
        links = links_to(self._cluster, struck, [listener])
        if case == "replica-fetch":  # more at once would be an outage, which other faults are for
            leader = self._target._replace(aim="leader").processes(self._cluster, random)
            led = [link for link in links if link.node in leader]
            links = self._some(led or links, 1)
        chance = random.uniform(0.05, 1.0)
        holds = tuple(
            Hold(api.value, requests=random.randint(1, 3), chance=chance, cut_client=random.random() < 0.6)
            for api in apis
        )
        return {link: Behaviour(holds=holds, seed=random.getrandbits(32)) for link in links}


class StandingRetries:
    """The standing behaviour that drops every n-th Produce response of each node for the whole run."""

    def __init__(self, diversions: Diversions) -> None:
        self._diversions = diversions

    def counts(self) -> Mapping[str, int]:
        return self._diversions.standing_counts()

    def stop(self) -> Mapping[str, int]:
        """End the behaviour after the last fault, and return its counters."""
        return self._diversions.stand_no_more()


def standing_retries(
    cluster: ServerCluster, diversions: Diversions, every: int, seed: int = 0
) -> StandingRetries:
    """Force idempotent producers to retry throughout the run, and replay one request in fifty."""
    links = links_to(cluster, cluster.nodes, ["CLIENT"])
    behaviour = Behaviour(drop_every=every, replay=Replay(chance=0.02), seed=seed)
    diversions.stand(dict.fromkeys(links, behaviour))
    return StandingRetries(diversions)
