"""`odradek cluster`: info, health, brokers, partitions, reassign, elect-leaders, logdirs, quorum, unregister,
features; and from `cli/tasks` decommission, rebalance and voters."""

from __future__ import annotations

import argparse
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments.partitions import parse_move, parse_topic_partitions
from odradek.client.cli.cluster import features
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import complain, say, show, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes, leaf
from odradek.client.cli.running import report
from odradek.client.cli.tasks.arguments import add_cluster_verbs
from odradek.common.addresses import format_address

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.descriptions import Cluster, NodeStatus, PartitionOutcome
    from odradek.client.records import TopicPartition

_DETAILS: Final = {
    "health": """\
With `-o json`, the output includes these keys:

  healthy                 all nodes are up, and all quorums and partitions are fully in sync;
                          null if no problem was found, but a check could not run
  nodes_down              brokers that missed their heartbeats, and unreachable controllers
  nodes_out_of_service    brokers that run but serve no clients, as after a cut link
  cut_links               "1 -> 2" if node 1 cannot reach node 2, although both run
  nodes_with_slow_disks   brokers with a log directory whose syncs are slow
  controllers_lagging     voters that are behind on the metadata or a coordinator shard
  quorums_without_leader  "metadata", or coordinator shards such as "shard 3"
  any_node_may_stop       you can safely stop any one node
  nodes_that_may_stop     you can safely stop one of these nodes
  without                 the result of --without, and what would fail if the node stopped

A node can stop safely if a majority of the controllers stays up to date without it, and each of its
partitions keeps min.insync.replicas in-sync replicas. A single node never passes that check.

With ACLs, the command needs Describe and DescribeConfigs on the cluster and on all topics. It fails
if a check could not run.

A broker that has just crashed can count as running for up to broker.session.timeout.ms.""",
    "reassign": """\
In a terminal, the command asks for confirmation if a partition would get fewer replicas than it has
now, or fewer than min.insync.replicas. Without a terminal, the command prints a warning and moves
the partition anyway. If a node that is down blocks a move, --wait names the node and keeps waiting.""",
}


def fill(parser: CommandParser) -> None:
    leaf(parser, _info, output=True)
    verbs = Verbs(parser, _DETAILS)
    verbs._subparsers.required = False
    verbs.add(
        "info",
        _info,
        "show the cluster, its nodes and their versions (the same as plain `odradek cluster`)",
        output=True,
    )
    health = verbs.add(
        "health",
        _health,
        "check all nodes and partitions, and show which nodes can safely stop; exit with 1 if unhealthy",
        output=True,
        examples="  odradek cluster health\n  odradek cluster health --without 2 && systemctl restart odradek",
    )
    without = health.add_argument(
        "--without",
        type=int,
        metavar="NODE",
        help="check whether the cluster would keep working without this node; exit with 0 if so, and"
        " with 1 if not",
    )
    completes(without, "node")
    verbs.add("brokers", _brokers, "list the brokers with their versions and addresses", output=True)
    partitions = verbs.add(
        "partitions", _partitions, "list partitions with their leaders and replicas", output=True
    )
    completes(
        partitions.add_argument(
            "topics", nargs="*", metavar="TOPIC", help="the topics to show; default: all"
        ),
        "topic",
    )
    partitions.add_argument(
        "--unhealthy",
        action="store_true",
        help="only partitions without a leader, or with replicas that are not in sync",
    )
    add_cluster_verbs(verbs)
    _fill_reassign(verbs)
    _fill_elect_leaders(verbs)
    logdirs = verbs.add(
        "logdirs", _logdirs, "show the nodes' data directories and largest partitions", output=True
    )
    completes(
        logdirs.add_argument(
            "nodes", nargs="*", type=int, metavar="NODE", help="ids of nodes; default: all live nodes"
        ),
        "node",
    )
    logdirs.add_argument(
        "--partitions", action="store_true", help="show every partition, not only the largest"
    )
    verbs.add("quorum", _quorum, "show the state of the controllers that replicate the metadata", output=True)
    unregister = verbs.add(
        "unregister", _unregister, "remove a node that is permanently down and has no replicas"
    )
    completes(unregister.add_argument("node", type=int, metavar="NODE", help="the node's id"), "node")
    verbs.add_filled(
        "features",
        "list and raise feature levels, which turn on new capabilities after you upgrade all nodes",
        features.fill,
    )


