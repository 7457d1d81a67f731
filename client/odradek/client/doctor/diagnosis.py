"""The rules of `odradek doctor`: they turn facts about a cluster into findings, without I/O.

A finding is critical where something does not work now, a warning where it works and is at risk, and a note where one
should only know. Each says what is wrong and what to do.

A finding names the alert of deploy/monitoring/alerts.yaml that has the same condition, if there is one. Advice has
commands in backquotes, which the console offers to copy: a name that a client chose gets there only by `command_for`.

Further rules are in `disk_rules`, `link_rules`, `queue_rules`, `tier_rules` and, for backups, `progress_rules`.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain, pairwise
from typing import TYPE_CHECKING, Final

from odradek.client.doctor.disk_rules import (
    filling_disks,
    refusing_disks,
    slow_disks,
    slow_fsyncs,
    temporary_directories,
)
from odradek.client.doctor.facts import DoctorFinding, Facts, GroupSample, Severity, command_for
from odradek.client.doctor.link_rules import (
    controller_elsewhere,
    cut_off_nodes,
    link_findings,
    out_of_service,
)
from odradek.client.doctor.progress_rules import progress_findings
from odradek.client.doctor.queue_rules import NEWS_MS, queue_findings
from odradek.client.doctor.tier_rules import tier_findings
from odradek.client.text.quantities import format_duration_ms
from odradek.client.text.wording import counted, few, printable
from odradek.common.addresses import format_address, is_loopback, is_wildcard, split_address
from odradek.common.slices import Steps, finish
from odradek.proto.amqp.names import PREFIXES

if TYPE_CHECKING:
    from odradek.client.descriptions import NodeStatus

SEVERITIES: Final[tuple[Severity, ...]] = ("critical", "warning", "note")
_AMQP_RULE: Final = "odradek.amqp.authorization"

#: A voter counts as down if the quorum leader has had no contact with it for longer than this.
VOTER_SILENT_MS: Final = 5_000
CLOCK_SKEW_MS: Final = 500
CLOCK_SKEW_CRITICAL_MS: Final = 30_000
#: A group that rebalances this often while it is watched gets a warning.
FLAPS: Final = 2
#: So does one whose last five rebalances, all that a coordinator keeps, are this recent, and show as many returns.
RECENT_MS: Final = 60_000
#: So does one that waits this long for a member. A few heartbeat intervals are normal.
LONG_WAIT_MS: Final = 30_000
#: The age of a group's first unread record from which it is reported.
GROUP_BEHIND_MS: Final = 15 * 60_000
#: A transaction gets a note when it is this old, and a warning when it has exceeded its timeout by as much.
LONG_TRANSACTION_MS: Final = 60_000

CERTIFICATE_ALERT: Final = "OdradekCertificateExpires"
AFTER_LOSS: Final = (
    "If its data is lost for good, give up the records that only it had: with `odradek cluster elect-leaders --unclean`"
    " where another replica lives, else by starting it with an empty disk and `--lost-directory`."
)


_Found = Iterator[DoctorFinding | None]
"""The findings of a rule whose work grows with the cluster. At None it may pause."""


def diagnose(facts: Facts) -> list[DoctorFinding]:
    """Apply all rules to the facts, and return the findings, the most severe first."""
    return finish(diagnose_in_steps(facts))


def diagnose_in_steps(facts: Facts) -> Steps[list[DoctorFinding]]:
    """Do the work of `diagnose` as a generator for `common/slices`."""
    again = "Run `odradek doctor` again when the node can be reached, as a user who may see this."
    found: dict[Severity, list[DoctorFinding]] = {severity: [] for severity in SEVERITIES}
    for finding in chain(
        refusing_disks(facts),  # these three come first, because they cause many of the others
        link_findings(facts),
        slow_disks(facts),
        _nodes(facts),
        _quorum(facts),
        _shards(facts),
        outdated_settings(facts.statuses, {one.node_id for one in facts.statuses if one.is_voter}),
        _listeners(facts),
        _partitions(facts),
        _replication(facts),
        _default_replicas(facts),
        _unfinished(facts),
        progress_findings(facts),
        _groups(facts),
        _lags(facts),
        _queues(facts),
        _transactions(facts),
        tier_findings(facts),
        temporary_directories(facts),
        filling_disks(facts),
        _storage(facts),
        slow_fsyncs(facts),
        _clocks(facts),
        _cores(facts),
        _security(facts),
        (DoctorFinding("note", "unknown", "-", sentence, again) for sentence in facts.unknown),
    ):
        if finding is not None:
            found[finding.severity].append(finding)
        yield
    return list(chain(*found.values()))


def node_failures(facts: Facts) -> list[DoctorFinding]:
    """Return the findings for which a running node refuses writes: its disks, and certificates that have expired."""
    expired = (one for one in facts.security if one.check == "certificate" and one.severity == "critical")
    return [*refusing_disks(facts), *expired]


def tls_failure(subject: str, message: str) -> DoctorFinding:
    """Build the finding for a node with which the TLS handshake fails."""
    advice = (
        "Replace the file of ssl.keystore.location on that node. The node needs no restart."
        if "expired" in message
        else "Check --tls-ca, --tls-cert and --tls-key, the dates of these certificates, and the log of the node."
    )
    alert = CERTIFICATE_ALERT if "expired" in message else ""
    return DoctorFinding("critical", "certificate", subject, f"TLS fails with {message}.", advice, alert)


def _nodes(facts: Facts) -> Iterator[DoctorFinding]:
    if (controller_id := controller_elsewhere(facts)) is not None:
        yield DoctorFinding(
            "note", "unknown", "-",
            f"These findings come from node {facts.answered_by}, which is cut off from the active controller, node"
            f" {controller_id}. What it knows of nodes and partitions may be outdated.",
            "Ask another node too.",
        )  # fmt: skip
    elif facts.controller_id < 0 and facts.nodes:
        yield DoctorFinding(
            "critical", "controller", "cluster",
            "No node is the active controller: topics cannot be changed, and partitions get no new leaders.",
            "Start nodes until more than half of the voters run and reach each other at their controller listeners.",
            "OdradekNoController",
        )  # fmt: skip
    running = out_of_service(facts)
    for node in facts.nodes:
        if not node.alive and node.node_id not in running:
            yield DoctorFinding(
                "warning", "node", f"node {node.node_id}",
                f"Node {node.node_id} is registered, but the controller receives no heartbeats from it.",
                "Start it. If it runs, read its log, and check whether it can reach the other nodes. If it is gone for"
                f" good: `odradek cluster decommission {node.node_id}`.",
                "OdradekBrokerDown",
            )  # fmt: skip


def _quorum(facts: Facts) -> Iterator[DoctorFinding]:
    # Voters that do not answer count as down before the leader misses them.
    down = {one.node_id for one in facts.statuses if not one.reachable}
    down -= {one.node_id for one in facts.conditions}
    voters = facts.voters
    if voters is None:
        if controller_elsewhere(facts) is None:
            yield _silent_quorum(facts.controller_id, down)
        return
    count = len(voters)
    lost = [one for one in voters if one.node_id in down or not 0 <= one.last_heard_ms <= VOTER_SILENT_MS]
    if lost:
        yield _lost_voters(count, [one.node_id for one in lost], cut_off_nodes(facts))
    for voter in voters:
        if voter not in lost and not voter.current:
            yield DoctorFinding(
                "note", "quorum", f"node {voter.node_id}",
                f"Voter {voter.node_id} is behind the leader of the quorum.",
                "It catches up by itself; if it does not, its disk or its network is too slow.",
            )  # fmt: skip
    if count == 1:
        yield DoctorFinding(
            "note", "quorum", "metadata quorum",
            "There is one voter: if its disk is lost, the cluster is lost.",
            "Fine for development. Otherwise run three nodes (docs/operate/cluster.md).",
        )  # fmt: skip
    elif count % 2 == 0 and count:
        yield DoctorFinding(
            "note", "quorum", "metadata quorum",
            f"There are {count} voters, and no more of them may fail than of {count - 1}.",
            "Use an odd number of voters.",
        )  # fmt: skip


def _silent_quorum(controller_id: int, down: Collection[int]) -> DoctorFinding:
    silent = ", ".join(map(str, sorted(down)))
    who = f" Nodes {silent} do not answer." if len(down) > 1 else f" Node {silent} does not answer."
    if controller_id < 0:
        return DoctorFinding(
            "critical", "quorum", "metadata quorum",
            f"The metadata quorum has no leader.{who if down else ''}",
            "More than half of the voters have to run and reach each other: start those that are down.",
            "OdradekNoController",
        )  # fmt: skip
    return DoctorFinding(
        "critical" if down else "warning", "quorum", "metadata quorum",
        f"The metadata quorum did not answer in time.{who if down else ''}",
        f"Its last known leader is node {controller_id}. If this stays, check the load of that node,"
        " and that more than half of the voters run.",
    )  # fmt: skip


def _lost_voters(count: int, lost: Collection[int], cut_off: set[int]) -> DoctorFinding:
    living, needed = count - len(lost), count // 2 + 1
    names = ", ".join(map(str, lost))
    remedy = f"Mend the links of node {names}" if cut_off.issuperset(lost) else f"Bring back node {names}"
    if count > 1 and living <= needed:
        return DoctorFinding(
            "warning" if living == needed else "critical", "quorum", "metadata quorum",
            f"{living} of {count} voters answer and {needed} are needed: if one more fails, nothing can be changed."
            if living == needed else f"Only {living} of {count} voters answer, and {needed} are needed.",
            f"{remedy} before any other node is restarted.",
            "OdradekVoterDown",
        )  # fmt: skip
    return DoctorFinding(
        "warning", "quorum", "metadata quorum",
        f"Of {count} voters {len(lost)} do not answer (node {names}); {living - needed} more may fail.",
        f"{remedy}.",
        "OdradekVoterDown",
    )  # fmt: skip


def _shards(facts: Facts) -> Iterator[DoctorFinding]:
    if facts.leaderless_shards:
        yield DoctorFinding(
            "critical", "shard", few([f"shard {one}" for one in facts.leaderless_shards]),
            f"No node leads {counted(len(facts.leaderless_shards), 'coordinator shard')}: the groups, queues and"
            " transactions there cannot go on.",
            "An election takes a few seconds. If this stays, start the voters that are down, and read the logs of the"
            " others.",
            "OdradekShardWithoutLeader",
        )  # fmt: skip


def voter_addresses(nodes: Iterable[NodeStatus], voters: Collection[int]) -> str:
    """Return the value of controller.quorum.bootstrap.servers that names these voters."""
    return ",".join(one.controller_address or "HOST:PORT" for one in nodes if one.node_id in voters)


def outdated_settings(nodes: Collection[NodeStatus], voters: set[int]) -> Iterator[DoctorFinding]:
    """Find the nodes whose settings do not fit the voters. That matters when they start with an empty disk."""
    advice = (
        f"In the settings there, set controller.quorum.bootstrap.servers={voter_addresses(nodes, voters)}, and delete"
        " controller.quorum.voters."
    )
    for one in nodes:
        if one.founds_alone and voters - {one.node_id}:
            yield DoctorFinding(
                "warning", "settings", f"node {one.node_id}",
                f"The settings of node {one.node_id} name no other controller: with an empty disk it would found a"
                " second cluster, and take writes that this cluster never gets.",
                f"{advice} Then restart the node.",
            )  # fmt: skip
    lists = {
        one.node_id: set(one.listed_voters) for one in nodes if one.listed_voters and not one.founds_alone
    }
    if names := ", ".join(str(node) for node in lists if lists[node] != voters):
        yield DoctorFinding(
            "note", "settings", f"node {names}",
            f"The list of voters of node {names} is outdated. A node that starts with an empty disk, or is no"
            " controller, may not find the cluster by it.",
            f"{advice} That takes effect at the next start.",
        )  # fmt: skip


_WHY_NOT_DIALED: Final = {
    "other cluster": (
        "from here that is a node of another cluster",
        "Advertise the port under which this node is published.",
    ),
    "unresolved": (
        "its name cannot be resolved from here",
        "Advertise a name or an address that clients can resolve, or give clients that name (DNS, /etc/hosts).",
    ),
    "refused": (
        "nothing listens there",
        "Start the node, or advertise the port that clients reach: behind Docker or NAT that is the published port,"
        " not the one inside.",
    ),
    "timeout": (
        "nothing answers there",
        "Look for a firewall, or for an address of an internal network that clients outside cannot reach.",
    ),
}


def _listeners(facts: Facts) -> Iterator[DoctorFinding]:
    dead = {node.node_id for node in facts.nodes if not node.alive}
    is_local = is_loopback(split_address(facts.server)[0])
    answering = [one for one in facts.listeners if one.failure is None and one.name != "GRPC"]
    reached = {one.node_id for one in answering}
    reached_by_network = {one.node_id for one in answering if not is_loopback(one.host)}
    users = Counter((one.host, one.port) for one in facts.listeners if one.node_id not in dead)
    for one in facts.listeners:
        address = format_address(one.host, one.port)
        subject = f"node {one.node_id} {one.name}"
        setting = "odradek.grpc.advertised.listener" if one.name == "GRPC" else "advertised.listeners"
        if is_wildcard(one.host):
            yield DoctorFinding(
                "critical", "listener", subject,
                f"Node {one.node_id} advertises {address}, which is not the address of a machine:"
                " clients cannot connect to it.",
                f"Set {setting} of node {one.node_id} to a name or address that clients can connect to.",
            )  # fmt: skip
        elif users[one.host, one.port] > 1 and one.node_id not in dead:
            yield DoctorFinding(
                "critical", "listener", subject,
                f"Node {one.node_id} advertises {address}, and another node does too: clients reach only one of them.",
                f"Set {setting} of each node to its own address.",
            )  # fmt: skip
        elif one.failure == "unresolved" and is_local and one.node_id in reached and one.name != "GRPC":
            yield DoctorFinding(
                "note", "listener", subject,
                f"Node {one.node_id} advertises {address}, a name that is unknown here. Another listener answers.",
                "Fine if this listener is for a network of containers.",
            )  # fmt: skip
        elif (
            one.failure and is_loopback(one.host) and one.node_id in reached_by_network and one.name != "GRPC"
        ):
            yield DoctorFinding(
                "note", "listener", subject,
                f"Node {one.node_id} advertises {address}, which does not answer here. Another listener does.",
                "Fine if this is a container, and that listener is for its host.",
            )  # fmt: skip
        elif one.failure is not None and one.node_id not in dead:
            why, advice = _WHY_NOT_DIALED.get(
                one.failure, (one.failure, "Check whether this address is right.")
            )
            effect = (
                "depend on another node to forward their calls"
                if one.name == "GRPC"
                else "connect and then fail"
            )
            yield DoctorFinding(
                "critical", "listener", subject,
                f"Node {one.node_id} advertises {address}, and {why}. Clients use this address after"
                f" their first connection, so they {effect}.",
                f"{advice} The setting is {setting}.",
            )  # fmt: skip
        elif is_loopback(one.host) and not is_local:
            yield DoctorFinding(
                "critical", "listener", subject,
                f"Node {one.node_id} advertises {address}: on another machine this is the address of"
                " that machine itself.",
                f"Set {setting} of node {one.node_id} to a name or address that other machines can connect to.",
            )  # fmt: skip


def _partitions(facts: Facts) -> _Found:
    """Group partitions by their out-of-sync brokers, so that one broken broker gives one finding. A leaderless
    partition is grouped by its last ISR, because only those brokers can become its leader."""
    leaderless: dict[tuple[int, ...], list[str]] = defaultdict(list)
    below: dict[tuple[int, ...], list[str]] = defaultdict(list)
    under: dict[tuple[int, ...], list[str]] = defaultdict(list)
    for one in facts.partitions:
        if one.leader_id < 0:
            leaderless[one.in_sync_replicas or one.replicas].append(one.name)
        elif one.min_in_sync is not None and len(one.in_sync_replicas) < one.min_in_sync:
            below[one.missing].append(one.name)
        elif one.missing:
            under[one.missing].append(one.name)
        yield None
    remedies = _known_remedies(facts)
    for missing, remedy, some in _by_missing(leaderless, remedies):
        yield DoctorFinding(
            "critical", "partition", few(some),
            f"{_count(some)} no leader and can neither be read nor written: the replicas that may lead are on"
            f" {missing}.",
            remedy or f"Start {missing}. {AFTER_LOSS}",
            "OdradekPartitionsOffline",
        )  # fmt: skip
    for missing, remedy, some in _by_missing(below, remedies):
        yield DoctorFinding(
            "critical", "partition", few(some),
            f"{_count(some)} fewer in-sync replicas than min.insync.replicas: writes with acks=all are rejected."
            f" Missing: {missing}.",
            remedy or f"Bring {missing} back and let it catch up.",
            "OdradekPartitionsUnderMinIsr",
        )  # fmt: skip
    for missing, remedy, some in _by_missing(under, remedies):
        yield DoctorFinding(
            "warning", "partition", few(some),
            f"{_count(some)} fewer in-sync replicas than replicas: they are under-replicated. Missing: {missing}.",
            remedy or f"Bring {missing} back. If it runs, its disk is full or it is too slow: look at its disk and"
            " network (replica.lag.time.max.ms).",
            "OdradekPartitionsUnderReplicated",
        )  # fmt: skip


def _known_remedies(facts: Facts) -> dict[int, str]:
    """Return advice for the running nodes whose replicas are missing for a cause that another finding names."""
    remedies = {
        one.node_id: f"The replicas of node {one.node_id} catch up by themselves when its disk is quick again."
        for one in facts.storage
        if any(path in one.left_isrs and path not in one.unwritable for path in one.slow_ms)
    }
    for node_id in out_of_service(facts):
        remedies[node_id] = (
            f"The replicas of node {node_id} catch up by themselves when it is in service again."
        )
    return remedies


def _unfinished(facts: Facts) -> Iterator[DoctorFinding]:
    """Find what a restore or a decommission has begun. That may still run, or have been interrupted."""
    if facts.restoring:
        yield DoctorFinding(
            "critical", "restore", few(facts.restoring),
            f"{_topics(facts.restoring)} only a part of a backup: producers wait until the restore has ended.",
            "Unless `odradek backup restore` still runs, repeat it with the same options, or delete these topics.",
        )  # fmt: skip
    for node_id in (one.node_id for one in facts.statuses if one.cordoned):
        yield DoctorFinding(
            "note", "node", f"node {node_id}",
            f"Node {node_id} is cordoned, so it gets no new replicas.",
            f"Finish with `odradek cluster decommission {node_id}`, or keep the node with `odradek config delete"
            f" node:{node_id} cordoned.log.dirs`.",
        )  # fmt: skip


def _default_replicas(facts: Facts) -> Iterator[DoctorFinding]:
    """Find a cluster of several hosts that has kept the default of the releases before 0.6.0."""
    hosts = {min((node.node_id, *node.same_host_ids)) for node in facts.nodes}
    if facts.defaults_to_one_replica and len(hosts) > 1:
        yield DoctorFinding(  # only a note, because `_replication` warns as soon as there is such a topic
            "note", "replication", "cluster",
            f"A new topic gets one replica by default, although the cluster has {len(hosts)} hosts.",
            f"Set default.replication.factor={min(len(hosts), 3)} on all nodes, the controllers too.",
        )  # fmt: skip


def _replication(facts: Facts) -> _Found:
    """Find topics with too few replicas to survive the loss of a node. A single host is not checked."""
    hosts = {node.node_id: min((node.node_id, *node.same_host_ids)) for node in facts.nodes}
    if len(set(hosts.values())) < 2:
        return
    topics: dict[str, dict[str, None]] = defaultdict(dict)
    for one in facts.partitions:
        if len(one.replicas) == 1:
            topics["single"][one.topic] = None
        elif len(one.replicas) <= (one.min_in_sync or 1):
            topics["tight"][one.topic] = None
        if len({hosts.get(replica, replica) for replica in one.replicas}) < len(one.replicas):
            topics["together"][one.topic] = None
        if one.min_in_sync is None:
            topics["hidden"][one.topic] = None
        yield None
    if single := sorted(topics["single"]):
        yield DoctorFinding(
            "warning", "replication", few(single),
            f"{_topics(single)} partitions with one replica: they are offline while its node is down, and lost with"
            " its disk.",
            "Give them more replicas with `odradek topic set-replicas TOPIC N`.",
        )  # fmt: skip
    if tight := sorted(topics["tight"]):
        yield DoctorFinding(
            "warning", "replication", few(tight),
            f"{_topics(tight)} partitions with no more replicas than min.insync.replicas: writes with acks=all are"
            " rejected while one of their nodes is down.",
            "Give them more replicas with `odradek topic set-replicas TOPIC N`, or lower min.insync.replicas.",
        )  # fmt: skip
    if together := sorted(topics["together"]):
        yield DoctorFinding(
            "warning", "replication", few(together),
            f"{_topics(together)} partitions with several replicas on one host, which fail together.",
            "Spread them over the hosts with `odradek cluster reassign`, unless they are being moved.",
        )  # fmt: skip
    if hidden := sorted(topics["hidden"]):
        yield DoctorFinding(
            "note", "unknown", few(hidden),
            "Could not look at min.insync.replicas: writes with acks=all may be rejected now, or when a node stops.",
            "Run `odradek doctor` again as a user with DescribeConfigs on the topics.",
        )  # fmt: skip


def _topics(names: Sequence[str]) -> str:
    return f"Topic {names[0]} has" if len(names) == 1 else f"{len(names)} topics have"


def _count(partitions: Sequence[str]) -> str:
    return "1 partition has" if len(partitions) == 1 else f"{len(partitions)} partitions have"


def _by_missing(
    grouped: Mapping[tuple[int, ...], list[str]], remedies: Mapping[int, str]
) -> Iterator[tuple[str, str, list[str]]]:
    """Yield the names of the missing nodes, their remedies if all have one, and the partitions."""
    for nodes, some in sorted(grouped.items()):
        names = ("node " if len(nodes) == 1 else "nodes ") + ", ".join(map(str, nodes))
        is_explained = all(node in remedies for node in nodes)
        yield names, " ".join(remedies[node] for node in nodes) if is_explained else "", some


def _groups(facts: Facts) -> _Found:
    samples: dict[str, list[GroupSample]] = defaultdict(list)
    for sample in facts.groups:
        # The members of an AMQP queue's group are nodes, which join and leave as clients ask for messages.
        if not (sample.type == "share" and sample.group_id.startswith(PREFIXES)):
            samples[sample.group_id].append(sample)
    watched = format_duration_ms(facts.watched_ms)
    for group_id, seen in sorted(samples.items()):
        yield None
        name = printable(group_id)
        joined = {member for sample in seen for member in sample.members}
        steady = frozenset.intersection(*(sample.members for sample in seen))
        flaps, last = _changes(seen), seen[-1]
        member = f"member {printable(last.waited_for)}" if last.waited_for else "a member"
        if flaps >= FLAPS or (len(last.recent_causes) >= 5 and _returns(last) >= FLAPS):
            often = f"about {flaps} times in {watched} ({len(joined)} members seen, {len(steady)} of them all the time)"
            if flaps < FLAPS:
                often = f"{len(last.recent_causes)} times or more in the last {format_duration_ms(RECENT_MS)}"
            yield DoctorFinding(
                "warning", "group", name,
                f"Group {name} rebalanced {often}."
                + (" It reads little during a rebalance." if last.type == "classic" else ""),
                "Either members crash and restart (read their logs), or they take longer for the records of a poll than"
                " max.poll.interval.ms allows: let them fetch fewer, or raise the limit. With group.instance.id a"
                " restart causes no rebalance.",
            )  # fmt: skip
        elif len(seen) > 2 and all("rebalance" in sample.state for sample in seen):
            yield DoctorFinding(
                "warning", "group", name,
                f"Group {name} has been rebalancing for {watched}: {member} does not rejoin.",
                "Find the member that is busy or hangs. The coordinator removes it after its max.poll.interval.ms.",
                "OdradekRebalanceStuck",
            )  # fmt: skip
        elif last.waited_ms >= LONG_WAIT_MS:
            yield DoctorFinding(
                "warning", "group", name,
                f"A rebalance of group {name} has waited {format_duration_ms(last.waited_ms)} for {member}.",
                "See whether that member is busy or hangs. The coordinator removes it after its max.poll.interval.ms.",
                "OdradekRebalanceStuck",
            )  # fmt: skip
        elif (len(seen) > 2 or last.rebalancing_ms >= LONG_WAIT_MS) and all(
            one.state == "not_ready" for one in seen
        ):
            yield DoctorFinding(
                "warning", "group", name,
                f"Streams group {name} gets no tasks: topics are missing, or have the wrong number of partitions.",
                f"{command_for('group describe', group_id)} lists its source topics. The application's log names the"
                " cause.",
            )  # fmt: skip
    if facts.skipped_groups:
        yield DoctorFinding(
            "note", "unknown", printable(few(facts.skipped_groups)),
            f"There are too many groups to look at all: left out {len(facts.skipped_groups)}.",
            "Look at one with `odradek doctor --group GROUP`.",
        )  # fmt: skip


def _returns(sample: GroupSample) -> int:
    """Estimate from a running group's recent rebalances how often a member has gone and come back."""
    joins = sample.recent_causes.count("member_joined")
    losses = sum(map(sample.recent_causes.count, ("member_left", "session_timeout", "rebalance_timeout")))
    # A member that is removed during a rebalance begins none of its own.
    return max(min(joins, losses), joins - len(sample.members)) if sample.members else 0


