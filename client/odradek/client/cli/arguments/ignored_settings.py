"""Warns of settings that the cluster accepts and ignores. Their documentation on the node says which they are."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from odradek.client.admin import Admin
from odradek.client.cli.main import complain
from odradek.client.descriptions import ConfigResource
from odradek.client.errors import OdradekError


async def warn_of_ignored(admin: Admin, resource: ConfigResource, settings: Mapping[str, str]) -> None:
    names = [name for name, value in settings.items() if (name, value) != ("cordoned.log.dirs", "*")]
    if not names or resource.type not in ("topic", "group", "node"):
        return
    with suppress(OdradekError):  # a user may be allowed to change settings, but not to read them
        if resource.type == "node":  # the one that was changed may be down
            resource = ConfigResource.node((await admin.get_cluster()).answered_by)
        async for config in admin.list_configs(resource, names):
            if "no effect" in config.documentation:
                complain(f"warning: {config.name}: {config.documentation}")
