"""`odradek profile`: create, use, list, show, delete, edit named clusters. `profiles` reads and writes the file."""

from __future__ import annotations

import argparse
import os
from typing import Any, Final

from odradek.client.cli import exits
from odradek.client.cli.connecting.credentials import settings_of
from odradek.client.cli.connecting.target import cluster_of
from odradek.client.cli.output.confirming import add_yes, confirm, is_shown
from odradek.client.cli.output.printing import say, show, show_rows
from odradek.client.cli.parsing import CommandParser, Verbs, argument, completes
from odradek.client.connecting import credentials
from odradek.client.connecting.errors import SettingsError
from odradek.client.connecting.profiles import (
    DEFAULT_CLIENT_ID,
    DEFAULT_SERVER,
    Profile,
    Profiles,
    format_profiles,
    parse_profiles,
    parse_servers,
    profiles_path,
    read_profiles,
    variable,
    write_profiles,
)
from odradek.common import text_files
from odradek.common.windows import IS_WINDOWS

_COLUMNS = ("name", "in_use", "servers", "client_id")

_DETAILS: Final = {
    "create": """\
Profiles are stored in ~/.config/odradek/profiles.toml, or in the file that ODRADEK_CONFIG names.
Security settings from variables such as ODRADEK_PASSWORD are saved too. A file that contains a
secret is readable only by its owner.""",
}


def fill(parser: CommandParser) -> None:
    verbs = Verbs(parser, _DETAILS)
    create = verbs.add(
        "create",
        _create,
        "save addresses and security settings as a profile",
        examples="  odradek profile create staging --servers staging-1:50051,staging-2:50051",
    )
    create.add_argument("name", metavar="NAME", help="the profile's name")
    create.add_argument(
        "--servers",
        metavar="HOST:PORT,...",
        type=argument(parse_servers),
        help="the nodes' gRPC addresses; default: the value of -s",
    )
    create.add_argument(
        "--client-id",
        default=DEFAULT_CLIENT_ID,
        help=f"the name by which commands identify themselves to the cluster; default: {DEFAULT_CLIENT_ID}",
    )
    create.add_argument("--force", action="store_true", help="replace a profile of the same name")
    use = verbs.add("use", _use, "make a profile the current one")
    completes(use.add_argument("name", metavar="NAME", help="the profile's name"), "profile")
    verbs.add("list", _list, "list the profiles", output=True)
    shown = verbs.add(
        "show", _show, "show a profile; without NAME, show the addresses that commands use now", output=True
    )
    completes(shown.add_argument("name", nargs="?", metavar="NAME", help="the profile's name"), "profile")
    delete = verbs.add("delete", _delete, "delete a profile")
    completes(delete.add_argument("name", metavar="NAME", help="the profile's name"), "profile")
    add_yes(delete)
    verbs.add("edit", _edit, "open the profiles file in $VISUAL or $EDITOR, and validate it afterwards")


def _create(options: argparse.Namespace) -> int:
    servers = options.servers or parse_servers(
        options.server or variable(os.environ, "ODRADEK_SERVER") or DEFAULT_SERVER
    )
    profiles = read_profiles(os.environ)
    if options.name in profiles.by_name and not options.force:
        raise exits.CommandError(f"profile {options.name!r} exists: --force replaces it")
    security = credentials.with_absolute_paths(settings_of(options, os.environ, {}))
    profiles = profiles.put(options.name, Profile(servers, options.client_id, security))
    write_profiles(os.environ, profiles)
    say(f"{options.name}: created in {profiles_path(os.environ)}")
    if profiles.current != options.name:
        say(f"Give --profile {options.name} to a command, or run `odradek profile use {options.name}`.")
    return exits.OK


def _use(options: argparse.Namespace) -> int:
    write_profiles(os.environ, read_profiles(os.environ).using(options.name))
    say(f"{options.name}: in use")
    return exits.OK


def _row(name: str, profile: Profile, profiles: Profiles) -> dict[str, Any]:
    return {
        "name": name,
        "in_use": name == profiles.current,
        "servers": list(profile.servers),
        "client_id": profile.client_id,
        **credentials.masked(profile.security),
    }


def _list(options: argparse.Namespace) -> int:
    profiles = read_profiles(os.environ)
    rows = [_row(name, profile, profiles) for name, profile in sorted(profiles.by_name.items())]
    show_rows(options, rows, _COLUMNS)
    return exits.OK


def _show(options: argparse.Namespace) -> int:
    from odradek.client.cli.output.rendering import properties

    profiles = read_profiles(os.environ)
    if options.name:
        data = _row(options.name, profiles.get(options.name), profiles)
    else:
        chosen = cluster_of(options)
        data = {
            "servers": list(chosen.servers),
            "client_id": chosen.client_id,
            **credentials.masked(settings_of(options, os.environ, chosen.security)),
            "file": profiles_path(os.environ),
        }
    show(options, data, [properties(data)])
    return exits.OK


def _delete(options: argparse.Namespace) -> int:
    profiles = read_profiles(os.environ)
    rest = profiles.without(options.name)
    if is_shown(options):
        from odradek.client.cli.output.rendering import Table

        row = _row(options.name, profiles.get(options.name), profiles)
        confirm(options, Table([row], _COLUMNS), "Delete this?")
    write_profiles(os.environ, rest)
    say(f"{options.name}: deleted")
    return exits.OK


def _edit(options: argparse.Namespace) -> int:
    """Edit a copy; the file is replaced only by one that can be read."""
    import tempfile

    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or ("notepad" if IS_WINDOWS else "vi")
    try:
        before = format_profiles(read_profiles(os.environ))
    except SettingsError:  # so that the fault can be mended
        before = text_files.read(profiles_path(os.environ)).encode(errors="replace").decode()
    with tempfile.NamedTemporaryFile("w", suffix=".toml", delete=False, encoding="utf-8", newline="") as copy:
        copy.write(before)
    try:
        try:
            code = _call_editor(editor, copy.name)
        except OSError as error:
            raise exits.CommandError(f"cannot start the editor {editor!r}: {error.strerror}") from None
        if code:
            raise exits.CommandError(
                f"the editor {editor!r} failed with exit code {code}: the profiles are unchanged"
            )
        text = text_files.read(copy.name)
    finally:
        os.unlink(copy.name)
    write_profiles(os.environ, parse_profiles(text))
    say("unchanged" if text == before else f"{profiles_path(os.environ)}: written")
    return exits.OK


def _call_editor(editor: str, path: str) -> int:
    """Run an editor's command line on a file, and return its exit code. Raises OSError."""
    import shlex
    import subprocess

    if IS_WINDOWS:  # backslashes are no escapes there, and only the shell finds a script such as code.cmd
        return subprocess.call(f'{editor} "{path}"', shell=True)
    return subprocess.call([*shlex.split(editor), path])
