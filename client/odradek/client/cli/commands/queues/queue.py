"""`odradek queue`: list, create, bind, unbind, describe, exchanges, sns-topics, peek, purge, redrive, delete."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli import exits
from odradek.client.cli.arguments.setting_values import parse_settings
from odradek.client.cli.commands.queues import queue_messages, queue_policy
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import complain, say, show
from odradek.client.cli.output.rendering import Table
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes
from odradek.client.cli.running import each, report
from odradek.client.text.quantities import format_duration_ms
from odradek.client.text.wording import counted, printable
from odradek.proto.aws.names import QUEUE_PREFIX
from odradek.proto.queue_configs import DECLARED_PREFIXES
from odradek.proto.queue_options import QUEUE_OPTIONS
from odradek.proto.queue_quantities import count_up_to

if TYPE_CHECKING:
    from odradek.client.admin import Admin
    from odradek.client.aws_descriptions import SqsQueue
    from odradek.client.queue_descriptions import CreatedQueue, Queue

_REDRIVE_MS_PER_LETTER: Final = 20
_REDRIVE_MS_MAX: Final = 3_600_000
_INT32_MAX: Final = 2**31 - 1
_DESCRIBED_AT_ONCE: Final = 16
_PEEKED_STATES: Final = {
    "in_progress": "that workers have received but not finished",
    "backing_off": "that failed and are waiting for a retry",
    "delayed": "whose scheduled delivery time has not come yet",
    "dead": "that the queue gave up on, each with the reason",
}

_DETAILS: Final = {
    "bind": "The command fails if a waiting message would match no binding.",
    "unbind": "The command fails if a waiting message would match no binding.",
    "create": """\
For a new queue, the command also creates the topic and the dead-letter topic. For an existing
queue, it changes only the given settings, and a different --topic makes the queue read that topic
too, after a question at a terminal. Durations need a unit, as in 30s.

Without --from-start or --from-end, a new queue normally receives only messages published from now
on. If the topic has the queue's name, the queue also receives its older messages, and needs one of
the two options if a group or queue has read some. A queue that replaces a deleted queue of the same
name receives the messages published since the deletion.

If an AMQP (RabbitMQ) client created the queue, this command can change the queue's settings, but
not its topic, bindings or dead-letter topic.""",
    "describe": """\
The command exits with 5 if it cannot count a partition's messages, for example because the leader
does not respond. It also exits with 5 if all the queue's topics are hidden from you, because you
lack the Describe permission. For a queue that an AMQP (RabbitMQ) client created, the output also
shows the name, options and bindings that the client gave the queue. For a queue of SQS, such as
sqs.jobs, it shows the attributes, the SNS topics that feed the queue, and a running move task.""",
    "purge": """\
The records stay in the topic, so other queues and consumers still receive them. As in SQS, a queue
that an SQS client created also loses the messages that are in progress.""",
    "redrive": """\
If some of the requested messages cannot be retried, the command explains why. The exit code is then
5 if the command retried some messages, and 1 if it retried none.

For a queue of SQS, the command starts a move task, as StartMessageMoveTask does. Name the
dead-letter queue, or the only queue whose dead letters it gets. Ids, --limit and --copy are refused.""",
    "delete": """\
The command deletes the queue's settings, but keeps the queue's topics with their records.

If an AMQP (RabbitMQ) client created the queue, its topic, messages and bindings are deleted too,
and its consumers are unsubscribed. A queue of SQS is deleted with its topic and messages too.
Deleting such queues needs the Delete permission on the topic.""",
    "exchanges": """\
