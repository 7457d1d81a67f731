"""The arguments and the output of `odradek migrate`."""

from __future__ import annotations

import argparse
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from typing import TYPE_CHECKING

from odradek.client.cli import exits
from odradek.client.cli.commands.backups.common import open_calls, positive
from odradek.client.cli.connecting.registry import add_registry_option
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.printing import say, show
from odradek.client.cli.output.rendering import Table
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes
from odradek.client.cli.tasks.arguments import parse_rate
from odradek.client.text.wording import counted, few, printable
from odradek.common.addresses import split_address

if TYPE_CHECKING:
    from odradek.migrate.migration import Migration


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser)
    examples = (
        "  odradek migrate plan kafka:9092 --source-config client.properties\n"
        "  odradek migrate copy kafka:9092 --topic 'orders-*' --throttle 50MiB\n"
        "  odradek migrate finish kafka:9092 --topic 'orders-*'"
    )
    of_plan = verbs.add(
        "plan", plan, "show what would be copied and what cannot be", examples=examples, output=True
    )
    of_copy = verbs.add(
        "copy",
        copy,
        "copy continuously while Kafka is in use; you can stop and restart the copy",
        examples=examples,
    )
    of_finish = verbs.add(
        "finish",
        finish,
        "after you stop the applications, copy the remaining records, verify them, and let clients use the topics",
        examples=examples,
    )
    for verb in (of_plan, of_copy, of_finish):
        verb.add_argument(
            "source", metavar="KAFKA", type=argument(_addresses), help="the Kafka brokers, as HOST:PORT,..."
        )
        config_help = (
            "a file of NAME=VALUE lines with the TLS settings and credentials for Kafka, as Kafka's"
            " Java clients use it"
        )
        completes(verb.add_argument("--source-config", metavar="FILE", help=config_help), "file")
        verb.add_argument(
            "--source-registry",
            metavar="URL",
            help="Kafka's schema registry; default: schema.registry.url in --source-config, or that of an"
            " earlier run",
        )
        for flag, text in (
            ("--topic", "copy only matching topics, such as 'orders-*'; default: all"),
            ("--exclude", "do not copy matching topics"),
            ("--skip-group", "do not copy matching groups"),
        ):
            verb.add_argument(
                flag, metavar="PATTERN", action="append", default=[], help=f"{text}; may be repeated"
            )
        verb.add_argument(
            "--skip-acls",
            action="store_true",
            help="do not copy ACLs, even if every client can then read the copied records",
        )
        verb.add_argument(
            "--replicas",
            metavar="N",
            type=argument(positive),
            help="replicas per partition; default: as many as in Kafka, but at most one per machine",
        )
        verb.add_argument(
            "--throttle",
            metavar="RATE",
            type=argument(parse_rate),
            default=0,
            help="limit copying to this many bytes per second, such as 50MiB",
        )
        add_registry_option(verb)
    of_copy.add_argument(
        "--once", action="store_true", help="exit after copying the records that Kafka has now"
    )
    of_finish.add_argument(
        "--drop-expired",
        action="store_true",
        help="go on although retention will delete unread records at once",
    )
    of_finish.add_argument(
        "--force",
        action="store_true",
        help="if Kafka is gone for good, let clients use the copied topics although records may be missing",
    )


def _addresses(text: str) -> list[tuple[str, int]]:
    return [split_address(re.sub(r"^\w+://", "", one.strip())) for one in text.split(",")]


@asynccontextmanager
async def _migration(options: argparse.Namespace) -> AsyncIterator[Migration]:
    from odradek.migrate.kafka.client_properties import SourceDialer, read_client_properties
    from odradek.migrate.kafka.source import KafkaSource
    from odradek.migrate.metadata.schemas import MovingSchemas
    from odradek.migrate.metadata.topics import MigrationScope
    from odradek.migrate.migration import Migration
    from odradek.node.config import ConfigError

    try:
        settings = {} if options.source_config is None else read_client_properties(options.source_config)
        source = KafkaSource(options.source, SourceDialer(settings), options.throttle)
        schemas = MovingSchemas(options, settings)
    except ConfigError as error:
        raise exits.usage(f"{options.source_config}: {error}") from None
    # No topic has a comma in its name.
    topics, excluded = (
        [part.strip() for one in its for part in one.split(",")] for its in (options.topic, options.exclude)
    )
    scope = MigrationScope(topics, excluded, options.skip_group, options.skip_acls, options.replicas)
    async with open_admin(options) as admin:
        await admin.get_cluster()  # for a wrong address, `Calls` would try for a minute
    with closing(source):
        async with open_calls(options) as target:
            yield Migration(source, target, scope, schemas)


async def plan(options: argparse.Namespace) -> int:
    from odradek.migrate.verbs.planning import make_plan

    async with _migration(options) as migration:
        await migration.connect()
        found = await make_plan(migration)
    lines = [*found["notes"], *found["left_behind"], *(f"cannot copy {one}" for one in found["problems"])]
    exit_code = exits.FAILED if found["problems"] or found["left_behind"] else exits.OK
    if options.output == "table" and not (found["topics"] or found["problems"]):
        say("\n".join([_nothing_left(migration), *map(printable, lines)]))
        return exit_code
    show(
        options, found, [Table(found["topics"], ("name:topic", "partitions", "replicas", "offsets", "size"))]
    )
    if options.output == "table":
        say(
            printable(
                f"groups: {few(found['groups']) or 'none'}; ACLs: {found['acls']}; quotas: {found['quotas']}"
            )
        )
        for line in lines:
            say(printable(line))
    return exit_code


async def copy(options: argparse.Namespace) -> int:
    from odradek.migrate.verbs.following import Following

    async with _migration(options) as migration:
        await migration.connect()
        if not await Following(migration, once=options.once).run():
            return exits.FAILED
    copied = counted(len(migration.topics.moving), "topic")
    say(
        f"Copied {copied}. Stop the applications, and run `odradek migrate finish`."
        if migration.topics.moving
        else _nothing_left(migration)
    )
    return exits.OK


async def finish(options: argparse.Namespace) -> int:
    from odradek.client.backup.watch import end_watch
    from odradek.migrate.verbs.finishing import Finishing
    from odradek.migrate.verbs.forcing import force
    from odradek.proto.progress_notes import Task

    async with _migration(options) as migration:
        if options.force:
            opened = await force(migration, drops_expired=options.drop_expired)
            say(f"Opened {counted(len(opened), 'topic')}.")
            await end_watch(migration.target, Task.COPY)
            return exits.OK
        await migration.connect()
        agrees = await Finishing(migration, drops_expired=options.drop_expired).run()
        await end_watch(migration.target, Task.COPY)
    if not migration.topics.moving:
        say(_nothing_left(migration))
        return exits.OK
    moved = f"{counted(len(migration.topics.moving), 'topic')} and {counted(len(migration.groups.groups), 'group')}"
    outcome = "and both sides agree" if agrees else "with the differences above"
    say(f"Moved {moved}, {outcome}. Start the applications with the new address.")
    return exits.OK


def _nothing_left(migration: Migration) -> str:
    return f"Nothing is left to copy. The target has {counted(len(migration.topics.moved), 'topic')} of the source."
