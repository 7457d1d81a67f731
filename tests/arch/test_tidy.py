"""Rules of the house that no linter knows: sizes, names, and no leftovers.

The rules are checked on the syntax tree, so that a word in a text is not mistaken for code.
"""

from __future__ import annotations

import ast
import gc
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from functools import cache
from graphlib import TopologicalSorter
from typing import Any, NamedTuple

import pytest
from tests.support.places import ROOT

FOLDERS = ("proto", "storage", "raft", "node", "client", "jepsen-lite")
MAX_FILE_LINES = 800
MAX_COMPLEXITY = 20
#: The functions that are above it, with their figures. The list may only shrink.
TOO_COMPLEX = ROOT / "tests/arch/too_complex.txt"

#: Words that a class name may not end in or contain as a word: each hides what the class is.
FORBIDDEN_WORDS = {"Manager", "Helper", "Util", "Utils", "Impl", "Base"}

#: The schema tables are data, one class for each message; the round trip tests go through all of them.
MESSAGES = "proto/odradek/proto/kafka/messages/"

#: What proto/tools/compile_protos.py writes (tests/arch/test_generated.py compares it), and builds of the examples.
GENERATED = ("_pb2.py", "_pb2_grpc.py")

#: What users run or import. Every other module must be reachable from these.
ENTRY_POINTS = (
    "odradek.node.cli",
    "odradek.client",
    "odradek.client.patterns",
    "odradek.client.sync",
    "odradek.testing.pytest_plugin",
    "odradek.jepsen.__main__",
    "odradek.jepsen.proxy.__main__",
    # The program in raft/README.md imports it.
    "odradek.raft.memory_transport",
)

# Written in pieces, so that this file does not find itself.
DEBUG_MARKS = ("breakpoint" + "(", "pdb." + "set_trace", "TO" + "DO", "FIX" + "ME", "XX" + "X", "HA" + "CK")
MACHINE_PATHS = re.compile(r"/(ro" + r"ot|ho" + r"me|Users|wo" + r"rk)/[a-z]")


def _modules() -> list[str]:
    paths = [path for folder in FOLDERS for path in (ROOT / folder).rglob("*.py")]
    paths = [path for path in paths if not path.name.endswith(GENERATED) and "__pycache__" not in path.parts]
    return sorted(path.relative_to(ROOT).as_posix() for path in paths)


def _source_modules() -> list[str]:
    """Modules of the product, without generated ones and without the schema tables."""
    return [name for name in _modules() if "/odradek/" in name and not name.startswith(MESSAGES)]


def _test_modules() -> list[str]:
    return sorted(path.relative_to(ROOT).as_posix() for path in (ROOT / "tests").rglob("*.py"))


@cache
def _text(name: str) -> str:
    return (ROOT / name).read_text(encoding="utf-8")


#: What the rules look at. Trees are large and walking them is slow: it is done once.
_LOOKED_AT = (
    ast.FunctionDef,
    ast.AsyncFunctionDef,
    ast.ClassDef,
    ast.Call,
    ast.ExceptHandler,
    ast.Import,
    ast.ImportFrom,
)


class _Module(NamedTuple):
    docstring: str | None
    nodes: list[ast.AST]


@cache
def _module(name: str) -> _Module:
    tree = ast.parse(_text(name), name)
    return _Module(ast.get_docstring(tree), [node for node in ast.walk(tree) if isinstance(node, _LOOKED_AT)])


def _all(name: str, *kinds: type[ast.AST]) -> Iterator[Any]:
    return (node for node in _module(name).nodes if isinstance(node, kinds))


@pytest.fixture(autouse=True, scope="module")
def _without_collector() -> Iterator[None]:
    """Syntax trees are millions of objects: the collector would look through them again and again."""
    gc.disable()
    yield
    _module.cache_clear()
    gc.enable()


def _listed(found: Iterable[str]) -> str:
    """The whole list: pytest would cut it."""
    return "\n" + "\n".join(found)


def test_there_is_something_to_check() -> None:
    assert len(_source_modules()) > 50
    assert len(_test_modules()) > 20


def test_files_are_short() -> None:
    names = [*_source_modules(), *_test_modules()]
    long = [f"{name}: {lines}" for name in names if (lines := _text(name).count("\n")) > MAX_FILE_LINES]
    assert not long, _listed(long)


_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)
_BRANCHES = (ast.If, ast.IfExp, ast.For, ast.AsyncFor, ast.While, ast.ExceptHandler)


def _branches(node: ast.AST) -> int:
    if isinstance(node, _BRANCHES):
        return 1
    if isinstance(node, ast.BoolOp):
        return len(node.values) - 1
    if isinstance(node, ast.comprehension):
        return 1 + len(node.ifs)
    if isinstance(node, ast.match_case):
        is_wildcard = isinstance(node.pattern, ast.MatchAs) and node.pattern.pattern is None
        return (not is_wildcard) + (node.guard is not None)
    return 0


