"""Sets the cluster's throttle for the moves of a task, and puts the operator's value back afterwards.

The throttle is a setting of its own, because Kafka's lists of throttled replicas would have to be saved and restored.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from odradek.client.admin import Admin
from odradek.client.topic_descriptions import ConfigChange, ConfigResource
from odradek.common.task_throttle import THROTTLE, StoredThrottle, stored_throttle

DEFAULT_RATE: Final = 50 * 2**20
_UNLIMITED: Final = 2**63 - 1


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


async def _stored(admin: Admin) -> StoredThrottle:
    values = {one.name: one.value async for one in admin.list_configs(ConfigResource.cluster())}
    return stored_throttle(values)


async def _change(admin: Admin, values: dict[str, int]) -> None:
    changes = [
        ConfigChange(name, value) if value else ConfigChange(name, operation="delete")
        for name, value in values.items()
    ]
    await admin.update_configs(ConfigResource.cluster(), changes)