def _changes(seen: Sequence[GroupSample]) -> int:
    """Estimate how often a group rebalanced: from its generations if known, else from changes of members and state."""
    generations = [sample.generation for sample in seen if sample.generation > 0]
    if len(generations) > 1:
        # The epoch of other types rises with each member, so a group that only grows or shrinks is not flapping.
        resized = 0 if seen[-1].type == "classic" else abs(len(seen[-1].members) - len(seen[0].members))
        return max(generations) - min(generations) - resized
    pairs = list(pairwise(seen))
    members = sum(before.members != after.members for before, after in pairs)
    began = sum("rebalance" in after.state and "rebalance" not in before.state for before, after in pairs)
    return max(members, began)


def _lags(facts: Facts) -> _Found:
    """Find groups that are far behind. One without members is only a note: it may be a job that runs once a day."""
    has_members = {sample.group_id: bool(sample.members) for sample in facts.groups}
    for one in facts.lags:
        yield None
        name, is_running = printable(one.group_id), has_members.get(one.group_id, False)
        if one.behind_ms < GROUP_BEHIND_MS <= one.uncertain_behind_ms:
            yield DoctorFinding(
                "note", "lag", name,
                f"Group {name} has no commit in partitions of {one.topic} that hold"
                f" {counted(one.uncertain_records, 'record')}, the first"
                f" {format_duration_ms(one.uncertain_behind_ms)} old. The node cannot tell whether its consumers"
                f" {'hang' if is_running else 'stopped before them'}, or began at the end.",
                "With auto.offset.reset=latest they need not read these records. Otherwise see why they commit"
                f" nothing: {command_for('group describe', one.group_id)} lists the partitions and their members.",
                "OdradekGroupStalled",
            )  # fmt: skip
        if one.behind_ms < GROUP_BEHIND_MS:
            continue
        lag = f"up to {one.records}" if one.uncertain_records else one.records
        yield DoctorFinding(
            "warning" if is_running else "note", "lag", name,
            f"Group {name} has a lag of {lag} in {one.topic}, and its first unread record is"
            f" {format_duration_ms(one.behind_ms)} old.",
            f"{command_for('group describe', one.group_id)} names the member of each partition: see whether it hangs,"
            " fails or is too slow." if is_running else
            f"Start its consumers. If they are gone for good, {command_for('group delete', one.group_id)} removes it.",
            "OdradekGroupStalled",
        )  # fmt: skip


