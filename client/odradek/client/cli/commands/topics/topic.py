"""`odradek topic`: list, create, describe, delete, alter-config, add-partitions, set-replicas, trim-prefix,
produce, consume, redrive."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments.partitions import parse_numbers
from odradek.client.cli.arguments.setting_values import parse_settings
from odradek.client.cli.arguments.times import ALLOWED as TIMES
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.main import filler
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import complain, say, show, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes
from odradek.client.cli.running import each, report
from odradek.client.cli.tasks.arguments import add_set_replicas
from odradek.client.text.wording import counted
from odradek.proto.schemas import SCHEMAS_TOPIC

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.records import TopicPartition
    from odradek.client.tiers import PartitionTiers

_DETAILS: Final = {
    "redrive": """\
A Python program that reads in a consumer group can move failed records to a dead-letter topic. Use
this command to retry those records. For a queue, use `odradek queue redrive`. The command saves its
progress in a consumer group named TOPIC.redrive, so a second run does not send the same records
again.""",
    "add-partitions": """\
Existing records stay where they are, but keys may map to different partitions afterwards. Running
producers can take 5 minutes to notice the new partitions. A compacted topic that has records is
refused, because new values and tombstones would miss the old records of their keys.""",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    listing = verbs.add(
        "list", _list, "list topics", output=True, examples="  odradek topic list -r 'orders-.*'"
    )
    listing.add_argument(
        "-r",
        "--regex",
        metavar="PATTERN",
        default="",
        help="list only topics whose whole name matches this regular expression",
    )
    listing.add_argument(
        "-i", "--internal", action="store_true",
        help="also list the schema registry's own topic, and topics whose names begin with two underscores",
    )  # fmt: skip
    _fill_create(verbs)
    describe = verbs.add("describe", _describe, "describe topics, their partitions and settings", output=True)
    _topics(describe)
    describe.add_argument(
        "--no-offsets",
        action="store_true",
        help="do not show the partitions' offsets and tiers, so that their leaders need not be contacted",
    )
    delete = verbs.add("delete", _delete, "delete topics with all their records")
    _topics(delete)
    add_yes(delete)
    alter = verbs.add(
        "alter-config",
        _alter_config,
        "change settings of topics",
        examples="  odradek topic alter-config orders --set retention.ms=1h --delete cleanup.policy",
    )
    _topics(alter)
    alter.add_argument(
        "--set", metavar="NAME=VALUE", action="append", default=[], help="change a setting; repeatable"
    )
    alter.add_argument(
        "--delete",
        metavar="NAME",
        action="append",
        default=[],
        help="reset a setting to its default; repeatable",
    )
    alter.add_argument(
        "--append",
        metavar="NAME=VALUE",
        action="append",
        default=[],
        help="add a value to a setting that holds a list; repeatable",
    )
    alter.add_argument(
        "--subtract",
        metavar="NAME=VALUE",
        action="append",
        default=[],
        help="remove a value from a setting that holds a list; repeatable",
    )
    alter.add_argument("--dry-run", action="store_true", help="check the change, but do not make it")
    add_yes(alter)
    add = verbs.add("add-partitions", _add_partitions, "add partitions to topics")
    _topics(add)
    add.add_argument(
        "-n", "--num", type=int, required=True, metavar="N", help="the number of partitions to add"
    )
    add.add_argument("--dry-run", action="store_true", help="check the change, but do not make it")
    add_set_replicas(verbs)
    _fill_trim_prefix(verbs)
    verbs.add_filled("produce", "write records from stdin or files", filler("topics.produce"))
    verbs.add_filled("consume", "read records", filler("topics.consume"))
    verbs.add_filled("redrive", "send dead letters back to their original topics", filler("topics.redrive"))


def _fill_trim_prefix(verbs: Verbs) -> None:
    trim = verbs.add(
        "trim-prefix",
        _trim_prefix,
        "delete the oldest records of a topic",
        examples="  odradek topic trim-prefix orders -o 1000 -p 0\n  odradek topic trim-prefix orders -o @-7d",
    )
    completes(trim.add_argument("topic", metavar="TOPIC", help="the topic's name"), "topic")
    trim.add_argument(
        "-o",
        "--offset",
        required=True,
        metavar="POSITION",
        help="delete the records before this position: an offset N, -N (keep the last N), end, or @TIME."
        f" TIME is {TIMES}",
    )
    trim.add_argument(
        "-p",
        "--partitions",
        type=argument(parse_numbers),
        metavar="0,2-4",
        action="extend",
        help="only these partitions; repeatable; default: all",
    )
    add_yes(trim)


def _fill_create(verbs: Verbs) -> None:
    create = verbs.add(
        "create",
        _create,
        "create topics",
        examples="  odradek topic create orders -p 12 -r 3 -c retention.ms=7d -c retention.bytes=10GiB",
    )
    _topics(create, exist=False)
    create.add_argument(
        "-p", "--partitions", type=int, metavar="N", help="number of partitions; default: num.partitions"
    )
    create.add_argument(
        "-r",
        "--replicas",
        "--replication-factor",
        type=int,
        metavar="N",
        help="replicas of each partition; default: default.replication.factor if it is set,"
        " else one on each host, up to 3",
    )
    create.add_argument(
        "-c",
        "--config",
        metavar="NAME=VALUE",
        action="append",
        default=[],
        help="a topic setting, such as retention.ms=7d; repeatable",
    )
    create.add_argument(
        "-a", "--assign", metavar="1,2,3", action="append", default=[], type=argument(_nodes),
        help="place a partition on these nodes; give it once per partition, instead of -p and -r",
    )  # fmt: skip
    create.add_argument("--if-not-exists", action="store_true", help="do not fail if the topic exists")
    create.add_argument("--dry-run", action="store_true", help="check the change, but do not make it")


def _topics(parser: CommandParser, *, exist: bool = True) -> None:
    """Add the names of topics, which users of Kafka's tools write behind --topic. `_names` returns them."""
    for action in (
        parser.add_argument("topics", nargs="*", metavar="TOPIC", help="names of topics"),
        parser.add_argument(
            "--topic",
            action="append",
            default=[],
            help="a topic's name, as an alternative to the positional argument; repeatable",
        ),
    ):
        if exist:
            completes(action, "topic")


