import json
import os
import subprocess
import sys

import pytest

from odradek.client.cli import exits


def test_profiles_are_made_used_and_deleted(alone, server):
    assert "odradek profile use here" in alone("profile", "create", "here", "--servers", server).out
    assert json.loads(alone("profile", "show", "-o", "json").out)["servers"] == ["localhost:50051"]
    assert alone("profile", "use", "here").code == exits.OK
    assert alone("profile", "create", "there", "--servers", "h:1,i", "--client-id", "me").code == exits.OK
    assert alone("profile", "create", "here").code == exits.FAILED
    assert alone("topic", "list").code == exits.OK
    rows = json.loads(alone("profile", "list", "-o", "json").out)
    assert [(row["name"], row["in_use"]) for row in rows] == [("here", True), ("there", False)]
    assert json.loads(alone("profile", "show", "there", "-o", "json").out)["servers"] == ["h:1", "i:50051"]
    assert alone("profile", "use", "there").code == exits.OK
    assert json.loads(alone("profile", "show", "-o", "json").out)["client_id"] == "me"
    assert alone("topic", "list", "--profile", "here").code == exits.OK
    assert alone("topic", "list", "--profile", "nowhere").code == exits.NOT_FOUND
    assert alone("profile", "delete", "there").code == exits.OK
    assert alone("profile", "use", "there").code == exits.NOT_FOUND
    assert alone("profile", "create", "a b").code == exits.USAGE


@pytest.mark.ci
def test_json_is_utf_8_in_every_locale(alone):
    alone("profile", "create", "here", "--client-id", "Zoë")
    child = subprocess.run(
        [sys.executable, "-c", "from odradek.node.cli import main; main()", "profile", "list", "-o", "json"],
        env={**os.environ, "PYTHONIOENCODING": "latin-1"}, capture_output=True, timeout=30, check=True,
    )  # fmt: skip
    assert json.loads(child.stdout.decode())[0]["client_id"] == "Zoë"


def test_edit_takes_only_what_can_be_read(alone, profiles_file, tmp_path, monkeypatch):
    editor = tmp_path / "editor.py"
    monkeypatch.setenv("VISUAL", f"'{sys.executable}' {editor}")
    profiles_file.write_text("[")  # a broken file can be mended
    editor.write_text("import sys; open(sys.argv[1], 'w').write('[profiles.x]\\nservers = [\"h:1\"]\\n')")
    assert alone("profile", "edit").code == exits.OK
    assert "h:1" in alone("profile", "list").out
    editor.write_text("import sys; open(sys.argv[1], 'w').write('servers = 1')")
    wrong = alone("profile", "edit")
    assert wrong.code == exits.USAGE and "unknown: servers" in wrong.err
    assert "h:1" in alone("profile", "list").out
    editor.write_text("import sys; sys.exit(3)")
    assert alone("profile", "edit").code == exits.FAILED
    monkeypatch.setenv("VISUAL", str(tmp_path / "none"))
    assert "cannot start the editor" in alone("profile", "edit").err
