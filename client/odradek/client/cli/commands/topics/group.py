"""`odradek group`: list, describe, seek, delete, offset-delete, remove-member."""

from __future__ import annotations

import argparse
import re
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments.partitions import parse_topic_partitions
from odradek.client.cli.arguments.times import ALLOWED as TIMES
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import complain, say, show, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes
from odradek.client.cli.running import each, report

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.cli.arguments.positions import OffsetSpec
    from odradek.client.records import TopicPartition

STATES = (
    "empty",
    "preparing_rebalance",
    "completing_rebalance",
    "stable",
    "dead",
    "assigning",
    "reconciling",
    "not_ready",
)
TYPES = ("classic", "consumer", "share", "streams")


def _snake_case(name: str) -> str:
    """Accept a state or type as Kafka's tools print it, such as `NotReady`."""
    return re.sub("(?<=[a-z])(?=[A-Z])", "_", name).lower()


_DETAILS: Final = {
    "list": """\
A group is in one of these states:

  empty                 the group has no members
  stable                all members have their partitions
  preparing_rebalance   a rebalance has begun, and the group waits for its members to join
  completing_rebalance  the members have joined, and wait to be given their partitions
  assigning             the cluster is deciding which member gets which partitions
  reconciling           some members are switching to their new partitions
  not_ready             a streams group's topics are missing or have the wrong partition count
  dead                  the group is being deleted

A group has one of these types:

  classic   a consumer group in which all members take part in each rebalance
  consumer  a consumer group in which a rebalance pauses only the partitions that move
  share     a queue
  streams   the instances of an application of the Java library Kafka Streams""",
    "describe": """\
The tables include these columns:

  LAG       the number of records after the committed offset
  BEHIND    the age of the first unread record, or - if the age is unknown (lag_ms in JSON)
  TARGET    the partitions that a member will have after the rebalance; "reached" if it has them
  PROTOCOL  whether a member still rebalances in the older (classic) way

If the group has committed no offset in a partition, the command cannot know how far the group has
read there. The total lag may then be too high, and is marked "or less". The total excludes topics
that no member subscribes to any more. For applications of the Java library Kafka Streams, a task
name such as 0_3 means processing stage (subtopology) 0 on partition 3.

You need the Describe permission on the group. If `group list` shows a type other than classic for
the group, you also need Describe on all the group's topics. To see the messages of a queue (share
group), use `odradek queue describe`.""",
    "seek": """\
Without --topic, --to changes only the partitions in which the group has committed an offset. The
command warns if the group has committed offsets in only some of a topic's partitions.""",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    listing = verbs.add("list", _list, "list groups", output=True)
    for flag, names, which in ("--state", STATES, "in this state"), ("--type", TYPES, "of this type"):
        text = f"list only groups {which}, as explained above; repeatable"
        listing.add_argument(flag, type=_snake_case, choices=names, action="append", default=[], help=text)
    describe = verbs.add(
        "describe",
        _describe,
        "describe groups: members, their partitions, committed offsets, lag and the last rebalances",
        output=True,
    )
    _groups(describe)
    seek = verbs.add(
        "seek",
        _seek,
        "change the committed offsets of a group that has no members",
        examples="  odradek group seek billing --to start --topic orders\n"
        "  odradek group seek billing --to @2026-01-31T08:00:00Z\n"
        "  odradek group seek billing --to-group billing-old",
    )
    completes(seek.add_argument("group", metavar="GROUP", help="the group's name"), "group")
    target = seek.add_mutually_exclusive_group(required=True)
    target.add_argument(
        "--to",
        metavar="POSITION",
        help="the new position: start, end, an offset N, +N (after the start), -N (before the end),"
        f" or @TIME. TIME is {TIMES}",
    )
    completes(
        target.add_argument(
            "--to-group", metavar="GROUP", help="move to the offsets that this other group has committed"
        ),
        "group",
    )
    completes(
        seek.add_argument(
            "-t", "--topic", metavar="TOPIC[/0,2]", type=argument(parse_topic_partitions), action="append", default=[],
            help="a topic to change, or some of its partitions, as in orders/0,2; repeatable; default: all"
            " that have a committed offset",
        ),
        "topic",
    )  # fmt: skip
    seek.add_argument("--dry-run", action="store_true", help="show the change, but do not make it")
    seek.add_argument(
        "-o",
        "--output",
        choices=("table", "json", "yaml"),
        default="table",
        help="format of the output; default: table",
    )
    delete = verbs.add("delete", _delete, "delete groups that have no members, with their committed offsets")
    _groups(delete)
    add_yes(delete)
    forget = verbs.add("offset-delete", _offset_delete, "delete committed offsets of a group")
    completes(forget.add_argument("group", metavar="GROUP", help="the group's name"), "group")
    completes(
        forget.add_argument(
            "-t", "--topic", metavar="TOPIC[/0,2]", type=argument(parse_topic_partitions), action="append",
            required=True, help="the topic or partitions whose offsets to delete; repeatable",
        ),
        "topic",
    )  # fmt: skip
    add_yes(forget)
    _fill_remove_member(verbs)


def _fill_remove_member(verbs: Verbs) -> None:
    remove = verbs.add("remove-member", _remove_member, "remove a member from a group")
    completes(remove.add_argument("group", metavar="GROUP", help="the group's name"), "group")
    who = remove.add_mutually_exclusive_group(required=True)
    who.add_argument("--member", metavar="ID", default="", help="the member id, as `group describe` shows it")
    who.add_argument(
        "--instance",
        metavar="ID",
        default="",
        help="the fixed name that the consumer gave itself in its group.instance.id setting",
    )


def _groups(parser: CommandParser) -> None:
    completes(parser.add_argument("groups", nargs="+", metavar="GROUP", help="names of groups"), "group")


async def _list(options: argparse.Namespace) -> int:
    rows: list[dict[str, Any]] = []
    code = exits.OK
    async with open_admin(options) as admin:
        try:
            async for group in admin.list_groups(options.state, options.type):
                rows.append(  # noqa: PERF401  rows that arrived before an error are still shown
                    {
                        "group": group.group_id,
                        "state": group.state,
                        "protocol_type": group.protocol_type,
                        "coordinator": group.coordinator_id,
                        "type": group.type,
                    }
                )
        except Exception as error:
            if not rows:
                raise
            report(error)
            code = exits.PARTLY
    show_rows(options, rows, ("group", "state", "protocol_type", "coordinator", "type"))
    if options.output == "table" and any(row["type"] == "share" and row["state"] == "empty" for row in rows):
        complain("note: an empty share group is a queue that may hold messages: see `odradek queue list`")
    return code


async def _describe(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.group_views import group_data, group_text
    from odradek.client.lag import GroupLag

    described, codes = [], []
    async with open_admin(options) as admin:
        for group_id in options.groups:
            try:
                group = await admin.get_group(group_id)
                listing = admin.list_group_lags(group_id, include_partitions=True, include_ages=True)
                (lag,) = [one async for one in listing] or [GroupLag(group_id)]
                described.append((group, group_data(group, lag)))
                codes.append(exits.OK)
            except Exception as error:
                codes.append(report(error, group_id))
    if described and options.output == "table":
        say("\n".join(group_text(group, data) for group, data in described))
    elif described:
        show(options, [data for _, data in described], ())
    return exits.worst(codes)


async def _seek(options: argparse.Namespace) -> int:
    import time

    from odradek.client.cli.arguments.positions import parse_offset_spec
    from odradek.client.cli.arguments.resolving import resolve_offsets

    try:
        spec = parse_offset_spec(options.to, round(time.time() * 1000)) if options.to else None
    except ValueError as error:
        raise exits.usage(str(error)) from None
    async with open_admin(options) as admin:
        before = {
            (one.topic, one.partition): one.offset async for one in admin.list_group_offsets(options.group)
        }
        if spec is None:
            offsets = await _offsets_of_group(admin, options)
        else:
            offsets = await resolve_offsets(admin, await _offset_specs(admin, options, spec))
        if options.dry_run:
            await _check_held(admin, offsets)
        else:
            offsets = await admin.set_group_offsets(options.group, offsets)
    rows = [
        {
            "topic": tp.topic,
            "partition": tp.partition,
            "from": before.get((tp.topic, tp.partition)),
            "to": offset,
        }
        for tp, offset in sorted(offsets.items())
    ]
    show_rows(options, rows, ("topic", "partition", "from", "to"))
    return exits.OK


async def _check_held(admin: Admin, offsets: dict[TopicPartition, int]) -> None:
    """Raise CommandError for an offset outside its partition's range, which the node would refuse."""
    from odradek.client.cli.arguments.resolving import offset_bounds

    start, end = await offset_bounds(admin, list(offsets))
    for tp, offset in offsets.items():
        if not start[tp] <= offset <= end[tp]:
            raise exits.CommandError(
                f"partition {tp.partition} of topic {tp.topic} holds the offsets {start[tp]} to {end[tp]}, not {offset}"
            )


async def _offset_specs(
    admin: Admin, options: argparse.Namespace, spec: OffsetSpec
) -> dict[TopicPartition, OffsetSpec]:
    """Map each partition of the -t topics, or else each one with a committed offset, to the new position `spec`."""
    chosen = await _chosen(admin, options.topic)
    if not options.topic:
        chosen = await _read_by(admin, options.group)
        if not chosen:
            raise exits.CommandError(
                f"group {options.group} has no committed offsets: name the topics with -t",
                exits.NOT_FOUND,
            )
        every = await _chosen(admin, [(topic, None) for topic in {tp.topic for tp in chosen}])
        for topic in sorted({tp.topic for tp in set(every) - set(chosen)}):
            complain(
                f"warning: the partitions of {topic} without a committed offset are not changed."
                f" To include them, run the command with -t {topic}"
            )
    return dict.fromkeys(chosen, spec)


async def _read_by(admin: Admin, group_id: str) -> list[TopicPartition]:
    from odradek.client.records import TopicPartition

    return [TopicPartition(one.topic, one.partition) async for one in admin.list_group_offsets(group_id)]


async def _chosen(admin: Admin, topics: list[tuple[str, list[int] | None]]) -> list[TopicPartition]:
    from odradek.client.cli.arguments.resolving import partitions_of

    return [tp for topic, numbers in topics for tp in await partitions_of(admin, topic, numbers)]


async def _offsets_of_group(admin: Admin, options: argparse.Namespace) -> dict[TopicPartition, int]:
    """Return the committed offsets of the group of --to-group, in the chosen topics."""
    from odradek.client.records import TopicPartition

    other = {
        TopicPartition(one.topic, one.partition): one.offset
        async for one in admin.list_group_offsets(options.to_group)
    }
    if options.topic:
        chosen = set(await _chosen(admin, options.topic))
        other = {tp: offset for tp, offset in other.items() if tp in chosen}
    if not other:
        raise exits.CommandError(f"group {options.to_group} has no committed offsets there", exits.NOT_FOUND)
    return other


async def _delete(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        if is_shown(options):
            from odradek.client.cli.output.deletion_previews import groups_lost

            confirm(options, await groups_lost(admin, options.groups), "Delete this?")

        async def delete(group_id: str) -> str:
            await admin.delete_group(group_id)
            return f"{group_id}: deleted"

        return await each(options.groups, delete)


async def _offset_delete(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        chosen = await _chosen(admin, options.topic)
        if is_shown(options):
            from odradek.client.cli.output.deletion_previews import offsets_lost

            lost = await offsets_lost(admin, options.group, chosen)
            confirm(options, lost, f"Delete these offsets of group {options.group}?")
        await admin.delete_group_offsets(options.group, chosen)
    for tp in chosen:
        say(f"{options.group}: deleted the offset of {tp.topic}/{tp.partition}")
    return exits.OK


async def _remove_member(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        await admin.remove_group_member(options.group, member_id=options.member, instance_id=options.instance)
    say(f"{options.group}: removed {options.member or options.instance}")
    return exits.OK