def _names(options: argparse.Namespace) -> list[str]:
    if names := [*options.topics, *options.topic]:
        return names
    raise exits.usage("name at least one TOPIC")


def _nodes(text: str) -> list[int]:
    if not all(part.isdecimal() for part in text.split(",")):
        raise ValueError(f"{text!r} is not a list of node ids: write them with commas, such as 1,2,3")
    return [int(part) for part in text.split(",")]


async def _list(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        rows = [
            {"name": topic.name, "partitions": topic.partition_count, "replicas": topic.replication_factor}
            async for topic in admin.list_topics(options.regex)
            if options.internal or not topic.name.startswith(("__", SCHEMAS_TOPIC))
        ]
    show_rows(options, rows, ("name", "partitions", "replicas"))
    return exits.OK


async def _create(options: argparse.Namespace) -> int:
    from odradek.client.cli.arguments.setting_warnings import warn_of_ignored
    from odradek.client.topic_descriptions import ConfigResource

    names = _names(options)
    configs = parse_settings(options.config)
    if options.assign and (options.partitions is not None or options.replicas is not None):
        raise exits.usage("use either -a for every partition, or -p and -r")
    async with open_admin(options) as admin:

        async def create(name: str) -> str:
            from odradek.client.errors import TopicExistsError

            try:
                topic = await admin.create_topic(
                    name,
                    partition_count=options.partitions,
                    replication_factor=options.replicas,
                    configs=configs,
                    assignments=options.assign,
                    validate_only=options.dry_run,
                )
            except TopicExistsError:
                if not options.if_not_exists:
                    raise
                return f"{name}: already exists"
            if name == names[0]:
                await warn_of_ignored(admin, ConfigResource.topic(name), configs)
            done = "could be created" if options.dry_run else "created"
            partitions = counted(topic.partition_count, "partition")
            return f"{name}: {done} ({partitions}, {counted(topic.replication_factor, 'replica')})"

        return await each(names, create)


async def _delete(options: argparse.Namespace) -> int:
    names = _names(options)
    async with open_admin(options) as admin:
        if is_shown(options):
            from odradek.client.cli.output.deletion_previews import topics_lost

            confirm(options, await topics_lost(admin, names), "Delete this?")

        async def delete(name: str) -> str:
            await admin.delete_topic(name)
            return f"{name}: deleted"

        return await each(names, delete)


async def _describe(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import Table

    names = _names(options)
    described, codes = [], []
    tiers: dict[str, list[PartitionTiers]] = {}
    async with open_admin(options) as admin:
        for name in names:
            try:
                topic = await _description(admin, name, with_offsets=not options.no_offsets)
                if not options.no_offsets and _may_be_tiered(topic["configs"]):
                    tiers[name] = [one async for one in admin.list_tiers(name)]
                    _add_tiers(topic, tiers[name])
                described.append(topic)
                codes.append(exits.OK)
            except Exception as error:
                codes.append(report(error, name))
        bare = [one["name"] for one in described if not one["configs"] and options.output == "table"]
        hidden = [name for name in bare if await _hides_settings(admin, name)]
    tables = []
    for topic in described:
        settings = ", ".join(f"{name}={value}" for name, value in topic["configs"].items()) or "none set"
        if topic["name"] in hidden:
            settings = "hidden, because this user lacks DescribeConfigs on the topic"
        head = (
            f"{topic['name']}: {counted(len(topic['partitions']), 'partition')},"
            f" {counted(topic['replication_factor'], 'replica')}, id {topic['topic_id']}\nsettings: {settings}"
        )
        columns = ["partition", "leader", "epoch", "replicas", "in_sync_replicas:ISR", "offline"]
        tables.append(
            Table(topic["partitions"], (*columns, "log_start_offset:START", "high_watermark:END"), head)
        )
        if tiers.get(topic["name"]):
            from odradek.client.cli.output.tier_views import tier_table

            tables.append(tier_table(tiers[topic["name"]]))
    if described:
        show(options, described, tables)
    return exits.worst(codes)


def _may_be_tiered(configs: dict[str, str]) -> bool:
    """Return whether the settings enable tiered storage, or may be hidden from this user."""
    return not configs or "remote.storage.enable" in configs


def _add_tiers(topic: dict[str, Any], tiers: list[PartitionTiers]) -> None:
    from dataclasses import asdict

    for row, one in zip(topic["partitions"], tiers):
        row["tiers"] = {
            name: value for name, value in asdict(one).items() if name not in ("topic", "partition")
        }
        row["tiers"]["unreadable"] = [asdict(lost) for lost in one.unreadable]


async def _hides_settings(admin: Admin, name: str) -> bool:
    """Return whether the user may not read a topic's settings, which `get_topic` then leaves out silently."""
    from odradek.client.errors import AccessDeniedError, OdradekError
    from odradek.client.topic_descriptions import ConfigResource

    try:
        async for _ in admin.list_configs(ConfigResource.topic(name), ["retention.ms"]):
            pass
    except OdradekError as error:
        return isinstance(error, AccessDeniedError)
    return False


async def _description(admin: Admin, name: str, *, with_offsets: bool) -> dict[str, Any]:
    """Describe a topic and its partitions. The offsets are None if a leader cannot be asked."""
    from base64 import urlsafe_b64encode

    from odradek.client.cli.arguments.resolving import offset_bounds
    from odradek.client.errors import OdradekError
    from odradek.client.records import TopicPartition

    topic = await admin.get_topic(name)
    partitions = [partition async for partition in admin.list_partitions(name)]
    led = [TopicPartition(name, one.partition) for one in partitions if one.leader_id >= 0]
    start: dict[TopicPartition, int] = {}
    end: dict[TopicPartition, int] = {}
    try:
        if with_offsets and led:
            start, end = await offset_bounds(admin, led)
    except OdradekError as error:
        complain(f"cannot read the offsets of topic {name}: {error}")
    return {
        "name": topic.name,
        "topic_id": urlsafe_b64encode(topic.topic_id).decode().rstrip("="),
        "replication_factor": topic.replication_factor,
        "configs": dict(sorted(topic.configs.items())),
        "partitions": [
            {
                "partition": one.partition,
                "leader": one.leader_id if one.leader_id >= 0 else None,
                "epoch": one.leader_epoch,
                "replicas": list(one.replicas),
                "in_sync_replicas": list(one.in_sync_replicas),
                "offline": list(one.offline_replicas),
                "adding": list(one.adding_replicas),
                "removing": list(one.removing_replicas),
                "log_start_offset": start.get(TopicPartition(name, one.partition)),
                "high_watermark": end.get(TopicPartition(name, one.partition)),
            }
            for one in partitions
        ],
    }


async def _alter_config(options: argparse.Namespace) -> int:
    from odradek.client.cli.arguments.setting_warnings import update_settings, warn_of_ignored
    from odradek.client.topic_descriptions import ConfigChange, ConfigResource

    names = _names(options)
    changes = [ConfigChange(name, operation="delete") for name in options.delete]
    for operation in ("set", "append", "subtract"):
        settings = parse_settings(getattr(options, operation))
        changes += [ConfigChange(name, value, operation) for name, value in settings.items()]
    if not changes:
        raise exits.usage(
            "say what to change: --set NAME=VALUE, --delete NAME, --append or --subtract NAME=VALUE"
        )
    async with open_admin(options) as admin:

        async def alter(name: str) -> str:
            await update_settings(options, admin, ConfigResource.topic(name), changes)
            if name == names[0]:
                await warn_of_ignored(
                    admin,
                    ConfigResource.topic(name),
                    {one.name: str(one.value) for one in changes if one.value},
                )
            return f"{name}: {'could be changed' if options.dry_run else 'changed'}"

        return await each(names, alter)


async def _add_partitions(options: argparse.Namespace) -> int:
    names = _names(options)
    if options.num < 1:
        raise exits.usage("-n must be at least 1: partitions can only be added")
    async with open_admin(options) as admin:

        async def add(name: str) -> str:
            count = (await admin.get_topic(name)).partition_count + options.num
            await admin.create_partitions(name, count, validate_only=options.dry_run)
            complain(
                f"{name}: keys may move to other partitions, while existing records stay where they are. "
                "Running producers can take 5 minutes to notice new partitions."
            )
            return f"{name}: {'could have' if options.dry_run else 'has'} {count} partitions now"

        return await each(names, add)


async def _trim_prefix(options: argparse.Namespace) -> int:
    import time

    from odradek.client.cli.arguments.positions import parse_offset_spec
    from odradek.client.cli.arguments.resolving import partitions_of, resolve_offsets
    from odradek.client.errors import OdradekError

    try:
        spec = parse_offset_spec(options.offset, round(time.time() * 1000))
    except ValueError as error:
        raise exits.usage(str(error)) from None
    async with open_admin(options) as admin:
        partitions = await partitions_of(admin, options.topic, options.partitions)
        before = await resolve_offsets(admin, dict.fromkeys(partitions, spec))
        if is_shown(options):
            from odradek.client.cli.output.deletion_previews import records_lost

            confirm(options, await records_lost(options, admin, before), "Delete these records?")
        try:
            kept = await admin.delete_records(before)
        except OdradekError as error:
            code = report(error)
            if len(before) > 1:
                complain(
                    "other partitions may have been trimmed:"
                    f" `odradek topic describe {options.topic}` shows where each begins"
                )
            return code
    for tp, offset in kept.items():
        say(f"{tp.topic}/{tp.partition}: begins at {offset} now")
    return exits.OK
