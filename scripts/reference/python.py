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
default is in parentheses."""
#: The names that begin their section. The others follow by module.
_FIRST = ("Producer", "Consumer", "QueueConsumer", "Admin", "WorkQueue", "RetryPolicy", "Reject")
#: Members without an underscore that only Odradek's own modules use.
_INTERNAL = {"to_proto"}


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
    return [one for name, one in members(value).items() if not {name, f"{value.__name__}.{name}"} & _INTERNAL]


def _field(one: Definition) -> tuple[str, str, str]:
    kind = ast.unparse(one.annotations()[0]).replace("'", '"')
    text = escaped(one.doc)
    if isinstance(one.node, ast.AnnAssign) and isinstance(one.node.target, ast.Name) and one.node.value:
        text += f" Default: `{ast.unparse(one.default(one.node.value))}`.".replace("'", '"')
    return f"`{one.name}`", f"`{kind.replace(' | ', ' or ')}`", text


def _entry(value: Any, home: str, prefix: str = "", known: type = object) -> Iterator[str]:
    """A function or class, without the members that the class `known` has too."""
    name, whole = value.__name__, definition(value)
    shown = [one for one in _shown(value) if one.name not in members(known)]
    calls = [one for one in shown if isinstance(one.node, Function) and "property" not in one.decorators]
    heads = [one for one in calls if one.name == "__init__" or one == whole]
    yield f"### `{prefix}{name}`"
    yield _code("\n\n".join([f"from {home} import {name}", *(one.signature(name) for one in heads)]))
    yield from _prose(whole.doc)
    if issubclass(known, Exception):
        yield f"Base class: {', '.join(f'`{base.__name__}`' for base in value.__bases__)}."
    if fields := [_field(one) for one in shown if one not in calls]:
        width = 3 if any(text for _, _, text in fields) else 2
        yield table(("Attribute", "Type", "Meaning")[:width], (row[:width] for row in fields)).rstrip()
    for one in calls:
        if one not in heads:
            yield f"#### `{prefix}{name}.{one.name}`"
            yield _code("".join(f"@{mark}\n" for mark in one.decorators) + one.signature(one.name))
            yield from _prose(one.doc)


def _public(module: ModuleType) -> list[Any]:
    def place(value: Any) -> tuple[int, str, int]:
        return (
            (*_FIRST, value.__name__).index(value.__name__),
            value.__module__,
            definition(value).node.lineno,
        )

    return sorted((getattr(module, name) for name in module.__all__), key=place)


def _section(module: ModuleType, values: list[Any], seen: set[Any]) -> Iterator[str]:
    """The entries of these values, and of the classes in their signatures that have no entry yet."""
    seen.update(_public(module))
    for value in values:  # grows in the loop
        yield from _entry(value, module.__name__ if value.__name__ in module.__all__ else value.__module__)
        for one in _shown(value):
            for name in re.findall(r"[\w.]+", " ".join(map(ast.unparse, one.annotations()))):
                if is_own_class(used := one.value_of(name)) and used not in seen:
                    seen.add(used)
                    values.append(used)


def _parts() -> Iterator[str]:
    seen: set[Any] = set(_public(sync))
    errors = [one for one in _public(client) if one.__name__.endswith("Error")]
    yield from (_INTRODUCTION, "## `odradek.client`")
    yield from _section(client, [one for one in _public(client) if one not in errors], seen)
    yield "## Errors"
    for error in errors:
        yield from _entry(error, client.__name__, known=error.__base__)
    yield "## `odradek.client.sync`"
    yield "These clients have the options, methods and errors of the asyncio clients above, without `async` and `await`."
    for value in _public(sync):
        yield from _entry(value, sync.__name__, "sync.", getattr(client, value.__name__))
    for module in (patterns, testing):
        yield f"## `{module.__name__}`"
        yield from _section(module, _public(module), seen)
    yield "## pytest fixtures"
    yield from _prose((pytest_plugin.__doc__ or "").strip())
    for one in top_level(pytest_plugin.__name__).values():
        if "pytest.fixture" in "".join(one.decorators):
            yield from (f"### `{one.name}`", *_prose(one.doc))


def pages() -> dict[Path, str]:
    text = title("Python API reference", "the docstrings") + "\n\n".join(_parts()) + "\n"
    return {DOCS / "reference" / "python.md": text}
