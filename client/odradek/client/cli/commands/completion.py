"""`odradek completion bash|zsh|fish`: shell completion, including the names of topics and groups in the cluster.

The scripts call `odradek completion words -- WORD...`, which walks the real parsers to complete the last word. Users
have these scripts installed, so that call and its output must stay as they are."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any, Final

from odradek.client.cli import exits
from odradek.client.cli.connecting import credentials
from odradek.client.cli.output.printing import say
from odradek.client.cli.parsing import CommandParser, Verbs, cluster_options
from odradek.client.connecting.credentials import SETTINGS
from odradek.client.connecting.errors import SettingsError

if TYPE_CHECKING:
    from odradek.client.admin import Admin

#: The timeout for looking up names in the cluster, while the user's shell waits.
LOOK_UP_S: Final = 1.5

_BASH: Final = """\
_odradek() {
    local IFS=$'\\n' words=() word cur file rest=" $COMP_LINE"
    # Bash cuts words at = and : too: put them together, and complete only the last piece.
    for word in "${COMP_WORDS[@]:0:COMP_CWORD+1}"; do
        case $rest in
            "" | [[:space:]]*) words+=("$word") ;;
            *) words[${#words[@]}-1]+=$word ;;
        esac
        rest=${rest#"${rest%%[![:space:]]*}"}
        rest=${rest#"$word"}
    done
    cur=${words[${#words[@]}-1]}
    COMPREPLY=($(odradek completion words -- "${words[@]:1}" 2>/dev/null))
    if [ "${COMPREPLY[0]}" = "<files>" ]; then
        case $cur in --*=*) file=${cur#*=} ;; *) file=${cur#[\\"\\']} ;; esac
        COMPREPLY=($(compgen -f -- "${file//\\\\/}"))
        compopt -o filenames 2>/dev/null
    fi
    case "${COMPREPLY[0]}" in *[:/=]) compopt -o nospace 2>/dev/null ;; esac
    case $word in [=:]) word= ;; esac
    COMPREPLY=("${COMPREPLY[@]#"${cur%"$word"}"}")
}
complete -F _odradek odradek
"""

_ZSH: Final = """\
#compdef odradek
_odradek() {
    local -a found
    found=("${(@f)$(odradek completion words -- "${(@)words[2,CURRENT]}" 2>/dev/null)}")
    if [[ "${found[1]}" == "<files>" ]]; then
        _files
    elif [[ -n "${found[1]}" ]]; then
        compadd -- "${found[@]}"
    fi
}
compdef _odradek odradek
"""

_FISH: Final = """\
function __odradek_words
    set -l words (commandline -opc) (commandline -ct)
    set -l found (odradek completion words -- $words[2..-1] 2>/dev/null)
    if test "$found[1]" = "<files>"
        __fish_complete_path (commandline -ct)
    else
        printf '%s\\n' $found
    end
end
complete -c odradek -f -a '(__odradek_words)'
"""

SCRIPTS: Final = {"bash": _BASH, "zsh": _ZSH, "fish": _FISH}
FILES: Final = "<files>"

_EXAMPLES = """\
  bash: dir=~/.local/share/bash-completion/completions; mkdir -p "$dir"; odradek completion bash > "$dir/odradek"
  zsh:  odradek completion zsh > "${fpath[1]}/_odradek"
  fish: mkdir -p ~/.config/fish/completions; odradek completion fish > ~/.config/fish/completions/odradek.fish"""


def fill(parser: CommandParser) -> None:
    parser.epilog = f"examples:\n{_EXAMPLES}"
    verbs = Verbs(parser)
    for shell in SCRIPTS:
        verbs.add(shell, _script, f"print the script for {shell}").set_defaults(shell=shell)
    words = verbs.add(
        "words",
        _words,
        "print the possible endings of a partly typed command; your shell calls this when you press Tab",
    )
    words.add_argument(
        "words", nargs=argparse.REMAINDER, metavar="-- WORD", help="the command line typed so far"
    )


def _script(options: argparse.Namespace) -> int:
    say(SCRIPTS[options.shell])
    return exits.OK


def _words(options: argparse.Namespace) -> int:
    words = options.words[1:] if options.words[:1] == ["--"] else options.words
    wanted = completions_for(options.root, words)
    typed = words[-1] if words else ""
    possible = words_of(wanted, os.environ)
    # The shell itself compares the names of files with what is typed.
    full = possible if possible == [FILES] else [wanted.prefix + word for word in possible]
    found = sorted(word for word in full if word == FILES or word.startswith(typed))
    if found:
        say("\n".join(found))
    return exits.OK


class Completions:
    """The completions of one word: fixed words, and the kind of name to look up in the cluster or in files."""

    def __init__(
        self,
        words: Iterable[Any] = (),
        kind: str = "",
        options: dict[str, str] | None = None,
        prefix: str = "",
    ) -> None:
        self.words = [str(word) for word in words]
        self.kind = kind
        #: The flags -s and --profile among the words so far.
        self.options = options or {}
        #: The text before each completion in the same word, such as `--group=`.
        self.prefix = prefix


def completions_for(parser: CommandParser, words: Sequence[str]) -> Completions:
    """Walk the parsers along `words`, and return the completions for the last word."""
    *before, last = words or [""]
    flags: dict[str, str] = {}
    waiting: argparse.Action | None = None
    taken = 0
    parser = parser.filled()
    for word in before:
        actions = parser._option_string_actions
        if waiting is not None:
            _note(flags, waiting, word)
            waiting = None
        elif word.startswith("-") and word != "-":
            name, found, value = word.partition("=")
            action = actions.get(name) or cluster_options().get(name)
            if action is not None and found:
                _note(flags, action, value)
            elif action is not None and action.nargs != 0:
                waiting = action
        else:
            below = _subparsers(parser)
            if below is not None and word in below:
                parser, taken = below[word].filled(), 0
            else:
                taken += 1
    if waiting is not None:
        return _wanted(waiting, flags)
    name, found, _ = last.partition("=")
    if found and name in parser._option_string_actions:
        return _wanted(parser._option_string_actions[name], flags, f"{name}=")
    if last.startswith("-"):
        return Completions(
            [name for name in parser._option_string_actions if name.startswith("--")], "", flags
        )
    below = _subparsers(parser)
    if below is not None:
        return Completions([name for name in below if name != "words"], "", flags)
    return _positional(parser, taken, flags)


def _positional(parser: CommandParser, taken: int, flags: dict[str, str]) -> Completions:
    """Return the completions for the next positional argument, after `taken` of them."""
    for action in parser._get_positional_actions():
        if action.nargs in ("*", "+", argparse.REMAINDER) or taken == 0:
            return _wanted(action, flags)
        taken -= 1
    return Completions(options=flags)


def _wanted(action: argparse.Action, flags: dict[str, str], prefix: str = "") -> Completions:
    """Return the completions for the value of an argument."""
    is_file = action.metavar in ("FILE", "DIR")
    return Completions(
        action.choices or (), "file" if is_file else getattr(action, "completes", ""), flags, prefix
    )


def _subparsers(parser: CommandParser) -> dict[str, Any] | None:
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            return dict(action.choices)
    return None


def _note(flags: dict[str, str], action: argparse.Action, value: str) -> None:
    if action.dest in ("server", "profile", "registry", *SETTINGS):
        flags[action.dest] = value


def words_of(wanted: Completions, environ: Any) -> list[str]:
    """Expand completions to words. A cluster that does not answer adds none."""
    words = wanted.words
    if wanted.kind == "file":
        return [FILES]
    if wanted.kind == "profile":
        from odradek.client.connecting.profiles import read_profiles

        try:
            return [*words, *read_profiles(environ).by_name]
        except (SettingsError, OSError):
            return words
    if wanted.kind in _LOOK_UPS:
        return [*words, *_looked_up(wanted)]
    return words


_LOOK_UPS: Final = ("topic", "queue", "group", "transaction", "node", "resource", "subject")


def _looked_up(wanted: Completions) -> list[str]:
    import asyncio

    from odradek.client.cli.connecting.registry import open_registry
    from odradek.client.cli.connecting.target import ClientArguments, cluster_of, reachable

    namespace = argparse.Namespace(**{"server": None, "profile": None, "registry": None, **wanted.options})

    async def ask() -> list[str]:
        from odradek.client.admin import Admin

        cluster = cluster_of(namespace)
        settings = credentials.settings_of(namespace, os.environ, cluster.security)
        security = credentials.security_of(settings, may_ask=False)
        if wanted.kind == "subject":
            namespace.dialled = ClientArguments(",".join(cluster.servers), cluster.client_id, security)
            async with asyncio.timeout(LOOK_UP_S), await open_registry(namespace) as registry:
                # Bash puts a completion on the command line without quoting it.
                return [one for one in await registry.get("/subjects") if re.fullmatch(r"[\w./:@+-]+", one)]
        async with (
            asyncio.timeout(LOOK_UP_S),
            Admin(reachable(cluster, security), security=security) as admin,
        ):
            return await _names(admin, wanted.kind)

    try:
        return asyncio.run(ask())
    except Exception:
        # Stay silent: an error message would garble the line that the user is typing.
        return []


async def _names(admin: Admin, kind: str) -> list[str]:
    if kind == "group":
        return [group.group_id async for group in admin.list_groups()]
    if kind == "queue":
        return [name async for name in admin.list_queues()]
    if kind == "transaction":
        return [one.transactional_id async for one in admin.list_transactions()]
    if kind == "node":
        return [str(node.node_id) for node in (await admin.get_cluster()).nodes]
    topics = [topic.name async for topic in admin.list_topics()]
    if kind == "topic":
        return topics
    nodes = await _names(admin, "node")
    names = {"node": nodes, "loggers": nodes, "topic": topics, "group": await _names(admin, "group")}
    return ["cluster", *(f"{prefix}:{name}" for prefix, of_kind in names.items() for name in of_kind)]
