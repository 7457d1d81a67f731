"""The options for unread records that would expire right after a restore or a promotion."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from odradek.client.cli.output.printing import complain
from odradek.client.cli.parsing import CommandParser


def add_expiry_choices(verb: CommandParser, *, lifted: str) -> None:
    verb.add_argument(
        "--keep-expired",
        action="store_true",
        help=f"keep unread records that would be deleted at once, by removing the {lifted} that they exceed",
    )
    verb.add_argument(
        "--drop-expired",
        action="store_true",
        help="go on although unread records will be deleted at once",
    )


def show_commands_to_expire(commands: Sequence[str]) -> None:
    if commands:
        complain("to let the kept records expire, run these commands in this order:")
        for command in commands:
            sys.stderr.write(f"  {command}\n")
