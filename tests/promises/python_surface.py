"""Lists the names that the Python reference shows, with their signatures and members. `surface` explains the words."""

import dis
import inspect
import re
import sys
from collections import ChainMap
from importlib import import_module
from inspect import Parameter

from scripts.reference.markdown import DOCS
from scripts.reference.python import INTERNAL

PACKAGES = ["odradek.client", "odradek.client.patterns", "odradek.client.sync", "odradek.testing"]
QUOTED = set(re.findall(r"`(\w+)`", (DOCS / "reference" / "python.md").read_text(encoding="utf-8")))
PUBLIC = re.compile(r"[^_].*|__(a?(enter|exit|iter|next)|await|call|len|getitem|contains)__")


def python_names():
    for package in map(import_module, PACKAGES):
        for name in package.__all__:
            yield from describe(f"python {package.__name__}.{name}", getattr(package, name))


def describe(path, value):
    """Describe a class or a function."""
    if inspect.isclass(value):
        bases = value.__mro__[1:] if issubclass(value, BaseException) else ()
        yield path, [f"is:{base.__name__}" for base in bases if PUBLIC.fullmatch(base.__name__)]
        constructor = value if issubclass(value, tuple) else value.__init__
        if not inspect.ismethoddescriptor(constructor) and not INTERNAL.fullmatch(
            f"{value.__name__}.__init__"
        ):
            yield path, parameters(constructor)
        yield from members(path, value)
    else:
        yield path, ["async" if inspect.iscoroutinefunction(value) else "def"]
        if not path.endswith("exit__"):  # only Python calls it
            yield path, parameters(value)


def members(path, cls):
    if issubclass(cls, tuple) and cls.__module__ == "odradek.client.records":  # programs unpack these
        yield path, [f"tuple:{','.join(cls._fields)}"]
    for base in filter(is_ours, cls.__mro__):
        init = vars(base).get("__init__")
        code = dis.get_instructions(init) if inspect.isfunction(init) else ()
        assigned = [step.argval for step in code if step.opname == "STORE_ATTR"]
        for name in filter(PUBLIC.fullmatch, [*vars(base), *inspect.get_annotations(base), *assigned]):
            member = getattr(cls, name, None)
            if INTERNAL.fullmatch(f"{cls.__name__}.{name}"):
                continue
            if inspect.isfunction(member) or inspect.ismethod(member):
                yield from describe(f"{path}.{name}", member)
            elif name in QUOTED:
                yield path, [f".{name}"]


def parameters(function):
    found = inspect.signature(function).parameters
    given = [parameter for name, parameter in found.items() if name != "self"]
    for position, parameter in enumerate(given):
        if parameter.kind is Parameter.VAR_KEYWORD:  # `Unpack` of a TypedDict names the keywords
            for cls in classes_in(parameter.annotation, function):
                yield from (f"{name}=" for name in cls.__annotations__)
        elif parameter.kind is Parameter.VAR_POSITIONAL:
            yield f"{position}:*"
        else:
            if parameter.kind is not Parameter.KEYWORD_ONLY:
                yield f"{position}:{parameter.name}"
            if parameter.kind is not Parameter.POSITIONAL_ONLY:
                yield f"{parameter.name}="
            if parameter.default is Parameter.empty:
                yield f"needs:{parameter.name}"


def classes_in(annotation, function):
    """Find our classes in an annotation by name: `get_type_hints` fails on imports under TYPE_CHECKING."""
    loaded = sorted(name for name in sys.modules if name.startswith("odradek.client"))
    scopes = [vars(sys.modules[name]) for name in (function.__module__, *loaded)]
    names = re.findall(r"\w+", str(annotation))
    return filter(is_ours, (ChainMap(*scopes).get(name) for name in names))


def is_ours(value):
    return inspect.isclass(value) and value.__module__.startswith(("odradek.client", "odradek.testing"))
