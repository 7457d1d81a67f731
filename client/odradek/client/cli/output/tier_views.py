"""Shows the tiers of a topic's partitions, for `odradek topic describe`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from odradek.client.cli.output.rendering import Row, Table
from odradek.client.doctor.tier_rules import describe_unreadable
from odradek.client.text.quantities import format_duration_ms, format_size
from odradek.client.text.wording import printable
from odradek.client.tiers import PartitionTiers

_COLUMNS = ("partition", "remote", "objects", "remote_end", "local_start", "local", "waiting", "oldest")


def tier_table(partitions: Sequence[PartitionTiers]) -> Table:
    title = f"tiered storage: {format_size(sum(one.remote_bytes for one in partitions))} in the store"
    local_sizes = [one.local_bytes for one in partitions if one.local_bytes is not None]
    if len(local_sizes) == len(partitions):
        title += f", {format_size(sum(local_sizes))} on the leaders' disks"
    if partitions[0].frees_no_disk:
        title += (
            "\nno local retention is below the total one, so uploads free no disk space until it runs short"
        )
    rows = [_row(one) for one in partitions]
    has_problems = any(row["problem"] for row in rows)
    return Table(rows, (*_COLUMNS, "problem") if has_problems else _COLUMNS, title)


def _row(tiers: PartitionTiers) -> Row:
    return {
        "partition": tiers.partition,
        "remote": format_size(tiers.remote_bytes),
        "objects": tiers.object_count,
        "remote_end": tiers.remote_end_offset,
        "local_start": tiers.local_start_offset,
        "local": None if tiers.local_bytes is None else format_size(tiers.local_bytes),
        "waiting": None if tiers.waiting_bytes is None else format_size(tiers.waiting_bytes),
        "oldest": format_duration_ms(tiers.waiting_ms) if tiers.waiting_ms else None,
        "problem": "; ".join(_problems(tiers)) or None,
    }


def _problems(tiers: PartitionTiers) -> Iterator[str]:
    if tiers.transaction_offset is not None:
        yield f"a transaction is open since offset {tiers.transaction_offset}"
    elif tiers.upload_error:
        yield f"the last upload failed: {printable(tiers.upload_error)}"
    for lost in tiers.unreadable:
        yield f"lost: {describe_unreadable(lost)}"
