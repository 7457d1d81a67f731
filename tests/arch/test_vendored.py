"""The console's libraries are the files that their manifest names, unchanged. scripts/vendor.py updates them."""

import hashlib
import json
import re

import pytest
from tests.support.places import ROOT

VENDOR = ROOT / "node/odradek/node/api/console/static/vendor"
PACKAGES = json.loads((VENDOR / "manifest.json").read_bytes())


def test_the_folder_has_the_files_of_the_manifest_with_their_checksums():
    found = {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in VENDOR.iterdir()}
    del found["manifest.json"]
    assert found == {name: file["sha256"] for one in PACKAGES for name, file in one["files"].items()}


@pytest.mark.parametrize("name", [one["name"] for one in PACKAGES])
def test_the_notice_has_the_copyright_line_of_each_licence(name):
    licence = (VENDOR / f"{name}.LICENSE").read_text(encoding="utf-8")
    [holder] = re.findall(r"Copyright (?:\(c\) )?\d{4}.*", licence)
    assert re.search(rf"^ +{name} +{re.escape(holder)} ", (ROOT / "NOTICE").read_text(encoding="utf-8"), re.M)
