"""Lints the console's JavaScript with Deno."""

import json
import os
import re
import subprocess

from deno import find_deno_bin
from tests.support.places import ROOT

STATIC = ROOT / "node/odradek/node/api/console/static"
#: Deno knows only the globals that it has itself.
BROWSER_GLOBALS = {"document", "getComputedStyle", "getSelection", "matchMedia", "ResizeObserver", "scrollTo"}


def test_the_linter_finds_nothing():
    options = ["--json", "--ignore=vendor", "--rules-include=no-undef", "--rules-exclude=no-control-regex"]
    environment = os.environ | {"DENO_NO_UPDATE_CHECK": "1"}
    output = subprocess.run(
        [find_deno_bin(), "lint", *options], cwd=STATIC, env=environment, stdout=subprocess.PIPE
    )
    report = json.loads(output.stdout)
    found = [
        f"{one['filename']}:{one['range']['start']['line']}: {one['message']}"
        for one in report["diagnostics"]
        if one["message"].removesuffix(" is not defined") not in BROWSER_GLOBALS
    ]
    assert report["checked_files"] and not report["errors"]
    assert not found, "\n".join(found)


def test_every_button_says_whether_it_submits():
    """A button without a type submits the form around it, which in a dialog makes the change."""
    modules = [path for path in STATIC.rglob("*.js") if path.parent.name != "vendor"]
    assert not [path.name for path in modules if re.search(r"<button(?!\s+type=)", path.read_text())]
