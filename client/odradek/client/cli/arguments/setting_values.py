"""Parses the `NAME=VALUE` arguments of settings, by the rules of `common/setting_rules`."""

from __future__ import annotations

from collections.abc import Iterable

from odradek.client.cli import exits
from odradek.client.cli.output.printing import complain
from odradek.common.setting_rules import warning_of_unit, without_unit


def parse_settings(texts: Iterable[str]) -> dict[str, str]:
    """Parse arguments of the form `NAME=VALUE` into the values that the cluster takes. Raises CommandError."""
    settings = {}
    for text in texts:
        name, found, value = text.partition("=")
        if not name or not found:
            raise exits.usage(f"{text!r} is not a setting: write NAME=VALUE")
        try:
            settings[name] = without_unit(name, value)
        except ValueError as error:
            raise exits.usage(str(error)) from None
        if warning := warning_of_unit(name, value):
            complain(f"warning: {warning}")
    return settings
