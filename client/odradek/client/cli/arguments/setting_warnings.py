"""Warns of settings that the cluster accepts and ignores, and of those that may delete records."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from odradek.client.admin import Admin
from odradek.client.cli.main import complain
from odradek.client.descriptions import ConfigChange, ConfigResource
from odradek.client.errors import OdradekError
from odradek.client.text.quantities import format_duration_ms
from odradek.common.setting_rules import may_delete, warning_of_no_effect
from odradek.common.windows import is_terminal

_LOCAL_RETENTION: Final = ("local.retention.bytes", "local.retention.ms")
_TIERS_ENABLE: Final = "remote.storage.enable"


async def warn_of_ignored(admin: Admin, resource: ConfigResource, settings: Mapping[str, str]) -> None:
    if not settings or resource.type not in ("topic", "group", "node"):
        return
    with suppress(OdradekError):  # a user may be allowed to change settings, but not to read them
        if resource.type == "node":  # the one that was changed may be down
            resource = ConfigResource.node((await admin.get_cluster()).answered_by)
        async for config in admin.list_configs(resource, list(settings)):
            if warning := warning_of_no_effect(
                config.name, settings.get(config.name, ""), config.documentation
            ):
                complain(f"warning: {warning}")
        if resource.type == "topic":
            await _warn_of_local_retention(admin, resource, settings)


async def _warn_of_local_retention(admin: Admin, topic: ConfigResource, settings: Mapping[str, str]) -> None:
    limits = [name for name in _LOCAL_RETENTION if name in settings and not settings[name].startswith("-")]
    if not limits:
        return
    switches = {one.name: one.value async for one in admin.list_configs(topic, [_TIERS_ENABLE])}
    # After a dry run, the topic still has its old value.
    is_tiered = (settings.get(_TIERS_ENABLE) or switches.get(_TIERS_ENABLE) or "").lower() == "true"
    if not is_tiered:
        for name in limits:
            complain(
                f"warning: {name} has no effect without {_TIERS_ENABLE}=true: no record moves off the disks"
            )


async def update_and_warn(
    admin: Admin, resource: ConfigResource, changes: Sequence[ConfigChange], is_dry_run: bool
) -> None:
    """Change settings. At a terminal, warn of those that may delete records."""
    new = {one.name: str(one.value) if one.operation == "set" else None for one in changes}
    risky = [name for name in new if may_delete(name, None, new[name]) and is_terminal(0)]
    old: dict[str, str | None] = {}
    if risky:
        with suppress(OdradekError):
            old = {one.name: one.value async for one in admin.list_configs(resource, risky)}
    await admin.update_configs(resource, changes, validate_only=is_dry_run)
    for name in risky:
        if may_delete(name, old.get(name), new[name]):
            before = f" from {old[name]}" if old.get(name) else ""
            complain(f"warning: with this change of {name}{before}, records may be deleted for good")
    if resource.type == "group" and new.get("odradek.share.backoff.ms") and not is_dry_run:
        await _warn_of_capped_backoff(admin, resource.name)


async def _warn_of_capped_backoff(admin: Admin, name: str) -> None:
    """A queue can have a limit that the user never chose: a Python worker sets one when it creates the queue."""
    with suppress(OdradekError):
        queue = await admin.describe_queue(name)
        if queue.backoff_ms > queue.backoff_max_ms:
            pause = format_duration_ms(queue.backoff_max_ms)
            complain(f"warning: every pause is {pause} until you also raise odradek.share.backoff.max.ms")