def _complexity(function: ast.AST) -> int:
    """Return one plus each `if`, loop, `except`, `and` and `or`, also in expressions and comprehensions.

    A `case` counts like an `elif`, its guard like an `and`, and `case _` like an `else`. A lambda is a part of the
    function around it. A nested `def` is a function of its own, and adds nothing."""
    complexity = 1
    nodes = list(ast.iter_child_nodes(function))
    while nodes:
        node = nodes.pop()
        if not isinstance(node, _FUNCTIONS):
            complexity += _branches(node)
            nodes += ast.iter_child_nodes(node)
    return complexity


@pytest.mark.parametrize(
    ("body", "complexity"),
    [
        ("return a", 1),
        ("if a: pass\n elif b: pass\n else: pass", 3),
        ("return a if b and c or d else e", 4),
        ("return [x for y in a for x in y if x if y]", 5),
        ("while a:\n  try: pass\n  except A: pass\n  except B: pass", 4),
        ("match a:\n  case 1 | 2: pass\n  case 3 if b: pass\n  case _: pass", 4),
        ("def inner(): return a or b\n return lambda: a or b", 2),
    ],
)
def test_how_complexity_is_counted(body: str, complexity: int) -> None:
    assert _complexity(ast.parse(f"def function():\n {body}").body[0]) == complexity


def _too_complex() -> list[str]:
    """Return the functions above the limit as lines of TOO_COMPLEX: module, name and complexity."""
    return sorted(
        f"{name} {function.name} {complexity}"
        for name in [*_source_modules(), *_test_modules()]
        for function in _all(name, *_FUNCTIONS)
        if (complexity := _complexity(function)) > MAX_COMPLEXITY
    )


def test_functions_are_simple() -> None:
    allowed = [
        line for line in TOO_COMPLEX.read_text(encoding="utf-8").splitlines() if not line.startswith("#")
    ]
    found = _too_complex()
    changes = [f"is: {line}" for line in found if line not in allowed]
    changes += [f"was: {line}" for line in allowed if line not in found]
    advice = f"Split a function that has risen. If one has fallen or gone, update {TOO_COMPLEX.name}."
    assert not changes, advice + _listed(changes)
    assert not [line for line in allowed if line.startswith("node/odradek/node/queues/")]


def test_every_module_says_what_it_is() -> None:
    silent = [name for name in _source_modules() if not _module(name).docstring]
    assert not silent, _listed(silent)


def _classes() -> list[tuple[str, ast.ClassDef]]:
    """The top-level classes of the product, without those of jepsen-lite."""
    names = [name for name in _source_modules() if not name.startswith("jepsen-lite/")]
    return [(name, one) for name in names for one in _all(name, ast.ClassDef) if one.col_offset == 0]


def test_every_class_says_what_it_is() -> None:
    silent = [f"{name}: {one.name}" for name, one in _classes() if not ast.get_docstring(one)]
    assert not silent, _listed(silent)


def test_no_two_classes_share_a_name() -> None:
    counts = Counter(one.name for name, one in _classes() if "/client/sync/" not in name)
    assert {name for name, count in counts.items() if count > 1} == {"Cluster"}  # both are public


def _dotted(name: str) -> str:
    return name.partition("/")[2].removesuffix(".py").removesuffix("/__init__").replace("/", ".")


def test_no_files_import_each_other() -> None:
    """Also not inside a function, or for types only."""
    files = {_dotted(name): name for name in _source_modules()}
    imported: dict[str, set[str]] = {module: set() for module in files}
    for module, name in files.items():
        for node in _all(name, ast.Import, ast.ImportFrom):
            for alias in node.names:
                assert not getattr(node, "level", 0), f"{name} has a relative import"
                origin = getattr(node, "module", alias.name)
                imported[module].add(inner if (inner := f"{origin}.{alias.name}") in files else origin)
    TopologicalSorter(imported).prepare()  # its CycleError names the modules


def _imports(module, name):
    """Dotted names that the module may import. Not all of them are modules."""
    package = module if name.endswith("__init__.py") else module.rpartition(".")[0]
    yield module.rpartition(".")[0]
    for node in _all(name, ast.Import):
        yield from (alias.name for alias in node.names)
    for node in _all(name, ast.ImportFrom):
        yield node.module
        yield from (f"{node.module}.{alias.name}" for alias in node.names)
    # A child process is started by the full name of its module.
    yield from re.findall(r'"(odradek\.[\w.]+)"', _text(name))
    # A module that imports its neighbours on demand has their names as strings.
    if re.search(r"\b(import_module|filler)\(", _text(name)):
        folder = "odradek.client.cli.commands" if "filler(" in _text(name) else package
        yield from (f"{folder}.{word}" for word in re.findall(r'"([\w.]+)"', _text(name)))


