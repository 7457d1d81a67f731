"""The list of the client commands of `odradek`.

A command's module is imported only when that command is typed, and a verb (a subcommand such as `topic create`) imports
grpc only when it runs, so `--help` is quick."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from functools import partial
from typing import Final

from odradek.client.cli.overview import RootParser
from odradek.client.cli.parsing import CommandParser, as_sentence

#: Each command's module in `commands`, which has the command's name and adds its arguments, and its help line.
COMMANDS: Final = (
    ("topics.topic", "create, change, list, describe and delete topics"),
    ("topics.produce", "write records from stdin or files (the same as `topic produce`)"),
    ("topics.consume", "read records (the same as `topic consume`)"),
    ("topics.schema", "list, get, register and check schemas, and import another registry"),
    ("queues.queue", "create, describe and delete queues; view, drop and retry their messages"),
    ("queues.definitions", "import and export queues, exchanges and topics as a RabbitMQ definitions file"),
    ("queues.worker", "run a worker (code that processes messages) from a Python module"),
    ("topics.group", "list, describe and delete consumer groups, and change their offsets"),
    ("topics.transaction", "list, describe and abort transactions"),
    ("cluster", "inspect the cluster, move partitions, and add or remove nodes"),
    ("backups.backup", "create, list, verify and restore backups in a directory or an S3 bucket"),
    ("backups.standby", "keep a second cluster at the newest backup, and promote it after a disaster"),
    ("config", "read and change settings of topics, nodes and the cluster"),
    ("access.user", "list, set and delete users and their passwords"),
    ("access.token", "create, list, renew and delete delegation tokens (temporary passwords)"),
    ("access.acl", "list, add and delete permissions"),
    ("access.quota", "list, set and delete quotas (rate limits for clients)"),
    ("bench", "measure throughput and latency"),
    ("doctor", "diagnose problems in the cluster, and suggest fixes"),
    ("profile", "save cluster addresses and credentials as named profiles"),
    ("completion", "print the completion script for bash, zsh or fish"),
)


def mount(subparsers: argparse._SubParsersAction[CommandParser], root: RootParser) -> None:
    """Offer every command in the parser of `odradek`. Each is added and filled when it is used."""
    root.set_defaults(root=root)
    for module, help_text in COMMANDS:
        name = module.rpartition(".")[2]
        add = partial(subparsers.add_parser, description=as_sentence(help_text), fill=filler(module))
        root.offer(name, help_text, add)


def filler(module: str) -> Callable[[CommandParser], None]:
    """Return a function that imports the module of a command, and lets it fill a parser."""

    def fill(parser: CommandParser) -> None:
        from importlib import import_module

        import_module(f"odradek.client.cli.commands.{module}").fill(parser)

    return fill
