"""Warns of settings that the cluster accepts and ignores. Their documentation on the node says which they are."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from odradek.client.admin import Admin
from odradek.client.cli.main import complain
from odradek.client.descriptions import ConfigResource
from odradek.client.errors import OdradekError
from odradek.common.setting_rules import warning_of_no_effect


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
