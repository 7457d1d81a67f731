"""`odradek topic redrive`: send dead letters back to their original topics."""

from __future__ import annotations

import argparse

from odradek.client.cli import exits
from odradek.client.cli.connecting.target import target_of
from odradek.client.cli.output.printing import say
from odradek.client.cli.output.progress import ProgressBar
from odradek.client.cli.parsing import CommandParser, completes, leaf


def fill(parser: CommandParser) -> None:
    leaf(
        parser,
        _redrive,
        examples="  odradek topic redrive emails.dlq --limit 100\n  odradek topic redrive emails.dlq --to emails.again",
    )
    completes(parser.add_argument("topic", metavar="TOPIC", help="the dead letter topic"), "topic")
    parser.add_argument(
        "--to",
        metavar="TOPIC",
        help="where to send the records; default: the original topic, which the headers of each record name",
    )
    parser.add_argument("--limit", type=int, metavar="N", help="send at most N records")


async def _redrive(options: argparse.Namespace) -> int:
    from odradek.client.patterns.log_access import Cluster
    from odradek.client.patterns.worker.redriving import redrive

    if options.limit is not None and options.limit < 0:
        raise exits.usage("--limit must be 0 or more")
    if options.to == "":
        raise exits.usage("the topic of --to is empty")
    servers, _, security = target_of(options)
    cluster = Cluster(servers, security=security)
    with ProgressBar("sending back", options.limit) as progress:
        try:
            count = await redrive(
                cluster, options.topic, to=options.to, limit=options.limit, on_progress=progress.update
            )
        except ValueError as error:
            hint = "" if "is not the name of a topic" in str(error) else " (--to TOPIC)"
            raise exits.CommandError(f"{error}{hint}", exits.FAILED) from None
    say(f"{options.topic}: {count} sent back")
    return exits.OK
