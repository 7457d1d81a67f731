"""Lists what programs and stored data depend on, and compares it with the last release's list in `surface.txt`.

The list has what the manual shows, and the layouts of stored data. `python -m tests.promises.surface` replaces it at a
release. A line is `KIND NAME: WORDS`, and each word is a promise that must stay:

    0:topic   the first positional parameter      .topic    an attribute or an enum member
    topic=    a keyword parameter                 is:Error  a base class, or a type
    needs:x   a required parameter or flag. This word is the opposite: it may go, but must not be added.

To break a promise on purpose, delete its word, and give the step in the checklist on the page on upgrades.
"""

import argparse
import pkgutil
from collections import defaultdict
from importlib import import_module
from itertools import chain
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import Mock

from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from tests.promises.http_surface import routes_and_metrics
from tests.promises.python_surface import python_names
from tests.promises.stored_surface import stored_constants, stored_records

from odradek import v1
from odradek.jepsen import cli as jepsen_cli
from odradek.node import cli
from odradek.node.config.definitions import broker_names
from odradek.node.config.group_configs import group_configs
from odradek.storage.log_config import topic_definitions
from odradek.testing import pytest_plugin

FILE = Path(__file__).with_suffix(".txt")


def current(folder):
    """Return the words by name for this checkout. A node runs in `folder` meanwhile."""
    return merged(
        python_names(),
        plugin(),
        protobuf(),
        commands("command odradek", cli._parser()),
        commands("command odradek.jepsen", jepsen_cli._parser()),
        settings(),
        routes_and_metrics(folder),
        stored_records(),
        stored_constants(),
    )


def merged(*parts):
    surface = defaultdict(set)
    for name, words in chain(*parts):
        surface[name].update(words)
    return dict(surface)


def read():
    lines = (line.partition(":") for line in FILE.read_text().splitlines())
    return {name: set(words.split()) for name, _, words in lines}


def write(surface):
    FILE.write_text(
        "".join(" ".join([f"{name}:", *sorted(surface[name])]) + "\n" for name in sorted(surface))
    )


def modules(recorded):
    """Yield the names in each module from which the release's manual imports, although it is no public package."""
    for name in recorded:
        if name.startswith("module "):
            yield name, dir(import_module(name.removeprefix("module ")))


def breaks(recorded, surface):
    """Yield a sentence for each recorded promise that `surface` does not keep."""
    for name, words in sorted(recorded.items()):
        if name not in surface:
            yield f"{name} is gone"
            continue
        if lost := [word for word in words - surface[name] if not word.startswith("needs:")]:
            yield f"{name} has lost {' '.join(sorted(lost))}"
        if needed := [word for word in surface[name] - words if word.startswith("needs:")]:
            yield f"{name} now {' '.join(sorted(needed))}"


def plugin():
    spy = Mock()
    pytest_plugin.pytest_addoption(spy)
    pytest_plugin.pytest_configure(spy)
    yield "pytest options", [call.args[0] for call in spy.addini.mock_calls + spy.addoption.mock_calls]
    yield "pytest markers", [call.args[1].partition("(")[0] for call in spy.addinivalue_line.mock_calls]
    yield "pytest marker arguments", pytest_plugin._BROKER_ARGUMENTS | pytest_plugin._TOPIC_ARGUMENTS
    yield "pytest fixtures", [name for name in vars(pytest_plugin) if name.startswith("odradek_")]


def protobuf():
    for module in pkgutil.iter_modules(v1.__path__, "odradek.v1."):
        if module.name.endswith("_pb2"):
            file = FileDescriptorProto.FromString(import_module(module.name).DESCRIPTOR.serialized_pb)
            path = f"proto {module.name}"
            yield path, [file.package, f"go:{file.options.go_package}", f"java:{file.options.java_package}"]
            yield from protobuf_types(path, file.message_type, file.enum_type)
            for service in file.service:
                for method in service.method:
                    takes = "takes:" + "stream:" * method.client_streaming + method.input_type
                    returns = "returns:" + "stream:" * method.server_streaming + method.output_type
                    yield f"{path}.{service.name}.{method.name}", [takes, returns]


def protobuf_types(path, messages, enums):
    for enum in enums:
        yield f"{path}.{enum.name}", [f"{value.number}:{value.name}" for value in enum.value]
    for message in messages:
        words = []
        for field in message.field:
            kind = field.type_name or FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
            kind += "[]" * (field.label == field.LABEL_REPEATED)
            if field.HasField("oneof_index"):
                kind += f":oneof:{message.oneof_decl[field.oneof_index].name}"
            words.append(f"{field.number}:{field.name}:{kind}")
        yield f"{path}.{message.name}", words
        yield from protobuf_types(f"{path}.{message.name}", message.nested_type, message.enum_type)


def commands(path, parser):
    """Describe a command and its verbs. `--flag=` takes a value, and `0=...` is a repeated positional."""
    if hasattr(parser, "filled"):
        parser.filled()
    shown = (one for one in parser._actions if one.help != argparse.SUPPRESS)
    flags = [(flag, action) for action in shown for flag in action.option_strings]
    for label, action in chain(flags, enumerate(parser._get_positional_actions())):
        if isinstance(action, argparse._SubParsersAction):
            for verb, subparser in action.choices.items():
                yield from commands(f"{path} {verb}", subparser)
        else:
            yield path, [f"{label}={choice}" for choice in action.choices or ()]
        forms = {0: [""], "?": ["", "="], "+": ["=", "=..."], "*": ["", "=", "=..."]}.get(action.nargs, ["="])
        yield path, [f"{label}{form}" for form in forms]
        if action.required and action.nargs not in ("*", argparse.REMAINDER):  # Pythons differ on these
            yield path, [f"needs:{action.option_strings[0] if action.option_strings else label}"]


def settings():
    for owner, names in {
        "brokers": broker_names,
        "topics": topic_definitions,
        "groups": group_configs,
    }.items():
        yield from ((f"setting of {owner} {name}", []) for name in names())


if __name__ == "__main__":
    with TemporaryDirectory() as folder:
        write(current(Path(folder)))
