"""Sets the cluster's throttle for the moves of a task, and puts the operator's value back afterwards.

Another command may have to finish the task, so a second setting, the *note*, says which rate a task has set and which
it replaced. The numbers are in the note's name, because nodes of 0.3.0 do not know it, and hide its value."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.client.admin import Admin
from odradek.client.descriptions import ConfigChange, ConfigResource

THROTTLE: Final = "odradek.reassignment.throttled.rate"
DEFAULT_RATE: Final = 50 * 2**20
_UNLIMITED: Final = 2**63 - 1
_NOTE: Final = r"odradek\.task\.throttle\.(\d+)\.replaces\.(\d+)"


class _StoredThrottle(NamedTuple):
    """The cluster's rate, the one that the operator has set, and the names of the notes. 0 means not set."""

    rate: int
    of_operator: int
    notes: list[str]


async def usual_rate(admin: Admin, brokers: Iterable[int]) -> int:
    """Return the cluster's rate, else the lowest in the brokers' settings files, else the default. 0 is no limit.

    The rate of an interrupted task counts only while partitions move."""
    stored = await _stored(admin)
    rate = stored.rate if await _has_moves(admin) else stored.of_operator
    if not rate:
        of_files = [
            int(one.value)
            for node in brokers
            async for one in admin.list_configs(ConfigResource.node(node), [THROTTLE])
            if one.value and one.source == "static"
        ]
        rate = min(of_files, default=DEFAULT_RATE)
    return 0 if rate == _UNLIMITED else rate


async def set_throttle(admin: Admin, rate: int) -> None:
    """Limit the moves to `rate` bytes a second. 0 is no limit."""
    stored, rate = await _stored(admin), rate or _UNLIMITED
    if rate != stored.rate:
        note = f"odradek.task.throttle.{rate}.replaces.{stored.of_operator}"
        await _change(admin, dict.fromkeys(stored.notes, 0) | {THROTTLE: rate, note: 1})


async def reset_throttle(admin: Admin) -> None:
    """Put the operator's value back, unless the moves of another command still need the throttle."""
    if not await _has_moves(admin) and (stored := await _stored(admin)).notes:
        await _change(admin, dict.fromkeys(stored.notes, 0) | {THROTTLE: stored.of_operator})


async def _has_moves(admin: Admin) -> bool:
    return bool([one async for one in admin.list_reassignments()])


async def _stored(admin: Admin) -> _StoredThrottle:
    values = {one.name: one.value async for one in admin.list_configs(ConfigResource.cluster())}
    rate = int(values.get(THROTTLE) or 0)
    notes = [note for name in values if (note := re.fullmatch(_NOTE, name))]
    # A rate that no note names is the operator's, also if it was set during a task.
    of_operator = next((int(note[2]) for note in notes if int(note[1]) == rate), rate)
    return _StoredThrottle(rate, of_operator, [note[0] for note in notes])


async def _change(admin: Admin, values: dict[str, int]) -> None:
    changes = [
        ConfigChange(name, value) if value else ConfigChange(name, operation="delete")
        for name, value in values.items()
    ]
    await admin.update_configs(ConfigResource.cluster(), changes)
