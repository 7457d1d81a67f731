"""Lists what a damaged backup has lost, and gets the operator's consent, for a restore and for a promotion."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING

from odradek.client.cli import exits
from odradek.client.cli.exits import CommandError
from odradek.client.cli.output.confirming import offer
from odradek.client.cli.output.printing import complain
from odradek.client.cli.parsing import CommandParser
from odradek.client.text.wording import few

if TYPE_CHECKING:
    from odradek.client.backup.restoring.damage import BackupDamage


def add_skip_damaged(verb: CommandParser) -> None:
    verb.add_argument(
        "--skip-damaged",
        action="store_true",
        help="if files of the backup are damaged or missing, bring all that is intact, list the rest, and exit with 5",
    )


def settle_damage(damage: BackupDamage, options: argparse.Namespace, *, is_dry_run: bool = False) -> None:
    """List the damage that was found. Raises CommandError if records are lost, unless the operator consents.

    `options` needs `skip_damaged` and `yes`."""
    from odradek.client.backup.restoring.losses import fault_lines

    for line in fault_lines(fault for of_topic in damage.faults.values() for fault in of_topic):
        complain(f"backup {damage.backup_id}: {line}")
    if unharmed := sorted(damage.faults.keys() - {one.topic for one in damage.losses}):
        complain(f"the damage costs no record of {few(unharmed)}")
    if not damage.losses:
        return
    _list_losses(damage)
    if options.skip_damaged:
        return
    if is_dry_run or not offer(options, "Go on without these records?"):
        raise CommandError(
            f"backup {damage.backup_id} is damaged: add --skip-damaged to go on without these records, or choose an"
            " earlier backup that `odradek backup verify` finds intact"
        )


def report_losses(damage: BackupDamage) -> int:
    """List the losses again when the work is done, and return the exit code."""
    if not damage.losses:
        return exits.OK
    complain(f"backup {damage.backup_id} is damaged, so the cluster lacks these records:")
    _list_losses(damage)
    return exits.PARTLY


def _list_losses(damage: BackupDamage) -> None:
    from odradek.client.backup.restoring.losses import consequences, loss_lines

    losses = damage.losses
    for line in *loss_lines(losses), *consequences(damage.snapshot, losses):
        complain(line)
