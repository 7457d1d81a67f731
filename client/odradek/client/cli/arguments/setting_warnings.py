"""Changes settings, and warns of those that the cluster accepts and ignores."""

from __future__ import annotations

import argparse
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Final

from odradek.client.admin import Admin
from odradek.client.cli.arguments.setting_losses import confirm_losses
from odradek.client.cli.output.printing import complain
from odradek.client.errors import OdradekError
from odradek.client.text.quantities import format_duration_ms
from odradek.client.topic_descriptions import ConfigChange, ConfigResource
from odradek.common.setting_rules import warning_of_no_effect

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


async def update_settings(
    options: argparse.Namespace, admin: Admin, resource: ConfigResource, changes: Sequence[ConfigChange]
) -> None:
    """Change settings, after a confirmation if that deletes records. Raises CommandError or OdradekError."""
    await confirm_losses(options, admin, resource, changes)
    await admin.update_configs(resource, changes, validate_only=options.dry_run)
    sets_backoff = any(one.name == "odradek.share.backoff.ms" and one.value for one in changes)
    if resource.type == "group" and sets_backoff and not options.dry_run:
        await _warn_of_capped_backoff(admin, resource.name)


async def _warn_of_capped_backoff(admin: Admin, name: str) -> None:
    """A queue can have a limit that the user never chose: a Python worker sets one when it creates the queue."""
    with suppress(OdradekError):
        queue = await admin.describe_queue(name)
        if queue.backoff_ms > queue.backoff_max_ms:
            pause = format_duration_ms(queue.backoff_max_ms)
            complain(f"warning: every pause is {pause} until you also raise odradek.share.backoff.max.ms")