Built-in exchanges, such as amq.topic, are listed only if they have bindings.""",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    verbs.add("list", _list, "list queues with their numbers of messages", output=True)
    _fill_create(verbs)
    _fill_bind(verbs)
    text = "describe queues: messages in each state, settings, bindings and workers"
    _queues(verbs.add("describe", _describe, text, output=True))
    verbs.add(
        "exchanges",
        _exchanges,
        "list AMQP exchanges, which route messages to queues, and their routing rules (bindings)",
        output=True,
    )
    text = "list SNS topics, with the SQS queues that subscribe to them and their filters"
    verbs.add("sns-topics", _sns_topics, text, output=True)
    verbs.add_filled(
        "policy", "list, set or delete policies: options for many AMQP queues", queue_policy.fill
    )
    peek = verbs.add(
        "peek",
        _peek,
        "show a queue's messages without consuming them; by default, those ready for delivery",
        examples="  odradek queue peek mails\n  odradek queue peek mails --dead --full -n 1",
        output=True,
    )
    _queue(peek)
    states = peek.add_mutually_exclusive_group()
    for state, which in _PEEKED_STATES.items():
        flag = f"--{state.replace('_', '-')}"
        states.add_argument(
            flag, dest="state", action="store_const", const=state, help=f"show messages {which}"
        )
    peek.add_argument(
        "-n",
        "--limit",
        type=_up_to(1000),
        default=10,
        metavar="N",
        help="show at most N messages, up to 1000; default: 10",
    )
    peek.add_argument("--full", action="store_true", help="show keys, headers and whole values")
    purge = verbs.add("purge", _purge, "drop all waiting messages: ready, delayed, and waiting for a retry")
    _queues(purge)
    purge.add_argument(
        "--dead",
        action="store_true",
        help="drop the messages that the queue gave up on, instead of the waiting messages",
    )
    add_yes(purge)
    queue_messages.add_verbs(verbs)
    redrive = verbs.add(
        "redrive",
        _redrive,
        "retry the dead messages of a queue, without affecting other queues",
        examples="  odradek queue redrive mails --limit 100\n  odradek queue redrive mails mails/0@17",
    )
    _queue(redrive)
    queue_messages.add_ids(redrive, "*")
    redrive.add_argument(
        "-n", "--limit", type=_up_to(_INT32_MAX), metavar="N", help="retry at most N messages; default: all"
    )
    redrive.add_argument(
        "--copy",
        action="store_true",
        help="if the original record has been deleted, publish the dead letter to the topic as a new"
        " message, which the topic's other queues receive too",
    )
    delete = verbs.add(
        "delete",
        _delete,
        "delete queues that have no workers",
    )
    _queues(delete)
    add_yes(delete)


def _fill_create(verbs: Verbs) -> None:
    create = verbs.add(
        "create",
        _create,
        "create queues with their topics, or change the given settings of queues that exist",
        examples="  odradek queue create mails --max-deliveries 10 --backoff 30s\n"
        "  odradek queue create payments --ordered --max-length 100000 --max-bytes 500MB\n"
        "  odradek queue create audit --topic events --bind 'order.#' --bind '*.failed'",
    )
    _queues(create)
    add = create.add_argument
    completes(add("-t", "--topic", help="the topic that the queue reads; default: the queue's name"), "topic")
    add(
        "--bind", metavar="PATTERN", action="append", default=[],
        help="receive only messages whose route, such as order.paid, matches this pattern; * matches"
        " one dot-separated word and # any number of words;"
        " repeatable. On an existing queue, this replaces the bindings, and fails if a waiting message would no"
        " longer match",
    )  # fmt: skip
    starts = create.add_mutually_exclusive_group()
    for flag, edge, text in (
        (
            "--from-start",
            "earliest",
            "start a new queue at the topic's oldest message, including messages that an earlier,"
            " deleted queue finished",
        ),
        ("--from-end", "latest", "give a new queue only messages that are published from now on"),
    ):
        starts.add_argument(flag, dest="start", action="store_const", const=edge, help=text)
    _add_option_flags(create)
    count = _up_to(_INT32_MAX)
    add(
        "-p",
        "--partitions",
        type=count,
        metavar="N",
        help="partitions of a new topic; default: num.partitions, or 1 with --ordered or a limit",
    )
    add(
        "-r",
        "--replicas",
        type=count,
        metavar="N",
        help="replicas per partition of new topics; default: default.replication.factor if it is set,"
        " else one on each host, up to 3",
    )
    for flags, owner in (
        (("-c", "--config"), "the queue, not of its topic"),
        (("--topic-config",), "the queue's topic, if this command creates the topic"),
    ):
        add(
            *flags,
            metavar="NAME=VALUE",
            action="append",
            default=[],
            help=f"a setting of {owner}; repeatable",
        )
    add_yes(create)


def _add_option_flags(create: CommandParser) -> None:
    for option in QUEUE_OPTIONS:
        if flag := option.flag:
            name = f"--{flag.name.replace('_', '-')}"
            create.add_argument(name, type=argument(flag.parse), metavar=flag.metavar, help=flag.help)
    letters = create.add_mutually_exclusive_group()
    completes(
        letters.add_argument(
            "--dead-letter-topic", metavar="TOPIC", help="the topic for dead messages; default: dlq.QUEUE"
        ),
        "topic",
    )
    letters.add_argument(
        "--no-dead-letters", action="store_true", help="discard dead messages instead of storing them"
    )
    create.add_argument(
        "--ordered",
        action="store_const",
        const=True,
        help="deliver the messages with one key one after the other; different keys run in parallel",
    )
    create.add_argument(
        "--unordered", dest="ordered", action="store_const", const=False, help="turn --ordered off again"
    )


def _fill_bind(verbs: Verbs) -> None:
    bind = verbs.add(
        "bind",
        _bind,
        "add bindings (patterns) to a queue, which then receives only messages whose route matches a pattern",
    )
    bind.add_argument(
        "--replace",
        action="store_true",
        help="remove the queue's existing bindings, so that only the given patterns apply",
    )
    unbind = verbs.add("unbind", _bind, "remove bindings from a queue; at least one binding must remain")
    for parser, patterns in (bind, "add"), (unbind, "remove"):
        parser.set_defaults(add=[], remove=[], replace=False)
        _queue(parser)
        parser.add_argument(
            patterns,
            nargs="+",
            metavar="PATTERN",
            help="a pattern for routes such as order.paid; * matches one dot-separated word and # any number of words",
        )
        completes(
            parser.add_argument(
                "-t",
                "--topic",
                default="",
                help="the topic that the bindings apply to, if the queue reads several",
            ),
            "topic",
        )
        parser.add_argument(
            "--dry-run",
            action="store_true",
            help="change nothing, but check the change and count the earlier messages that the queue would gain",
        )
        add_yes(parser)


def _queue(parser: CommandParser) -> None:
    completes(parser.add_argument("queue", metavar="QUEUE", help="the queue's name"), "queue")


def _queues(parser: CommandParser) -> None:
    completes(parser.add_argument("queues", nargs="+", metavar="QUEUE", help="names of queues"), "queue")


def _up_to(most: int) -> Callable[[str], int]:
    return argument(partial(count_up_to, most))


def _of_option_flags(options: argparse.Namespace) -> tuple[dict[str, Any], dict[str, str]]:
    """Return the keywords of `create_queue` that the flags of queue options set, and the configs of the others."""
    keywords, configs = {}, {}
    for option in QUEUE_OPTIONS:
        if option.config and option.flag and (value := getattr(options, option.flag.name)) is not None:
            if option.field:
                keywords[option.field] = value
            else:
                configs[option.config.name] = str(value)
    return keywords, configs


async def _create(options: argparse.Namespace) -> int:
    from odradek.client.admin.queue_replicas import warning_of_one_replica

    # An empty name is usually an unset shell variable, and the API gives it a meaning.
    if "" in (options.topic, options.dead_letter_topic):
        raise exits.usage("the name of --topic or --dead-letter-topic is empty")
    if options.backoff_max is not None and (options.backoff or 0) > options.backoff_max:
        raise exits.usage("--backoff is longer than --backoff-max")
    keywords, configs = _of_option_flags(options)
    configs |= parse_settings(options.config)
    topic_configs = parse_settings(options.topic_config)
    async with open_admin(options) as admin:
        has_topic_options = options.partitions or options.replicas or topic_configs
        old_topics = {topic.name async for topic in admin.list_topics()} if has_topic_options else set()

        async def create(name: str) -> str:
            if options.topic and is_shown(options):
                await _confirm_further_topic(admin, name, options)
            queue = await admin.create_queue(
                name,
                topic=options.topic or "",
                bindings=options.bind,
                partition_count=options.partitions,
                replication_factor=options.replicas,
                dead_letter_topic="" if options.no_dead_letters else options.dead_letter_topic,
                start=options.start,
                configs=configs,
                topic_configs=topic_configs,
                ordered=options.ordered,
                **keywords,
            )
            _tell_of_messages(name, queue, options)
            if (options.backoff is None) != (options.backoff_max is None):
                await _tell_of_backoff(admin, name)
            await _tell_of_partitions(admin, name, options)
            if not (queue.created or queue.topic_added) and (options.start or has_topic_options):
                unused = "--from-start, --from-end, -p, -r and --topic-config"
                complain(printable(f"{name} exists, so {unused} change neither it nor its topic"))
            elif queue.topic in old_topics:
                complain(f"topic {queue.topic} exists, so -p, -r and --topic-config do not change it")
            if not options.replicas and (warning := await warning_of_one_replica(admin, queue.topic)):
                complain(printable(f"warning: {warning}"))
            if await _is_of_sqs(admin, name):
                return printable(
                    f"{name}: exists (an SQS queue, whose attributes SetQueueAttributes changes)"
                )
            letters = f"in {queue.dead_letter_topic}" if queue.dead_letter_topic else "are dropped"
            done = "created" if queue.created else "updated"
            topic = "added topic" if queue.topic_added else "topic"
            return printable(f"{name}: {done} ({topic} {queue.topic}, dead letters {letters})")

        return await each(options.queues, create)


def _tell_of_messages(name: str, queue: CreatedQueue, options: argparse.Namespace) -> None:
    """Warn of the messages that a creation has added or skipped."""
    from odradek.client.queue_descriptions import skipped_text

    if queue.added:
        complain(printable(f"{name}: the new bindings add {_earlier(queue.added)}"))
    if queue.skipped:
        complain(printable(skipped_text(name, queue)))
    if queue.included and not options.start:
        earlier = f"up to {counted(queue.included, 'earlier message')} of topic {queue.topic}"
        complain(printable(f"queue {name} gets {earlier}: `odradek queue purge` drops them"))


async def _is_of_sqs(admin: Admin, name: str) -> bool:
    """Return whether a queue is one of SQS. Warns if it only has such a name."""
    if not name.startswith(QUEUE_PREFIX):
        return False
    if (await admin.describe_queue(name)).sqs is None:
        complain(
            printable(f"warning: SQS clients cannot use {name}: they make their queues with CreateQueue")
        )
        return False
    return True


async def _confirm_further_topic(admin: Admin, name: str, options: argparse.Namespace) -> None:
    """Ask before an existing queue gets a further topic, because its creator may have meant a new queue."""
    from odradek.client.errors import OdradekError

    try:
        topics = list((await admin.describe_queue(name)).topics)
    except OdradekError:  # the creation reports any error but a missing queue
        return
    if topics and options.topic not in topics:
        row = {"queue": name, "reads": " ".join(topics), "further topic": options.topic}
        confirm(options, Table([row], tuple(row)), "The queue exists. Let it read this topic too?")


async def _bind(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        change = {name: getattr(options, name) for name in ("add", "remove", "replace", "topic")}
        if is_shown(options) and not options.dry_run:
            plan = await admin.bind_queue(options.queue, validate_only=True, **change)
            row = {"queue": options.queue, "added": plan.added}
            rows = [] if plan.added == 0 else [row]
            confirm(options, Table(rows, tuple(row)), "Add these earlier messages to the queue?")
        bound = await admin.bind_queue(options.queue, validate_only=options.dry_run, **change)
    binds, adds = ("would be bound", "would add") if options.dry_run else ("bound", "adds")
    effect = f", which {adds} {_earlier(bound.added)}" if options.add else ""
    say(printable(f"{options.queue}: {binds} to {shlex.join(bound.bindings)}{effect}"))
    for pattern in bound.missing:
        complain(printable(f"queue {options.queue} has no binding {shlex.quote(pattern)}"))
    return exits.NOT_FOUND if bound.missing else exits.OK


def _earlier(count: int | None) -> str:
    return "an unknown number of earlier messages" if count is None else counted(count, "earlier message")


async def _tell_of_backoff(admin: Admin, name: str) -> None:
    """Warn of a back-off that its maximum keeps from doubling."""
    queue = await admin.describe_queue(name)
    if queue.backoff_ms and queue.backoff_ms >= queue.backoff_max_ms:
        pause = format_duration_ms(queue.backoff_max_ms)
        complain(printable(f"{name}: every pause is {pause}: it doubles only up to --backoff-max"))


async def _tell_of_partitions(admin: Admin, name: str, options: argparse.Namespace) -> None:
    """Warn that the order of a key depends on its publishers, if it could reach several partitions."""
    if not options.ordered:
        return
    queue = await admin.describe_queue(name)
    if len(queue.partitions) > 1:
        text = (
            f"{name} has {len(queue.partitions)} partitions, and keeps the order within each: all publishers must"
            " hash keys alike, for which librdkafka needs partitioner=murmur2_random"
        )
        complain(printable(text))


async def _described(
    admin: Admin, names: Sequence[str], listed: Mapping[str, Queue | None] | None = None
) -> tuple[list[Queue], list[int]]:
    """Describe queues, and report each failure. Returns those that were found, and the exit codes.

    If the names are from a listing, `listed` has the descriptions that came with it."""
    import asyncio

    from odradek.client.errors import UnknownGroupError

    places = asyncio.Semaphore(_DESCRIBED_AT_ONCE)

    async def describe(name: str) -> Queue | Exception:
        if listed and (known := listed[name]) is not None:
            return known
        async with places:
            try:
                return await admin.describe_queue(name)
            except Exception as error:
                return error

    queues, codes = [], []
    for name, queue in zip(names, await asyncio.gather(*map(describe, names)), strict=True):
        # Declared queues go at any time, and each leaves its empty group for a second.
        is_gone = isinstance(queue, UnknownGroupError) or not (
            isinstance(queue, Exception) or queue.partitions
        )
        if listed and is_gone and name.startswith(DECLARED_PREFIXES):
            continue
        if isinstance(queue, Exception):
            codes.append(report(queue, printable(name)))
            continue
        queues.append(queue)
        silent = [one for one in queue.partitions if one.error is not None]
        if any(not one.topic for one in silent):
            why = "it has a topic that you may not describe"
            complain(printable(f"{name}: it is not counted, because {why}"))
        elif silent:
            where = f"{counted(len(silent), 'partition')}, such as {silent[0].topic}/{silent[0].partition}"
            complain(printable(f"{name}: the numbers lack {where} ({silent[0].error}): run `odradek doctor`"))
        elif not queue.partitions:
            complain(printable(f"{name}: nothing is counted: it has no topic, or none that you may describe"))
        codes.append(exits.PARTLY if silent or not queue.partitions else exits.OK)
    return queues, codes


async def _list(options: argparse.Namespace) -> int:
    from odradek.client.admin.queue_listing import listed_queues
    from odradek.client.cli.output.queue_views import queue_data, queues_table

    listed: dict[str, Queue | None] = {}
    failed = []
    async with open_admin(options) as admin:
        try:
            async for name, queue in listed_queues(admin):
                listed[name] = queue  # noqa: PERF403  queues that arrived before an error are still shown
        except Exception as error:
            if not listed:
                raise
            report(error)
            failed.append(exits.PARTLY)
        queues, codes = await _described(admin, list(listed), listed)
    show(options, list(map(queue_data, queues)), [queues_table(queues)])
    return exits.worst(failed + codes)


async def _describe(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.queue_views import queue_data, queue_text

    async with open_admin(options) as admin:
        queues, codes = await _described(admin, options.queues)
    if queues and options.output == "table":
        say("\n".join(map(queue_text, queues)))
    elif queues:
        show(options, list(map(queue_data, queues)), ())
    return exits.worst(codes)


async def _exchanges(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.queue_views import amqp_data, exchanges_table

    async with open_admin(options) as admin:
        exchanges = await admin.list_exchanges()
    show(options, list(map(amqp_data, exchanges)), [exchanges_table(exchanges)])
    return exits.OK


async def _sns_topics(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.aws_views import sns_topic_data, sns_topics_table

    async with open_admin(options) as admin:
        topics = await admin.list_sns_topics()
    show(options, list(map(sns_topic_data, topics)), [sns_topics_table(topics)])
    return exits.OK


async def _peek(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.queue_views import message_data, message_text, messages_table

    state = options.state or "ready"
    async with open_admin(options) as admin:
        messages = await admin.peek_queue(options.queue, state, limit=options.limit)
        if state == "dead":
            await _tell_stuck(admin, options.queue)
            await _tell_of_letter_queue(admin, options.queue, "peek")
    if options.output != "table" or not options.full:
        show(options, list(map(message_data, messages)), [messages_table(messages, state)])
    elif messages:
        say("\n".join(map(message_text, messages)))
    return exits.OK


async def _tell_stuck(admin: Admin, name: str) -> bool:
    """Warn of dead messages whose letters cannot be written. True if there are any."""
    queue = await admin.describe_queue(name)
    stuck = [one for one in queue.partitions if one.counts.dead_pending and one.dead_letter_error]
    if stuck:
        letters = counted(sum(one.counts.dead_pending for one in stuck), "more dead letter")
        complain(printable(f"{name}: {letters} stuck: {stuck[0].dead_letter_error}"))
    return bool(stuck)


async def _tell_of_letter_queue(admin: Admin, name: str, verb: str) -> None:
    """Say where the dead letters of an SQS queue are, and how to do `verb` to them."""
    sqs = (await admin.describe_queue(name)).sqs if name.startswith(QUEUE_PREFIX) else None
    if sqs is not None and sqs.dead_letter_queue:
        command = f"odradek queue {verb} {sqs.dead_letter_queue}"
        complain(printable(f"the dead letters of {name} go to another queue: use `{command}`"))


async def _lost(admin: Admin, names: Sequence[str], columns: Sequence[str]) -> Table:
    """List what queues would lose. Those that do not exist are left out: the command itself reports them."""
    from odradek.client.errors import UnknownGroupError

    rows = []
    for name in names:
        with suppress(UnknownGroupError):
            queue = await admin.describe_queue(name)
            is_known = all(one.error is None for one in queue.partitions)
            row = {"queue": name, "workers": len(queue.workers)} | (
                queue.counts._asdict() if is_known else {}
            )
            rows.append(row | {"received": row.get("in_progress") if queue.sqs else None})
    if "ready" in columns and "in_progress" not in columns and any(row["received"] for row in rows):
        columns = (*columns, "received:IN PROGRESS")  # a purge drops those of an SQS queue
    if "dead" in columns and any(row.get("dead_pending") for row in rows):
        columns = (*columns, "dead_pending")
    return Table(rows, ("queue", *columns))


async def _purge(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:
        if is_shown(options):
            states = ("dead",) if options.dead else ("ready", "backing_off", "delayed")
            confirm(options, await _lost(admin, options.queues, states), "Drop these messages?")

        async def purge(name: str) -> str:
            purged = await admin.purge_queue(name, dead=options.dead)
            if options.dead:
                await _tell_of_letter_queue(admin, name, "purge")
            return printable(f"{name}: {purged} purged")

        return await each(options.queues, purge)


async def _redrive(options: argparse.Namespace) -> int:
    if options.ids:
        return await queue_messages.redrive(options)
    async with open_admin(options) as admin:
        queue = await admin.describe_queue(options.queue)
        if queue.sqs:
            return await _redrive_sqs(admin, options, queue.sqs)
    dead = queue.counts.dead
    # One long call, because a second one would also send back what has died again.
    async with open_admin(options, min(dead * _REDRIVE_MS_PER_LETTER, _REDRIVE_MS_MAX)) as admin:
        done = await admin.redrive_queue(options.queue, limit=options.limit, copy=options.copy)
        left = f", {done.remaining} left" if done.remaining else ""
        say(printable(f"{options.queue}: {done.redriven} sent back{left}"))
        is_stuck = await _tell_stuck(admin, options.queue)
    is_cut_short = done.remaining and done.redriven != options.limit
    if is_cut_short:
        complain("the time or the queue's room (odradek.share.max.open.records) ran out: repeat the command")
    if done.missing:
        advice = (
            "their dead letters have no copy that the topic takes"
            if options.copy
            else "--copy publishes them again, for every queue and consumer of the topic"
        )
        complain(f"{counted(done.missing, 'message')} still dead, and no longer in the topic: {advice}")
    if not (is_cut_short or done.missing or is_stuck):
        return exits.OK
    return exits.PARTLY if done.redriven else exits.FAILED


async def _redrive_sqs(admin: Admin, options: argparse.Namespace, sqs: SqsQueue) -> int:
    for option, is_given in ("--limit", options.limit), ("--copy", options.copy):
        if is_given:
            raise exits.usage(
                f"{option} does not apply to an SQS queue, whose move task returns all dead letters"
            )
    done = await admin.redrive_queue(options.queue)
    letter_queue = options.queue if sqs.dead_letter_sources else sqs.dead_letter_queue
    say(printable(f"{letter_queue}: {done.redriven} sent back"))
    if done.remaining:
        say(
            printable(
                f"a move task goes on with {done.remaining} more: see `odradek queue describe {letter_queue}`"
            )
        )
    return exits.OK


async def _delete(options: argparse.Namespace) -> int:
    from odradek.client.errors import GroupNotEmptyError

    async with open_admin(options) as admin:
        if is_shown(options):
            columns = ("ready", "in_progress", "backing_off", "delayed", "dead", "workers")
            confirm(options, await _lost(admin, options.queues, columns), "Delete this?")

        async def delete(name: str) -> str:
            try:
                queue = await admin.delete_queue(name)
            except GroupNotEmptyError:
                advice = f"stop those that `odradek queue describe {shlex.quote(name)}` shows"
                raise exits.CommandError(printable(f"queue {name} has workers: {advice}")) from None
            if queue.amqp:
                return printable(f"{name}: deleted, with its messages and bindings")
            if queue.sqs:
                return printable(f"{name}: deleted, with its messages")
            topics = ", ".join(filter(None, (*queue.topics, queue.dead_letter_topic)))
            left = f" (its topics stay until `odradek topic delete`: {topics})" if topics else ""
            return printable(f"{name}: deleted{left}")

        return await each(options.queues, delete)
