"""`odradek queue`: cancel, drop and redrive of single messages, by their ids."""

from __future__ import annotations

import argparse

from odradek.client.cli import exits
from odradek.client.cli.connecting.target import open_admin
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes
from odradek.client.cli.running import each
from odradek.proto.message_ids import parse_message_id


def add_verbs(verbs: Verbs) -> None:
    for verb, run, text in (
        (
            "cancel",
            _cancel,
            "remove waiting messages from a queue, by id",
        ),
        ("drop", _drop, "discard dead messages (messages that the queue gave up on), by id"),
    ):
        parser = verbs.add(verb, run, text, examples=f"  odradek queue {verb} mails mails/0@17")
        completes(parser.add_argument("queue", metavar="QUEUE", help="the queue's name"), "queue")
        add_ids(parser, "+")


def add_ids(parser: CommandParser, nargs: str) -> None:
    text = (
        "a message id such as mails/0@17 (topic/partition@offset), as `queue peek` and `produce -v` show it"
    )
    parser.add_argument("ids", nargs=nargs, default=[], type=argument(_checked), metavar="ID", help=text)


def _checked(message_id: str) -> str:
    parse_message_id(message_id)
    return message_id


async def _cancel(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:

        async def cancel(message_id: str) -> str:
            await admin.cancel_message(options.queue, message_id)
            return f"{message_id}: cancelled"

        return await each(options.ids, cancel)


async def _drop(options: argparse.Namespace) -> int:
    async with open_admin(options) as admin:

        async def drop(message_id: str) -> str:
            await admin.drop_message(options.queue, message_id)
            return f"{message_id}: dropped"

        return await each(options.ids, drop)


async def redrive(options: argparse.Namespace) -> int:
    if options.limit:
        raise exits.usage("give either ids or --limit")
    async with open_admin(options) as admin:

        async def send_back(message_id: str) -> str:
            await admin.redrive_message(options.queue, message_id, copy=options.copy)
            return f"{message_id}: sent back"

        return await each(options.ids, send_back)
