"""The handlers of `/config` and `/mode`, for one subject or the whole registry. `kind` is one of these two words."""

from __future__ import annotations

from typing import Any, Final

from odradek.node.api.registry.bodies import field, parse_object
from odradek.node.api.registry.call import RegistryCall
from odradek.node.requests.api import Operation
from odradek.node.schemas.errors import RegistryCode as Code
from odradek.node.schemas.errors import RegistryError
from odradek.node.schemas.state import GLOBAL, Change, RegistryState
from odradek.proto.schemas.schema import CompatibilityPolicy

LEVELS: Final = (
    "NONE",
    *(one + end for one in ("BACKWARD", "FORWARD", "FULL") for end in ("", "_TRANSITIVE")),
)
MODES: Final = ("READWRITE", "READONLY", "IMPORT")
_SETTINGS: Final = ("compatibility", "compatibilityPolicy", "normalize")


async def get(kind: str, call: RegistryCall) -> object:
    state = await call.state()
    if not call.flag("defaultToGlobal"):
        _check_set(kind, call.subject, state, Code.NO_MODE if kind == "mode" else Code.NO_CONFIG)
    return state.effective(kind, call.subject)


async def delete(kind: str, call: RegistryCall) -> object:
    async def decide(state: RegistryState) -> tuple[Change, object]:
        _check_set(kind, call.subject, state, Code.NO_SUBJECT)
        return _change(kind, call, state, {}), state.effective(kind, call.subject)

    return await call.change(decide)


async def put_config(call: RegistryCall) -> object:
    fields, values = parse_object(call.body), {}
    if other := [name for name in fields if fields[name] and name not in _SETTINGS]:
        message = f"The setting {other[0][:100]!r} is not supported, only {', '.join(_SETTINGS)}"
        raise RegistryError(Code.INVALID_CONFIG, message)
    if fields.get("normalize") is not None:
        values["normalize"] = field(fields, "normalize", bool)
    if fields.get("compatibilityPolicy") is not None:
        values["compatibilityPolicy"] = _one_of(
            tuple(CompatibilityPolicy), fields, "compatibilityPolicy", Code.INVALID_CONFIG
        )
    if fields.get("compatibility") or not values:
        values["compatibilityLevel"] = _one_of(LEVELS, fields, "compatibility", Code.INVALID_CONFIG)

    async def decide(state: RegistryState) -> tuple[Change, object]:
        change = _change("config", call, state, state.settings.get(("config", call.subject), {}) | values)
        return change, {name.removesuffix("Level"): value for name, value in values.items()}

    return await call.change(decide)


async def put_mode(call: RegistryCall) -> object:
    mode = _one_of(MODES, parse_object(call.body), "mode", Code.INVALID_MODE)

    async def decide(state: RegistryState) -> tuple[Change, object]:
        change = _change("mode", call, state, {"mode": mode})
        is_checked = mode == "IMPORT" and state.mode(call.subject) != mode and not call.flag("force")
        if is_checked and any(map(state.versions, [call.subject] if call.subject else state.subjects)):
            raise RegistryError(
                Code.NOT_PERMITTED, "There are schemas already: add force=true to import beside them"
            )
        return change, {"mode": mode}

    return await call.change(decide)


def _change(kind: str, call: RegistryCall, state: RegistryState, values: dict[str, Any]) -> Change:
    if kind == "config" and not call.import_style:
        state.check_writable(call.subject)
    elif state.mode(GLOBAL) != "READWRITE" or "IMPORT" in (values.get("mode"), state.mode(call.subject)):
        call.require(Operation.ALTER, GLOBAL)  # or a subject's owner could take ids that an import will need
    return {} if state.settings.get((kind, call.subject), {}) == values else {kind: values}


def _check_set(kind: str, subject: str, state: RegistryState, code: Code) -> None:
    if subject and not state.settings.get((kind, subject)):
        raise RegistryError(code, f"Subject '{subject}' has no {kind} of its own")


def _one_of(allowed: tuple[str, ...], fields: dict[str, Any], name: str, code: Code) -> str:
    if (value := str(fields.get(name, "")).upper()) not in allowed:
        what = "compatibility level" if name == "compatibility" else name
        raise RegistryError(code, f"Invalid {what} {value[:100]!r}: give one of {', '.join(allowed)}")
    return value