def test_every_module_is_imported_by_the_source() -> None:
    unreached = {_dotted(name): name for name in _source_modules()}
    assert unreached.keys() >= set(ENTRY_POINTS)
    reached = list(ENTRY_POINTS)
    while reached:
        module = reached.pop()
        if module in unreached:
            reached += _imports(module, unreached.pop(module))
    assert not unreached, "no entry point imports these modules:" + _listed(unreached.values())


def test_class_names_say_what_a_class_is() -> None:
    vague = []
    for name in [*_source_modules(), *_test_modules()]:
        for owner in _all(name, ast.ClassDef):
            words = set(re.findall(r"[A-Z][a-z0-9]*", owner.name))
            if words & FORBIDDEN_WORDS:
                vague.append(f"{name}: {owner.name}")
    assert not vague, _listed(vague)


def test_only_the_command_line_prints() -> None:
    printing = [
        f"{name}:{node.lineno}"
        for name in [*_source_modules(), *_test_modules()]
        if not name.startswith("tests/bench/") and name != "node/odradek/node/cli.py"
        for node in _all(name, ast.Call)
        if isinstance(node.func, ast.Name) and node.func.id == "print"
    ]
    assert not printing, _listed(printing)


def test_no_marks_of_unfinished_work() -> None:
    marked = [
        f"{name}: {mark}"
        for name in [*_modules(), *_test_modules()]
        for mark in DEBUG_MARKS
        if mark in _text(name) and re.search(rf"(?<![A-Za-z]){re.escape(mark)}(?![A-Za-z])", _text(name))
    ]
    assert not marked, _listed(marked)


def test_no_path_of_one_machine() -> None:
    names = [*_modules(), *_test_modules(), "Makefile", "pyproject.toml", "README.md", ".ci/run"]
    found = [name for name in names if MACHINE_PATHS.search(_text(name))]
    assert not found, _listed(found)


def _possessive_groups(line: str) -> Iterator[str]:
    """Yield each group of a regular expression that is followed by `*+`, `++` or `?+`."""
    starts = []
    for at, character in enumerate(line):
        if character == "(":
            starts.append(at)
        elif character == ")" and starts:
            start = starts.pop()
            if line[at + 1 : at + 3] in ("*+", "++", "?+"):
                yield line[start : at + 1]


def test_a_group_with_a_possessive_quantifier_is_atomic() -> None:
    """Before Python 3.11.5, as in Debian 12, `(?:ab)*+` keeps what a failed repetition has read (gh-106052)."""
    found = [
        f"{name}: {group}"
        for name in _source_modules()
        for line in _text(name).splitlines()
        for group in _possessive_groups(line)
        if not group.startswith("(?>")
    ]
    assert not found, _listed(found)


def test_nothing_swallows_everything() -> None:
    bare = [
        f"{name}:{node.lineno}"
        for name in _source_modules()
        for node in _all(name, ast.ExceptHandler)
        if node.type is None
    ]
    assert not bare, _listed(bare)


def test_the_node_asks_no_timer_when_it_is_due() -> None:
    """For a delay below a millisecond, uvloop returns a handle without `when`. The simulation hides that."""
    asking = [name for name in _source_modules() if name.startswith("node/") and ".when()" in _text(name)]
    assert not asking, _listed(asking)


#: Modules that open a file for reading themselves, with what they read.
OPEN_FILES = {
    "client/odradek/client/backup/location/lock.py": "a file of the kernel",
    "client/odradek/client/cli/commands/queues/definitions.py": "a file that the node decodes",
    "client/odradek/client/definitions.py": "a file that the node decodes",
    "client/odradek/client/security.py": "whether OpenSSL can read a file as it is",
    "node/odradek/node/config/temporary_dirs.py": "a file of the kernel",
    "node/odradek/node/runtime/machine_limits.py": "files of the kernel",
    "node/odradek/node/security/tls/make_secrets.py": "the key that it wrote itself",
    "node/odradek/node/security/tls/stores.py": "stores, which may be binary; PEM goes to text_files.decode",
}


def _opens_for_reading(call: ast.Call) -> bool:
    if isinstance(call.func, ast.Attribute):
        return call.func.attr in ("read_text", "read_bytes")
    modes = [*call.args[1:2], *(one.value for one in call.keywords if one.arg == "mode")]
    return getattr(call.func, "id", "") == "open" and all("r" in ast.unparse(mode) for mode in modes)


def test_nodes_and_clients_read_text_files_through_one_reader() -> None:
    names = [name for name in _source_modules() if name.startswith(("node/", "client/"))]
    assert {name for name in names if any(map(_opens_for_reading, _all(name, ast.Call)))} == set(OPEN_FILES)
    assert [
        name for name in names if re.search(r"utf.8.sig|BOM_UTF|\\xef\\xbb|\"utf-16\"", _text(name))
    ] == []
