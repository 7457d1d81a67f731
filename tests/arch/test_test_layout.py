"""Where test code lives, and which parts of it may import each other. A suite is a folder directly in tests/."""

import re
from collections.abc import Iterator
from functools import cache

from tests.support.places import ROOT

TESTS = ROOT / "tests"
FILES = sorted(TESTS.rglob("*.py"))
#: The simulation is also a library: the fuzzer runs nodes on its machines, and jepsen plants its faults in real nodes.
#: `arch` counts the settings that it tests. `bench` counts the instructions of the loads in `calls`,
#: and builds its model on the simulation.
ALLOWED_CROSSINGS = {
    ("arch", "sim"),
    ("fuzz", "sim"),
    ("jepsen", "sim"),
    ("bench", "calls"),
    ("bench", "sim"),
}

# A pattern and not the syntax tree, so that it also finds the imports in the text of a child program.
_IMPORT = re.compile(r"\bfrom (tests[\w.]*) import (\([^)]*\)|.*)|\bimport (tests\.[\w.]+)")


def _imported(text: str) -> Iterator[str]:
    for origin, names, whole in _IMPORT.findall(text):
        yield origin or whole
        below = (f"{origin}.{name}" for name in re.findall(r"\w+", names))
        yield from (one for one in below if (ROOT / f"{one.replace('.', '/')}.py").exists())


@cache
def _imports() -> list[tuple[list[str], list[str]]]:
    """The importing and the imported module of each import within tests/, as the parts of their names."""
    return [
        (list(path.relative_to(ROOT).with_suffix("").parts), module.split("."))
        for path in FILES
        for module in _imported(path.read_text(encoding="utf-8"))
        if module != "tests"
    ]


def _listed(imports: list[tuple[list[str], list[str]]]) -> str:
    return "".join(f"\n{'.'.join(user)} imports {'.'.join(used)}" for user, used in imports)


def test_no_test_file_and_no_conftest_is_imported() -> None:
    wrong = [(user, used) for user, used in _imports() if re.match(r"test_|conftest$", used[-1])]
    assert not wrong, "move what is shared to tests/support, or to a module beside its users:" + _listed(
        wrong
    )


def test_a_suite_imports_only_itself_and_support() -> None:
    crossing = [(user, used) for user, used in _imports() if used[1] not in (user[1], "support")]
    wrong = [(user, used) for user, used in crossing if (user[1], used[1]) not in ALLOWED_CROSSINGS]
    assert not wrong, "move what is shared to tests/support:" + _listed(wrong)
    assert {(user[1], used[1]) for user, used in crossing} == ALLOWED_CROSSINGS


def test_each_support_module_is_used_and_says_what_it_is() -> None:
    used = {"/".join(module) + ".py" for _, module in _imports()}
    support = [path for path in FILES if path.is_relative_to(TESTS / "support")]
    assert [path for path in support if path.relative_to(ROOT).as_posix() not in used] == []
    assert [path for path in support if not path.read_text(encoding="utf-8").startswith('"""')] == []


def test_tests_are_no_regular_packages_and_leave_the_import_path_alone() -> None:
    assert [path for path in FILES if path.name == "__init__.py"] == []
    edit = re.compile(r"sys\.path\.(insert|append)")
    assert [path for path in FILES if edit.search(path.read_text(encoding="utf-8"))] == []


def test_each_folder_of_unit_tests_is_a_folder_of_the_source() -> None:
    source = {path.parent.relative_to(top) for top in ROOT.glob("*/odradek") for path in top.rglob("*.py")}
    unit = TESTS / "unit"
    folders = {path.parent.relative_to(unit) for path in FILES if path.is_relative_to(unit)}
    assert [one for one in folders - source if one.parts and not (ROOT / one).is_dir()] == []
