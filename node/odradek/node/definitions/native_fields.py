"""Reads the fields of topics and native queues, with the units that the commands take. Pure.

All functions raise FormError, and return None or an empty value for a field that is missing.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

from odradek.common.setting_rules import without_unit
from odradek.node.amqp.json_forms import FormError, JsonObject, checked_name, described
from odradek.node.definitions.plan import closest

_INT32_MAX: Final = 2**31 - 1
_LIST_LENGTH_MAX: Final = 10_000
_QUANTITY_LENGTH_MAX: Final = 40
_CONFIG_LENGTH_MAX: Final = 32_767
_SUGGESTION_CUTOFF: Final = 0.55
"""Low enough to lead from `replication_factor` to `replicas`."""


def check_known(fields: JsonObject, known: Collection[str]) -> None:
    for name in fields:
        if name not in known:
            meant = closest(name, known, _SUGGESTION_CUTOFF)
            advice = f"did you mean '{meant}'?" if meant else f"expected {', '.join(sorted(known))}"
            raise FormError(f"there is no field '{name:.80}': {advice}")


def check_not_both(fields: JsonObject, one: str, other: str) -> None:
    if fields.get(one) and fields.get(other):
        raise FormError(f"give either '{one}' or '{other}'")


def count_of(fields: JsonObject, field: str) -> int | None:
    """A template may have put the number in quotes."""
    if (text := _quantity_of(fields, field)) is None:
        return None
    if not (text.isdecimal() and 1 <= int(text) <= _INT32_MAX):
        raise FormError(f"'{field}' must be a whole number from 1 up, not {described(fields[field])}")
    return int(text)


def parsed_of(fields: JsonObject, field: str, parse: Callable[[str], int]) -> int | None:
    if (text := _quantity_of(fields, field)) is None:
        return None
    try:
        return parse(text)
    except ValueError as error:
        raise FormError(f"'{field}': {error}") from None


def _quantity_of(fields: JsonObject, field: str) -> str | None:
    value = fields.get(field)
    if value is None:
        return None
    if type(value) not in (int, str) or len(str(value)) > _QUANTITY_LENGTH_MAX:
        raise FormError(f"'{field}' cannot be {described(value)}")
    return str(value)


def texts_of(fields: JsonObject, field: str) -> list[str]:
    """Read a list of texts, or a single one."""
    if isinstance(fields.get(field), str):
        return [checked_name(fields[field], f"'{field}'")]
    return [checked_name(one, f"each value of '{field}'") for one in _list_of(fields.get(field), field)]


def assignments_of(fields: JsonObject, field: str) -> list[list[int]]:
    """Read the node ids of each partition's replicas."""
    partitions = [_list_of(one, field) for one in _list_of(fields.get(field), field)]
    for node_ids in partitions:
        if not all(type(one) is int and 0 <= one <= _INT32_MAX for one in node_ids):
            raise FormError(f"'{field}' must have a list of node ids for each partition")
    return partitions


def _list_of(value: object, field: str) -> list[Any]:
    if value is None:
        return []
    if not isinstance(value, list):
        raise FormError(f"'{field}' must be a list, not {described(value)}")
    if len(value) > _LIST_LENGTH_MAX:
        raise FormError(f"'{field}' may have {_LIST_LENGTH_MAX} values")
    return value


def configs_of(fields: JsonObject, field: str) -> dict[str, str]:
    """Read settings by name, and convert values like `7d` to what the cluster stores."""
    settings = fields.get(field) or {}
    if not isinstance(settings, Mapping):
        raise FormError(f"'{field}' must be an object of settings by name, not {described(settings)}")
    if len(settings) > _LIST_LENGTH_MAX:
        raise FormError(f"'{field}' may have {_LIST_LENGTH_MAX} settings")
    return {
        checked_name(name, "a setting's name"): _config_value(name, value) for name, value in settings.items()
    }


def _config_value(name: str, value: object) -> str:
    if not isinstance(value, str | int | float):
        raise FormError(f"the setting '{name}' cannot be {described(value)}")
    text = str(value).lower() if isinstance(value, bool) else str(value)
    if len(text) > _CONFIG_LENGTH_MAX or not text.isprintable():
        raise FormError(f"the setting '{name}' must be one line of at most {_CONFIG_LENGTH_MAX} characters")
    try:
        return without_unit(name, text)
    except ValueError as error:
        raise FormError(str(error)) from None