def _queues(facts: Facts) -> _Found:
    for queue in facts.queues:
        yield None
        yield from queue_findings(queue, facts.now_ms)
    for topic in facts.growing_letter_topics:
        yield DoctorFinding(
            "warning", "dead-letters", topic,
            f"Consumers have written dead letters to topic {topic} within the last {format_duration_ms(NEWS_MS)}.",
            f"Their headers have the reasons. Then {command_for('topic redrive', topic)} publishes them again.",
            "OdradekDeadLetterTopicGrows",
        )  # fmt: skip


def _transactions(facts: Facts) -> _Found:
    """Find transactions that hold up consumers. One that its coordinator will still abort in time is only a note."""
    for one in facts.transactions:
        yield None
        name = printable(one.transactional_id)
        age_ms = facts.now_ms - one.start_time_ms
        problem = (
            f"Transaction {name} has been unfinished for {format_duration_ms(age_ms)}, with a timeout of"
            f" {format_duration_ms(one.timeout_ms)}: consumers with read_committed cannot read past it."
        )
        if age_ms - one.timeout_ms > LONG_TRANSACTION_MS:
            describe = command_for("transaction describe", one.transactional_id, "ID")
            advice = f"{describe} lists its partitions. It ends when all of them take writes."
            yield DoctorFinding("warning", "transaction", name, problem, advice, "OdradekTransactionHangs")
        elif age_ms > LONG_TRANSACTION_MS:
            abort = command_for("transaction abort", one.transactional_id, "ID")
            advice = f"If its producer is gone, {abort} ends it."
            yield DoctorFinding("note", "transaction", name, problem, advice)


