"""The arguments of the cluster tasks. The code of a task is imported only when it runs, so that `--help` is quick."""

from __future__ import annotations

import argparse
from functools import partial

from odradek.client.cli.output.confirming import add_yes
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes
from odradek.client.text.quantities import parse_size_bytes


def add_cluster_verbs(verbs: Verbs) -> None:
    decommission = verbs.add(
        "decommission",
        partial(_run, "decommission"),
        "remove nodes permanently, after moving their replicas to other nodes",
        output=True,
        examples="  odradek cluster decommission 4 --dry-run\n  odradek cluster decommission 4 5 --throttle 200MiB",
    )
    _add_nodes(decommission)
    _add_move_options(decommission)
    rebalance = verbs.add(
        "rebalance",
        partial(_run, "rebalance"),
        "spread replicas and leaders evenly, for example after adding a broker",
        output=True,
        examples="  odradek cluster rebalance --dry-run\n  odradek cluster rebalance orders",
    )
    completes(
        rebalance.add_argument(
            "topics", nargs="*", metavar="TOPIC", help="the topics to rebalance; default: all"
        ),
        "topic",
    )
    rebalance.add_argument(
        "--balance-only",
        action="store_true",
        help="copy only what an even spread needs; by default, replicas also move to their leader's neighbours in"
        " the ring of brokers, which makes small writes cheaper",
    )
    _add_move_options(rebalance)
    verbs.add_filled("voters", "list, add and remove the controllers that vote", _fill_voters)


def add_set_replicas(verbs: Verbs) -> None:
    parser = verbs.add(
        "set-replicas",
        partial(_run, "set-replicas"),
        "change the number of replicas of a topic",
        output=True,
        examples="  odradek topic set-replicas orders 3",
    )
    completes(parser.add_argument("topic", metavar="TOPIC", help="the topic's name"), "topic")
    parser.add_argument("count", type=int, metavar="N", help="replicas of each partition")
    _add_move_options(parser)


def _fill_voters(parser: CommandParser) -> None:
    verbs = Verbs(parser)
    verbs.add("list", partial(_run, "list"), "list the controllers, and show which of them vote", output=True)
    for name, text in (
        ("add", "give running controllers a vote in the quorum"),
        (
            "remove",
            "turn voting controllers into non-voting observers; to remove a node, use `cluster decommission`",
        ),
    ):
        change = verbs.add(name, partial(_run, name), text, examples=f"  odradek cluster voters {name} 4 5")
        _add_nodes(change)
        _add_confirmation(change)


def _add_nodes(parser: CommandParser) -> None:
    completes(
        parser.add_argument(
            "nodes", nargs="+", type=argument(_parse_node), metavar="NODE", help="ids of nodes"
        ),
        "node",
    )


def _add_move_options(parser: CommandParser) -> None:
    parser.add_argument(
        "--throttle", metavar="RATE", type=argument(parse_rate),
        help="limit each node's copying to this many bytes per second, such as 200MiB; off means no"
        " limit; default: odradek.reassignment.throttled.rate if it is set, otherwise 50MiB",
    )  # fmt: skip
    parser.add_argument(
        "--ignore-space",
        action="store_true",
        help="go ahead even if a disk seems too small for the replicas that it would receive",
    )
    _add_confirmation(parser)


def _add_confirmation(parser: CommandParser) -> None:
    parser.add_argument("--dry-run", action="store_true", help="show the plan, but change nothing")
    add_yes(parser)


def _parse_node(text: str) -> int:
    if not (text.isascii() and text.isdecimal() and len(text) <= 10 and int(text) < 2**31):
        raise ValueError(f"{text!r} is not a node id: write numbers with spaces between, such as 4 5")
    return int(text)


def parse_rate(text: str) -> int:
    """Parse bytes a second, such as `200MiB` or `10MB/s`. `off` and 0 give 0."""
    if text.lower() in ("off", "none"):
        return 0
    rate = parse_size_bytes(text.removesuffix("/s"))
    if 0 < rate < 1024:
        raise ValueError(f"{text!r} is only {rate} bytes a second: write a unit, such as {rate}MiB")
    return min(rate, 2**62)


async def _run(verb: str, options: argparse.Namespace) -> int:
    from odradek.client.cli.tasks import decommission, spreading, voters

    tasks = {
        "decommission": decommission.decommission,
        "rebalance": spreading.rebalance,
        "set-replicas": spreading.set_replicas,
        "list": voters.list_voters,
        "add": voters.add_voters,
        "remove": voters.remove_voters,
    }
    return await tasks[verb](options)