def _fill_elect_leaders(verbs: Verbs) -> None:
    elect = verbs.add(
        "elect-leaders",
        _elect_leaders,
        "make each partition's first (preferred) replica its leader",
        output=True,
        examples="  odradek cluster elect-leaders\n  odradek cluster elect-leaders orders/0,2 --unclean",
    )
    completes(
        elect.add_argument(
            "partitions",
            nargs="*",
            metavar="TOPIC[/0,2]",
            type=argument(parse_topic_partitions),
            help="the topics or partitions; default: all",
        ),
        "topic",
    )
    elect.add_argument(
        "--unclean", action="store_true",
        help="if a partition has no leader, elect a replica even if it is not in sync; records that it lacks are LOST",
    )  # fmt: skip
    add_yes(elect)


def _fill_reassign(verbs: Verbs) -> None:
    reassign = verbs.add(
        "reassign",
        _reassign,
        "move partitions to other nodes, or list the moves in progress",
        output=True,
        examples="  odradek cluster reassign                                   the moves in progress\n"
        "  odradek cluster reassign orders/0:1,2,3 orders/1:2,3,1 --wait\n"
        "  odradek cluster reassign --cancel orders/0",
    )
    completes(
        reassign.add_argument(
            "moves",
            nargs="*",
            metavar="TOPIC/0:1,2,3",
            type=argument(parse_move),
            help="a partition and the ids of the nodes that should store it, the preferred leader first",
        ),
        "topic",
    )
    reassign.add_argument(
        "--cancel", metavar="TOPIC[/0]", type=argument(parse_topic_partitions), action="append", default=[],
        help="cancel a move; repeatable",
    )  # fmt: skip
    reassign.add_argument("--wait", action="store_true", help="wait until the moves are done")
    add_yes(reassign)


async def _statuses(admin: Admin) -> dict[int, NodeStatus]:
    """Ask all nodes. Empty if the user lacks Describe on the cluster."""
    from odradek.client.errors import OdradekError

    try:
        return {one.node_id: one for one in await admin.list_nodes()}
    except OdradekError as error:
        if error.status != "PERMISSION_DENIED":
            raise
        return {}


async def _node_rows(admin: Admin, cluster: Cluster) -> tuple[list[dict[str, Any]], list[dict[str, Any]]]:
    """Build the output rows of the brokers, and of the nodes that are only controllers."""
    nodes = await _statuses(admin)
    if not nodes and len(cluster.nodes) > 1:
        complain("the releases of all nodes are shown to a user with Describe on the cluster")
    brokers = [
        {
            "node": node.node_id,
            "alive": node.alive,
            "controller": node.node_id == cluster.controller_id,
            "rack": node.rack or None,
            "leaders": node.leader_count,
            "replicas": node.replica_count,
            "listeners": [f"{one.name}://{format_address(one.host, one.port)}" for one in node.listeners],
            **_status(nodes.get(node.node_id)),
        }
        for node in cluster.nodes
    ]
    for row in brokers:
        if not nodes and row["node"] == cluster.answered_by:
            row["version"] = cluster.version
    controllers = [
        {
            "node": one.node_id,
            "alive": one.reachable,
            "controller": one.node_id == cluster.controller_id,
            "listeners": [one.controller_address] if one.controller_address else [],
            **_status(one),
        }
        for one in nodes.values()
        if not one.is_broker
    ]
    return brokers, controllers


def _status(node: NodeStatus | None) -> dict[str, Any]:
    if node is None:
        return {"version": None, "roles": None}
    roles = {
        "broker": node.is_broker,
        "voter": node.is_voter,
        "observer": node.is_controller and not node.is_voter,
        "cordoned": node.cordoned,
    }
    version = node.version or None
    return {"version": version, "roles": [name for name, has in roles.items() if has]}


#: New columns go last, for scripts that count them.
_NODE_COLUMNS = (
    "node",
    "alive",
    "controller",
    "rack",
    "leaders",
    "replicas",
    "listeners",
    "roles",
    "version",
)


async def _info(options: argparse.Namespace) -> int:
    from odradek.client.cli.cluster.health import cluster_counts
    from odradek.client.cli.output.rendering import Table, properties

    async with open_admin(options) as admin:
        cluster = await admin.get_cluster()
        brokers, controllers = await _node_rows(admin, cluster)
    counts = cluster_counts(cluster)
    tables = [properties(counts), Table(brokers + controllers, _NODE_COLUMNS)]
    show(options, {**counts, "nodes": brokers, "controllers": controllers}, tables)
    return exits.OK


