"""Writes docs/reference/cli.md from the argument parsers.

It does not use argparse's formatter, whose output depends on the terminal's width and on Python's version."""

import argparse
import re
import textwrap
from collections.abc import Iterable, Iterator
from pathlib import Path

from scripts.reference.markdown import DOCS, escaped, table, title

from odradek.client.cli import exits
from odradek.client.cli.parsing import CommandParser, cluster_options
from odradek.jepsen import cli as jepsen
from odradek.node import cli as node

_INTRODUCTION = """\
This page lists every command and option. Add `--help` to a command to read the same text in a terminal.
[Command line](../use/command-line.md) shows how to do common tasks, and [Concepts](../start/concepts.md) explains terms
such as partition, offset and replica. An option marked *repeatable* can be given several times. A default with dots in
its name, such as num.partitions, stands for the value of that [setting](settings.md).

Describe, Read and Delete are names of [permissions](../secure/permissions.md). A *dead message*, or dead letter, is a
message that a [queue](../use/queues.md) has given up on, for example after too many failed attempts.

Commands that delete data ask for confirmation only in a terminal. **In a script, they delete without asking, even
without `--yes`.**
"""
_CONNECTING = """\
Commands that connect to a cluster accept these options, before or after the name of the command. A *profile* is a saved
set of these options. The *security options* are those for TLS, passwords and tokens. You can also set each security
option as an environment variable, such as `ODRADEK_TLS_CA` for `--tls-ca`. Options override
variables, and variables override the profile.
"""
_SHARED = {
    (action.dest, action.help): action for action in cluster_options().values() if action.dest != "help"
}


def _prose(text: str) -> str:
    """Turns help text into Markdown, with the names of options as code."""
    option = r"(`[^`]*`)|(?<![\w@:/-])(?:--[a-z][a-z-]+|-[A-Za-z])\b"
    return escaped(re.sub(option, lambda found: found[1] or f"`{found[0]}`", text))


def _sentence(text: str | None) -> str:
    assert text, "every command and argument needs a help text"
    text = re.sub(r"^[a-z](?=[a-z-]*(?:[ ,;:]|$))", lambda found: found[0].upper(), text.replace("%%", "%"))
    return _prose(text if text.endswith((".", ":")) else f"{text}.")


def _paragraphs(text: str) -> Iterator[str]:
    """Converts a description or an epilog. Indented lines become a code block."""
    for block in re.findall(r"(?:^ .*\n)+|(?:^\S.*\n)+", f"{text}\n", re.MULTILINE):
        is_code = block.startswith(" ")
        yield f"```text\n{textwrap.dedent(block)}```\n" if is_code else f"{_sentence(block.strip())}\n"


def _value(action: argparse.Action) -> str:
    """The placeholder for the value of an argument, such as `FILE...`."""
    if action.nargs == 0:
        return ""
    choices = f"{{{','.join(map(str, action.choices))}}}" if action.choices else None
    name = str(action.metavar or choices or action.dest.upper())
    if "|" in name:  # a table cannot have a bar in code
        name = f"{{{name.replace('|', ',')}}}"
    return {"?": f"[{name}]", "*": f"[{name}...]", "+": f"{name}..."}.get(str(action.nargs), name)


def _spelling(action: argparse.Action, flags: Iterable[str]) -> str:
    return f"{', '.join(flags)} {_value(action)}".strip()


def _arguments(actions: Iterable[argparse.Action]) -> str:
    rows = [(f"`{_spelling(action, action.option_strings)}`", _sentence(action.help)) for action in actions]
    return table(("Argument", "Meaning"), rows)


