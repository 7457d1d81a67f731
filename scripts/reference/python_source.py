"""Reads signatures, fields and docstrings from Python source, where they do not depend on the interpreter's release."""

import ast
import copy
import inspect
import sys
from collections.abc import Iterator, Mapping
from functools import cache
from itertools import takewhile
from typing import Any, NamedTuple

_WIDTH = 100

Function = ast.FunctionDef | ast.AsyncFunctionDef


class Definition(NamedTuple):
    """A class, function or annotated attribute in the source of a module."""

    module: str
    name: str
    node: ast.ClassDef | Function | ast.AnnAssign

    @property
    def doc(self) -> str:
        """The docstring, or the `#:` comments above an attribute."""
        if not isinstance(self.node, ast.AnnAssign):
            return ast.get_docstring(self.node) or ""
        above = map(str.strip, reversed(_source(self.module).splitlines()[: self.node.lineno - 1]))
        return " ".join(reversed([line[3:] for line in takewhile(lambda line: line[:2] == "#:", above)]))

    @property
    def decorators(self) -> list[str]:
        return [ast.unparse(one) for one in getattr(self.node, "decorator_list", ())]

    def value_of(self, name: str) -> Any:
        """What a global name means in this module, or None."""
        value: Any = sys.modules[self.module]
        for part in name.split("."):
            value = getattr(value, part, None)
        return value

    def annotations(self) -> list[ast.expr]:
        """The type of an attribute, or the types of a function's result and parameters."""
        if isinstance(self.node, Function):
            parameters = [one.annotation for one in ast.walk(self.node.args) if isinstance(one, ast.arg)]
            return [one for one in (self.node.returns, *parameters) if one]
        return [self.node.annotation] if isinstance(self.node, ast.AnnAssign) else []

    def default(self, node: ast.expr) -> ast.expr:
        """A default, with the value of a constant in place of its name."""
        if isinstance(node, ast.Call) and node.keywords:  # dataclasses.field
            given = node.keywords[0]
            return ast.Call(given.value, [], []) if given.arg == "default_factory" else given.value
        value = self.value_of(ast.unparse(node))
        if isinstance(value, Mapping) and not value:
            return ast.Dict([], [])
        return ast.Constant(value) if isinstance(value, int | float | str) else node

    def signature(self, name: str) -> str:
        """The head of a function as a caller sees it: without `self`, and for a constructor without `def`."""
        assert isinstance(self.node, Function)
        given = copy.copy(self.node.args)
        given.args = [one for one in given.args if one.arg not in ("self", "cls")]
        given.defaults = [self.default(one) for one in given.defaults]
        given.kw_defaults = [one and self.default(one) for one in given.kw_defaults]
        parameters: list[str] = []
        for part in ast.unparse(given).replace("'", '"').replace("=", " = ").split(", "):
            is_open = parameters and sum(map(parameters[-1].count, "[(")) > sum(
                map(parameters[-1].count, ")]")
            )
            parameters.append(f"{parameters.pop()}, {part}" if is_open else part)
        head, tail = f"{name}(", ")"
        if self.name != "__init__":
            head = ("async def " if isinstance(self.node, ast.AsyncFunctionDef) else "def ") + head
            tail += f" -> {ast.unparse(self.annotations()[0])}"
        line = head + ", ".join(parameters) + tail
        return (
            line if len(line) <= _WIDTH else "\n".join([head, *(f"    {one}," for one in parameters), tail])
        )


@cache
def _source(module: str) -> str:
    return inspect.getsource(sys.modules[module])


@cache
def top_level(module: str) -> dict[str, Definition]:
    """The definitions of a module, in the order of its source."""
    return {one.name: one for one in _definitions(module, ast.parse(_source(module)).body)}


def _definitions(module: str, body: list[ast.stmt]) -> Iterator[Definition]:
    for node in body:
        if isinstance(node, ast.AnnAssign):
            yield Definition(module, ast.unparse(node.target), node)
        elif isinstance(node, ast.ClassDef | Function):
            found = Definition(module, node.name, node)
            if f"{node.name}.setter" not in found.decorators:  # the getter describes a property
                yield found


def definition(value: Any) -> Definition:
    """Where a class or function is defined."""
    return top_level(value.__module__)[value.__name__]


def is_own_class(value: object) -> bool:
    """Whether this is a class of the client or of the test broker."""
    return isinstance(value, type) and value.__module__.startswith(("odradek.client", "odradek.testing"))


def members(owner: type) -> dict[str, Definition]:
    """The constructor and the public members, also inherited ones."""
    found: dict[str, Definition] = {}
    for base in map(definition, filter(is_own_class, reversed(owner.__mro__))):
        assert isinstance(base.node, ast.ClassDef)
        found |= {one.name: one for one in _definitions(base.module, base.node.body)}
    return {name: one for name, one in found.items() if name == "__init__" or name[0] != "_"}
