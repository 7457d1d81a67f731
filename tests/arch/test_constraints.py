"""constraints.txt locks every package that the tests and the image install."""

import re
import tomllib

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from tests.support.places import ROOT


def test_each_dependency_is_locked_and_no_index_is_named():
    lines = [line for line in (ROOT / "constraints.txt").read_text().splitlines() if line[0] != "#"]
    assert [line for line in lines if not re.fullmatch(r"[\w-]+==[\w.]+( ; .*)?", line)] == []
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    groups = project["dependencies"], *project["optional-dependencies"].values()
    needed = {canonicalize_name(Requirement(line).name) for group in groups for line in group}
    assert needed - {Requirement(line).name for line in lines} == {"odradek"}, "run: make upgrade"
