"""The package as users install it: from git, and beside an application that holds its dependencies back.

It needs a package index."""

import json
import shutil
import subprocess
import sys
import tomllib
from urllib.request import ProxyHandler, build_opener

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version
from tests.support.places import ROOT
from tests.support.processes.servers import HOST, Odradek, Server, free_port

from odradek.common.version import VERSION

pytestmark = [pytest.mark.ci, pytest.mark.timeout(900)]

UV = (sys.executable, "-m", "uv")


def run(*command, cwd=None):
    done = subprocess.run(list(map(str, command)), cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_wheel_works_with_the_lowest_version_of_each_dependency(tmp_path):
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    needed = [*project["dependencies"], *project["optional-dependencies"]["s3"]]
    python = tmp_path / "env" / "bin" / "python"
    run(*UV, "build", "--wheel", "--python", sys.executable, "--out-dir", tmp_path, ROOT)
    run(*UV, "venv", "--python", sys.executable, tmp_path / "env")
    (wheel,) = tmp_path.glob("*.whl")
    lowest = ("--resolution", "lowest-direct", "--only-binary", ":all:")
    run(
        *UV,
        "pip",
        "install",
        "--python",
        python,
        *lowest,
        wheel,
        *needed,
        "pytest>=7",
        "confluent-kafka>=2.12",
    )
    installed = dict(
        line.split("==")
        for line in run(*UV, "pip", "freeze", "--python", python).splitlines()
        if "==" in line
    )
    if sys.version_info[:2] == (3, 11):  # later Pythons have no wheels of some
        for one in map(Requirement, needed):
            (bound,) = one.specifier
            assert (
                Version(installed[canonicalize_name(one.name)]).release[:2]
                <= (*Version(bound.version).release, 0)[:2]
            )
    shutil.copy(ROOT / "tests/compat/deploy/application.py", tmp_path / "test_application.py")
    run(python, "-m", "pytest", "-q", "test_application.py", cwd=tmp_path)


class Installed(Odradek):
    """The node of another environment."""

    def __init__(self, environment):
        self.program = environment / "bin" / "odradek"

    def command(self, *arguments):
        return [str(self.program), *super().command(*arguments)[1:]]


@pytest.mark.parametrize("resolution", ["highest", "lowest-direct"])
def test_the_installed_wheel_serves_the_console(tmp_path, resolution):
    needed = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    run(*UV, "build", "--python", sys.executable, "--out-dir", tmp_path, ROOT)  # the wheel from the sdist
    run(*UV, "venv", "--python", sys.executable, tmp_path / "env")
    options = "--python", tmp_path / "env/bin/python", "--resolution", resolution, "--only-binary", ":all:"
    run(*UV, "pip", "install", *options, *tmp_path.glob("*.whl"), *needed)
    address, static = f"{HOST}:{free_port()}", ROOT / "node/odradek/node/api/console/static"

    def get(path):
        with build_opener(ProxyHandler({})).open(f"http://{address}{path}", timeout=30) as answer:
            return answer.headers.get_content_type(), answer.read()

    with Server(Installed(tmp_path / "env"), tmp_path / "node", {"odradek.http.listener": address}) as node:
        node.start()
        assert get("/") == ("text/html", (static / "index.html").read_bytes())
        assert get("/console/vendor/preact.js") == (
            "text/javascript",
            (static / "vendor/preact.js").read_bytes(),
        )
        assert "/odradek.v1.TopicService/ListTopics" in json.loads(get("/openapi.json")[1])["paths"]


def test_uvx_runs_the_command_from_a_git_url(tmp_path):
    source = f"git+{ROOT.as_uri()}@{run('git', 'rev-parse', 'HEAD', cwd=ROOT).strip()}"
    uvx = (*UV, "tool", "run", "--python", sys.executable, "--from", source)
    assert run(*uvx, "odradek", "--version", cwd=tmp_path) == f"odradek {VERSION}\n"