def _subcommands(parser: argparse.ArgumentParser) -> Iterator[tuple[str, argparse.ArgumentParser, str]]:
    """The name, parser and summary of each."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for choice in action._choices_actions:
                child = action.choices[choice.dest]
                yield (
                    choice.dest,
                    child.filled() if isinstance(child, CommandParser) else child,
                    choice.help or "",
                )


def _link(command: str) -> str:
    anchor = command.removeprefix("python -m ").replace(".", "").replace(" ", "-")
    return f"[`{command}`](#{anchor})"


def _overview(command: str, parser: argparse.ArgumentParser) -> str:
    rows = [(_link(f"{command} {name}"), _sentence(summary)) for name, _, summary in _subcommands(parser)]
    return table(("Command", "What it does"), rows)


def _section(command: str, parser: argparse.ArgumentParser, summary: str, level: int) -> Iterator[str]:
    """Describes a command, and then its subcommands."""
    yield f"{'#' * level} {command.removeprefix('python -m ')}\n"
    if command in ("odradek topic produce", "odradek topic consume"):
        yield f"This is another name for {_link(command.replace(' topic', ''))}.\n"
        return
    yield from _paragraphs(parser.description or summary)
    children = list(_subcommands(parser))
    visible = _visible_actions(parser)
    connects = _SHARED.keys() <= {(action.dest, action.help) for action in visible}
    own = [action for action in visible if not connects or (action.dest, action.help) not in _SHARED]
    if own or not children:
        yield _usage(command, own, connects)
    yield from _argument_tables(parser, own)
    yield from map(_choice, parser._mutually_exclusive_groups)
    yield from _paragraphs((parser.epilog or "").replace(exits.EXPLANATION, ""))
    if children:
        yield _overview(command, parser)
    for name, child, text in children:
        yield from _section(f"{command} {name}", child, text, level + 1)


def _visible_actions(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """The arguments that the help lists, with the positional ones first."""
    return [
        action
        for action in sorted(parser._actions, key=lambda action: bool(action.option_strings))
        if action.help != argparse.SUPPRESS
        and not isinstance(action, argparse._HelpAction | argparse._SubParsersAction)
    ]


def _usage(command: str, own: list[argparse.Action], connects: bool) -> str:
    needed = [action for action in own if action.required or not action.option_strings]
    words = [command, *(_spelling(action, action.option_strings[-1:]) for action in needed)]
    if needed != own:
        words.append("[OPTIONS]")
    if connects:
        words.append("[CONNECTION OPTIONS]")
    return f"```text\n{' '.join(words)}\n```\n"


def _argument_tables(parser: argparse.ArgumentParser, own: list[argparse.Action]) -> Iterator[str]:
    """A table of the arguments that are in no titled group, and one for each such group."""
    groups = parser._action_groups[2:]  # after argparse's own two: positionals and options
    if general := [action for action in own if not any(action in one._group_actions for one in groups)]:
        yield _arguments(general)
    for titled in groups:
        if actions := [action for action in own if action in titled._group_actions]:
            yield _sentence(f"{titled.title}:") + "\n"
            yield _arguments(actions)


def _choice(group: argparse._MutuallyExclusiveGroup) -> str:
    names = [f"`{(action.option_strings or [_value(action)])[-1]}`" for action in group._group_actions]
    how_many = "exactly" if group.required else "at most"
    return f"Give {how_many} one of {', '.join(names[:-1])} and {names[-1]}.\n"


def pages() -> dict[Path, str]:
    root = node._parser().filled()
    parts = [
        title("Command reference", "the argument parsers") + _INTRODUCTION,
        _overview("odradek", root),
        f"`odradek --version` prints the version. {_link('python -m odradek.jepsen')} runs fault tests.\n",
        "## Connection options\n",
        _CONNECTING,
        _arguments(_SHARED.values()),
        "## Exit codes\n",
        *_paragraphs(exits.EXPLANATION),
    ]
    for name, parser, summary in _subcommands(root):
        parts += _section(f"odradek {name}", parser, summary, 2)
    parts += _section("python -m odradek.jepsen", jepsen._parser(), "", 2)
    return {DOCS / "reference" / "cli.md": "\n".join(parts)}
