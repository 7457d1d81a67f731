"""Writes docs/reference/python.md: the public names of the client and the test broker, and the types that they use."""

import ast
import re
import textwrap
from collections.abc import Iterator
from pathlib import Path
from types import ModuleType
from typing import Any

from scripts.reference.markdown import DOCS, escaped, table, title
from scripts.reference.python_source import Definition, Function, definition, is_own_class, members, top_level

from odradek import client, testing
from odradek.client import patterns, sync
from odradek.testing import pytest_plugin

_INTRODUCTION = """\
This page describes the classes and functions of [`odradek.client`](#odradekclient) with its [errors](#errors),
[`odradek.client.sync`](#odradekclientsync), [`odradek.client.patterns`](#odradekclientpatterns) and
[`odradek.testing`](#odradektesting) with its [fixtures](#pytest-fixtures). For examples, read the guides to the
[Python client](../use/python.md), the [patterns](../use/patterns.md) and [testing](../use/testing.md).
[Concepts](../start/concepts.md) explains terms such as partition, offset and replica.

A name that ends in `_ms` is a duration in milliseconds, or a time in milliseconds since 1970-01-01 UTC. `K` and `V` are
the types of a record's key and value: `bytes`, unless you set a serializer or deserializer. In a list of options, the
default is in parentheses. A class without a constructor signature, such as `RetryPolicy`, takes its attributes as
arguments. Read a result's fields by name, as in `result.topic`, rather than unpacking it: a release may add fields."""
#: The names that begin their section. The others follow by module.
_FIRST = ("Producer", "Consumer", "QueueConsumer", "Admin", "WorkQueue", "RetryPolicy", "Reject")
#: Members without an underscore that only Odradek's own modules use.
INTERNAL = re.compile(
    r"(Log|Reader|Writer)\..*|(.*Error|Faults?)\.__init__|Faults\.(is_armed|take|has|remove)|Position\.to_proto"
    r"|Security\.(metadata|open_channel|authority_of|why_.*)|RetryPolicy\.(delay_ms|on_failure)|.*Handler\.attempt"
)
#: The modules of `odradek.client` with what `Admin` returns.
_OF_ADMIN = (
    "aws_descriptions",
    "definitions",
    "descriptions",
    "topic_descriptions",
    "lag",
    "policies",
    "queue_descriptions",
    "tiers",
)


def _code(text: str) -> str:
    return f"```python\n{text}\n```"


def _prose(doc: str) -> Iterator[str]:
    for paragraph in filter(None, re.split(r"\n\n+", doc)):
        if paragraph.startswith("    "):
            yield _code(textwrap.dedent(paragraph))
        else:
            yield re.sub(r"(?m)^&#42; ", "* ", escaped(paragraph))


def _shown(value: Any) -> list[Definition]:
    if not isinstance(value, type):
        return [definition(value)]
    return [one for name, one in members(value).items() if not INTERNAL.fullmatch(f"{value.__name__}.{name}")]


def _field(one: Definition) -> tuple[str, str, str, str]:
    kind = ast.unparse(one.annotations()[0]).replace("'", '"')
    given = one.node.value if isinstance(one.node, ast.AnnAssign) else None
    default = f"`{ast.unparse(one.default(given))}`".replace("'", '"') if given else ""
    return (
        f"`{one.name}`",
        f"`{kind.replace(' | ', ' or ')}`",
        "" if default.startswith("`_") else default,
        escaped(one.doc),
    )


def _entry(value: Any, home: str, prefix: str = "", known: type = object) -> Iterator[str]:
    """A function or class, without the members that the class `known` has too."""
    name, whole = value.__name__, definition(value)
    shown = [one for one in _shown(value) if one.name not in members(known)]
    calls = [one for one in shown if isinstance(one.node, Function) and "property" not in one.decorators]
    heads = [one for one in calls if one.name == "__init__" or one == whole]
    yield f"### `{prefix}{name}`"
    yield _code("\n\n".join([f"from {home} import {name}", *(one.signature(name) for one in heads)]))
    yield from _prose(whole.doc)
    if issubclass(known, client.OdradekError) and known is not client.OdradekError:
        yield f"This error is a subclass of `{known.__name__}`."
    if fields := [_field(one) for one in shown if one not in calls]:
        columns = zip(("Attribute", "Type", "Default", "Meaning"), *fields, strict=True)
        head, *rows = zip(*(column for column in columns if any(column[1:])), strict=True)
        yield table(head, rows).rstrip()
    for one in calls:
        if one not in heads:
            yield f"#### `{prefix}{name}.{one.name}`"
            assert one.doc, f"{name}.{one.name} needs a docstring"
            marks = [
                f"@{mark}\n" for mark in one.decorators if mark in ("classmethod", "asynccontextmanager")
            ]
            yield _code("".join(marks) + one.signature(one.name))
            yield from _prose(one.doc)


def _public(module: ModuleType) -> list[Any]:
    def place(value: Any) -> tuple[int, str, int]:
        return (
            (*_FIRST, value.__name__).index(value.__name__),
            value.__module__,
            definition(value).node.lineno,
        )

    return sorted((getattr(module, name) for name in module.__all__), key=place)


def _section(module: ModuleType, values: list[Any]) -> Iterator[str]:
    for value in values:
        yield from _entry(
            value, module.__name__, known=testing.Broker if value is testing.BrokerThread else object
        )


def _check_exports() -> None:
    """Fail if a signature names a class that no package exports, and that so has no entry."""
    exported = {value for module in (client, sync, patterns, testing) for value in _public(module)}
    for value in exported:
        for one in _shown(value):
            for name in re.findall(r"[\w.]+", " ".join(map(ast.unparse, one.annotations()))):
                if is_own_class(used := one.value_of(name)):
                    assert used in exported, f"export {name}: {one.name} shows it"


def _parts() -> Iterator[str]:
    _check_exports()
    errors = [one for one in _public(client) if one.__name__.endswith("Error")]
    of_admin = [one for one in _public(client) if one.__module__.rpartition(".")[2] in _OF_ADMIN]
    yield from (_INTRODUCTION, "## `odradek.client`")
    yield from _section(client, [one for one in _public(client) if one not in errors + of_admin])
    yield "## Values of `Admin`"
    yield from _section(client, of_admin)
    yield "## Errors"
    for error in errors:
        yield from _entry(error, client.__name__, known=error.__base__)
    yield "## `odradek.client.sync`"
    yield "These clients have the options, methods and errors of the asyncio clients, without `async` and `await`."
    for value in _public(sync):
        yield from _entry(value, sync.__name__, "sync.", getattr(client, value.__name__))
    for module in (patterns, testing):
        yield f"## `{module.__name__}`"
        yield from _section(module, _public(module))
    yield "## pytest fixtures"
    yield from _prose((pytest_plugin.__doc__ or "").strip())
    for one in top_level(pytest_plugin.__name__).values():
        if "pytest.fixture" in "".join(one.decorators):
            yield from (f"### `{one.name}`", *_prose(one.doc))


def pages() -> dict[Path, str]:
    text = title("Python API reference", "the docstrings") + "\n\n".join(_parts()) + "\n"
    return {DOCS / "reference" / "python.md": text}
