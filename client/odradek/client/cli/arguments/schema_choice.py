"""The options of `odradek produce` that say what to encode, and with which schema."""

from __future__ import annotations

import argparse
from typing import Final, NamedTuple

from odradek.client.cli import exits
from odradek.client.cli.connecting.registry import add_registry_option
from odradek.client.cli.parsing import argument

PARTS: Final = ("key", "value")
_PREFIXES: Final = {"value": "", "key": "key-"}


class SchemaChoice(NamedTuple):
    """What the user has chosen for the keys or for the values."""

    subject: str | None
    version: str | None
    id: int | None
    message: str | None

    @property
    def names_a_schema(self) -> bool:
        return (self.subject, self.version, self.id) != (None, None, None)


def add_encode_flags(parser: argparse.ArgumentParser) -> None:
    add_registry_option(parser)
    add = parser.add_argument_group("options for records that have a schema in the registry").add_argument
    add(
        "--encode",
        action="store_const",
        const=PARTS,
        help="read values as JSON, and write them with the latest schema of the subject TOPIC-value; keys too, if"
        " the subject TOPIC-key exists",
    )
    add(
        "--encode-only",
        dest="encode",
        nargs=1,
        choices=PARTS,
        help="like --encode, but only for the key or only for the value",
    )
    for part, prefix in _PREFIXES.items():
        add(f"--{prefix}subject", metavar="SUBJECT", help=f"the subject for {part}s; default: TOPIC-{part}")
        add(
            f"--{prefix}schema-version",
            metavar="N",
            type=argument(_version),
            help=f"the version of the subject for {part}s; default: latest",
        )
        add(
            f"--{prefix}schema-id",
            metavar="ID",
            type=argument(_number),
            help=f"the schema for {part}s, in place of a subject and version",
        )
        add(
            f"--{prefix}message",
            metavar="NAME",
            help=f"the Protobuf message for {part}s; default: the one that @type names, or the only one that fits",
        )


def _number(text: str) -> int:
    if not text.isdecimal() or not 0 < int(text) < 2**31:
        raise ValueError(f"{text!r} is not a number from 1 to {2**31 - 1}")
    return int(text)


def _version(text: str) -> str:
    return text if text == "latest" else str(_number(text))


def choice_of(options: argparse.Namespace, part: str) -> SchemaChoice:
    prefix = _PREFIXES[part].replace("-", "_")
    names = ("subject", "schema_version", "schema_id", "message")
    return SchemaChoice(*[getattr(options, prefix + name) for name in names])


def check_encode_flags(options: argparse.Namespace) -> None:
    """Raise CommandError for options that contradict each other or would have no effect."""
    if options.registry is not None and not options.encode:
        raise exits.usage("--registry needs --encode")
    for part, prefix in _PREFIXES.items():
        choice = choice_of(options, part)
        if part not in (options.encode or ()) and any(one is not None for one in choice):
            raise exits.usage(
                f"the options that choose a schema for {part}s need --encode or --encode-only {part}"
            )
        if choice.id and (choice.subject is not None or choice.version):
            raise exits.usage(
                f"give either --{prefix}schema-id, or --{prefix}subject and --{prefix}schema-version"
            )
        if choice.subject == "":
            raise exits.usage(f"--{prefix}subject is empty")
    if "value" in (options.encode or ()) and options.no_header and options.value_column is None:
        raise exits.usage(
            "--encode takes the names of fields from the header row: with --no-header, give --value-column"
        )