def _storage(facts: Facts) -> Iterator[DoctorFinding]:
    for node in facts.storage:
        if node.uncompacted:
            yield DoctorFinding(
                "warning", "compaction", f"node {node.node_id}",
                f"Node {node.node_id} could not compact {few(node.uncompacted)}: its disk is full, or a log is"
                " damaged.",
                "The node's log says which. It tries again by itself.",
                "OdradekCompactionFails",
            )  # fmt: skip
        if node.has_slow_crc:
            yield DoctorFinding(
                "warning", "checksum", f"node {node.node_id}",
                f"Node {node.node_id} computes checksums in pure Python, so writes need many times the CPU:"
                " google-crc32c lacks its C extension.",
                "In the node's environment, run `pip install --force-reinstall --only-binary :all: google-crc32c`, and"
                " restart the node. If there is no wheel, use a Python and a platform that have one.",
            )  # fmt: skip


def _security(facts: Facts) -> Iterable[DoctorFinding]:
    """Return the nodes' own findings. One that belongs to the cluster comes from each node, and is shown once."""
    return dict.fromkeys(map(_without_node, facts.security))


def _without_node(finding: DoctorFinding) -> DoctorFinding:
    subject = finding.subject.rpartition(" ")[2]
    is_of_cluster = subject == _AMQP_RULE or finding.check == "aws-attribute"
    return replace(finding, subject=subject) if is_of_cluster else finding


def _cores(facts: Facts) -> Iterator[DoctorFinding]:
    for node_id, why in sorted(facts.why_not_compiled.items()):
        if why:
            reason, _, advice = why.rpartition("; ")
            yield DoctorFinding(
                "note", "core", f"node {node_id}",
                f"Node {node_id} runs in pure Python, which is slower: {reason}.",
                f"On its machine, {advice}. Then restart the node.",
            )  # fmt: skip


def _clocks(facts: Facts) -> Iterator[DoctorFinding]:
    other = "here" if facts.clock_node_id is None else f"of node {facts.clock_node_id}"
    for one in facts.clocks:
        away = abs(one.ahead_ms) - one.uncertainty_ms
        if away < CLOCK_SKEW_MS:
            continue
        direction = "ahead of" if one.ahead_ms > 0 else "behind"
        yield DoctorFinding(
            "critical" if away >= CLOCK_SKEW_CRITICAL_MS else "warning", "clock", f"node {one.node_id}",
            f"The clock of node {one.node_id} is {format_duration_ms(abs(one.ahead_ms))} {direction} the clock"
            f" {other}: timestamps, retention by time and offsets by time are off by as much.",
            "Run an NTP client (chrony, systemd-timesyncd) on both machines.",
        )  # fmt: skip