async def _brokers(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import Table

    async with open_admin(options) as admin:
        brokers, controllers = await _node_rows(admin, await admin.get_cluster())
    # Scripts take each item of the JSON list for a broker.
    show(options, brokers, [Table(brokers + controllers, _NODE_COLUMNS)])
    return exits.OK


async def _health(options: argparse.Namespace) -> int:
    from odradek.client.cli.cluster.health import health

    return await health(options)


async def _partitions(options: argparse.Namespace) -> int:
    rows: list[dict[str, Any]] = []
    codes = []
    async with open_admin(options) as admin:
        for topic in options.topics or [""]:
            try:
                async for one in admin.list_partitions(topic, only_unhealthy=options.unhealthy):
                    rows.append(  # noqa: PERF401  rows that arrived before an error are still shown
                        {
                            "topic": one.topic,
                            "partition": one.partition,
                            "leader": one.leader_id if one.leader_id >= 0 else None,
                            "epoch": one.leader_epoch,
                            "replicas": list(one.replicas),
                            "in_sync_replicas": list(one.in_sync_replicas),
                            "offline": list(one.offline_replicas),
                            "eligible": list(one.eligible_leader_replicas),
                            "adding": list(one.adding_replicas),
                            "removing": list(one.removing_replicas),
                        }
                    )
                codes.append(exits.OK)
            except Exception as error:
                codes.append(report(error, topic))
    columns = (
        "topic",
        "partition",
        "leader",
        "epoch",
        "replicas",
        "in_sync_replicas:ISR",
        "offline",
        "adding",
    )
    if rows or exits.worst(codes) == exits.OK:
        show_rows(options, rows, columns)
    return exits.worst(codes)


class _NamedPartitions:
    """Finds the partitions that arguments name, with one request for each topic."""

    def __init__(self, admin: Admin) -> None:
        self._admin = admin
        self._by_topic: dict[str, list[TopicPartition]] = {}

    async def of(self, topic: str, numbers: list[int] | None) -> list[TopicPartition]:
        """Return all partitions of a topic, or those in `numbers`. Raises CommandError if one does not exist."""
        from odradek.client.cli.arguments.resolving import partitions_of

        if topic not in self._by_topic:
            self._by_topic[topic] = await partitions_of(self._admin, topic)
        known = self._by_topic[topic]
        if numbers is None:
            return known
        if max(numbers) >= len(known):
            return await partitions_of(self._admin, topic, numbers)  # its error names the missing one
        return [known[number] for number in numbers]


async def _reassign(options: argparse.Namespace) -> int:
    from odradek.client.cli.cluster.reassignments import confirm_fewer_replicas, watch
    from odradek.client.cli.tasks.throttle import reset_throttle
    from odradek.client.errors import OdradekError

    changes: dict[TopicPartition, list[int] | None] = {}
    async with open_admin(options) as admin:
        partitions = _NamedPartitions(admin)
        for topic, numbers, nodes in options.moves:
            changes |= dict.fromkeys(await partitions.of(topic, numbers), nodes)
        moving = set()
        if options.cancel:
            moving = {(one.topic, one.partition) async for one in admin.list_reassignments()}
        for topic, numbers in options.cancel:
            named = await partitions.of(topic, numbers)
            # A whole topic means those of its partitions that move.
            changes |= dict.fromkeys(
                named if numbers else [one for one in named if one in moving] or named, None
            )
        code = exits.OK
        if changes:
            await confirm_fewer_replicas(
                options, admin, {tp: nodes for tp, nodes in changes.items() if nodes}
            )
            code = _show_outcomes(options, await admin.alter_reassignments(changes))
        if options.cancel:
            with suppress(OdradekError):  # cancelling needs no permission for settings
                await reset_throttle(admin)
        await watch(admin, set(changes), wait=options.wait)
        if changes:
            return code
        rows = [
            {
                "topic": one.topic,
                "partition": one.partition,
                "replicas": list(one.replicas),
                "adding": list(one.adding_replicas),
                "removing": list(one.removing_replicas),
            }
            async for one in admin.list_reassignments()
        ]
    show_rows(options, rows, ("topic", "partition", "replicas", "adding", "removing"))
    return exits.OK


def _show_outcomes(options: argparse.Namespace, outcomes: list[PartitionOutcome]) -> int:
    rows = [
        {
            "topic": one.topic,
            "partition": one.partition,
            "ok": one.error is None,
            "reason": one.error.reason if one.error else None,
            "message": one.error.message if one.error else None,
        }
        for one in outcomes
    ]
    show_rows(options, rows, ("topic", "partition", "ok", "reason", "message"))
    return exits.worst([exits.OK if row["ok"] else exits.FAILED for row in rows])


async def _elect_leaders(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        named = _NamedPartitions(admin)
        partitions = [tp for topic, numbers in options.partitions for tp in await named.of(topic, numbers)]
        if options.unclean and is_shown(options):
            from odradek.client.cli.output.deletion_previews import leaderless

            question = "Elect leaders that may lack acknowledged records?"
            confirm(options, await leaderless(admin, partitions), question)
        outcomes = await admin.elect_leaders(partitions, unclean=options.unclean)
    # A partition that already has the right leader is not shown, and is no failure.
    failed = [one for one in outcomes if one.error is None or one.error.reason != "ELECTION_NOT_NEEDED"]
    return _show_outcomes(options, failed)


async def _unregister(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        for node in (await admin.get_cluster()).nodes:
            if node.node_id == options.node and node.alive:
                raise exits.CommandError(f"node {node.node_id} is running: stop it first")
            if node.node_id == options.node and node.replica_count:
                raise exits.CommandError(
                    f"node {node.node_id} has replicas of {node.replica_count} partitions: move them to other nodes"
                    f" first (odradek cluster decommission {node.node_id})"
                )
        status = (await _statuses(admin)).get(options.node)
        is_observer = status is not None and status.is_controller and not status.is_voter
        if status and is_observer:
            if status.reachable:
                raise exits.CommandError(f"node {options.node} is running: stop it first")
            await admin.unregister_controller(options.node)
        if status and status.is_voter:
            complain(
                f"node {options.node} stays a voter: `odradek cluster decommission {options.node}` removes that too"
            )
        if not (status and is_observer) or status.is_broker:
            await admin.unregister_node(options.node)
    say(f"node {options.node}: removed")
    return exits.OK


async def _logdirs(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import Table
    from odradek.client.text.quantities import format_size

    rows: list[dict[str, Any]] = []
    codes = []
    async with open_admin(options) as admin:
        nodes = options.nodes or [node.node_id for node in (await admin.get_cluster()).nodes if node.alive]
        for node in nodes:
            try:
                rows += [
                    {
                        "node": node,
                        "path": one.path,
                        "error": str(one.error) if one.error else None,
                        "total_bytes": one.total_bytes,
                        "usable_bytes": one.usable_bytes,
                        "partitions": [
                            {
                                "topic": part.topic,
                                "partition": part.partition,
                                "size_bytes": part.size_bytes,
                                "offset_lag": part.offset_lag,
                            }
                            for part in sorted(one.partitions, key=lambda part: -part.size_bytes)
                        ],
                    }
                    async for one in admin.list_log_dirs(node)
                ]
                codes.append(exits.OK)
            except Exception as error:
                codes.append(report(error, f"node {node}"))
    summary = [
        {
            **row,
            "size": format_size(sum(part["size_bytes"] for part in row["partitions"])),
            "free": f"{format_size(row['usable_bytes'])} of {format_size(row['total_bytes'])}",
            "count": len(row["partitions"]),
        }
        for row in rows
    ]
    tables = [Table(summary, ("node", "path", "count:PARTITIONS", "size", "free", "error"))]
    if options.partitions:
        parts = [{"node": row["node"], **part} for row in rows for part in row["partitions"]]
        tables.append(Table(parts, ("node", "topic", "partition", "size_bytes", "offset_lag")))
    if rows or exits.worst(codes) == exits.OK:
        show(options, rows, tables)
    return exits.worst(codes)


async def _quorum(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import Table, properties

    async with open_admin(options) as admin:
        quorum = await admin.get_quorum()
    head = {"leader": quorum.leader_id, "term": quorum.term, "commit_index": quorum.commit_index}
    voters = [
        {
            "node": voter.node_id,
            "leader": voter.node_id == quorum.leader_id,
            "log_end_index": voter.log_end_index,
            "behind": max(0, quorum.commit_index - voter.log_end_index),
            "last_heard_ms": voter.last_heard_ms if voter.last_heard_ms >= 0 else None,
            "current": voter.current,
        }
        for voter in quorum.voters
    ]
    columns = ("node", "leader", "log_end_index", "behind", "last_heard_ms", "current")
    show(options, {**head, "voters": voters}, [properties(head), Table(voters, columns)])
    return exits.OK
