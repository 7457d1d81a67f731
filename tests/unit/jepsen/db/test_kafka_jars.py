"""Where the jars are kept, and what is said when they cannot be had."""

import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from xml.etree import ElementTree

import pytest

from odradek.jepsen.db import kafka_jars


def _module(root, folder):
    return root / folder / "odradek" / "jepsen" / "db" / "kafka_jars.py"


def test_a_checkout_keeps_them_itself(tmp_path):
    (tmp_path / "pyproject.toml").touch()
    assert kafka_jars.cache_of(_module(tmp_path, "jepsen-lite"), Path("/h")) == tmp_path / ".cache"


def test_an_installed_package_keeps_them_for_the_user(tmp_path):
    (tmp_path / "pyproject.toml").touch()
    assert kafka_jars.cache_of(_module(tmp_path, "site-packages"), Path("/h")) == Path("/h/.cache/odradek")
    (tmp_path / "pyproject.toml").unlink()
    assert kafka_jars.cache_of(_module(tmp_path, "jepsen-lite"), Path("/h")) == Path("/h/.cache/odradek")


def test_tests_and_package_mean_the_same_cache():
    from tests.support.places import CACHE

    assert kafka_jars.CACHE == CACHE


def test_a_folder_that_is_named_must_hold_them(tmp_path, monkeypatch):
    monkeypatch.setenv("ODRADEK_KAFKA_LIBS", str(tmp_path))
    with pytest.raises(kafka_jars.JarsMissing, match=str(tmp_path)):
        kafka_jars.kafka_classpath()
    (tmp_path / "kafka_2.13-4.4.0.jar").touch()
    assert kafka_jars.kafka_classpath() == f"{tmp_path}/*"


def test_without_java_the_reason_is_said(monkeypatch):
    monkeypatch.setenv("PATH", "")
    reason = kafka_jars.missing_toolchain()
    assert reason is not None and "java" in reason


_MAVEN = """#!/bin/sh
echo called >> "$MAVEN_CALLS"
sleep 0.3
for word; do
    case "$word" in -DoutputDirectory=*) touch "${word#*=}/kafka_2.13-4.4.0.jar" ;; esac
done
"""


def _with_maven(folder, monkeypatch, script):
    """Nothing is cached, and `mvn` is this."""
    for name, text in (("mvn", script), ("java", "#!/bin/sh")):
        (folder / name).write_text(text)
        (folder / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{folder}:{os.environ['PATH']}")
    monkeypatch.delenv("ODRADEK_KAFKA_LIBS", raising=False)
    monkeypatch.setattr(kafka_jars, "CACHE", folder / "cache")


@pytest.mark.parametrize(
    ("script", "said"),
    [("#!/bin/sh\necho no such host; exit 1", "no such host"), ("#!/bin/sh\nexec sleep 60", "after 0.2 s")],
)
def test_a_fetch_that_failed_or_took_too_long_is_said(tmp_path, monkeypatch, script, said):
    _with_maven(tmp_path, monkeypatch, script)
    monkeypatch.setattr(kafka_jars, "FETCH_S", 0.2 if "sleep" in script else 60)
    with pytest.raises(kafka_jars.JarsMissing, match=said):
        kafka_jars.kafka_classpath()


def test_who_wants_them_at_the_same_time_waits_for_the_first(tmp_path, monkeypatch):
    _with_maven(tmp_path, monkeypatch, _MAVEN)
    monkeypatch.setenv("MAVEN_CALLS", str(tmp_path / "calls"))
    with ThreadPoolExecutor(3) as pool:
        found = [asked.result() for asked in [pool.submit(kafka_jars.kafka_classpath) for _ in range(3)]]
    assert set(found) == {f"{tmp_path}/cache/kafka/{kafka_jars.KAFKA_VERSION}/libs/*"}
    assert (tmp_path / "calls").read_text() == "called\n"


def test_another_set_has_a_folder_and_versions_of_its_own(tmp_path, monkeypatch):
    _with_maven(tmp_path, monkeypatch, "#!/bin/sh")
    libs = kafka_jars.maven_jars("other", "1.2", ["org.a:one", "org.b:two:3.4"])
    assert libs == tmp_path / "cache" / "other" / "1.2" / "libs" and libs.is_dir()
    dependencies = ElementTree.parse(libs.with_name("pom.xml")).iterfind(".//{*}dependency")
    asked = [[part.text for part in dependency] for dependency in dependencies]
    assert asked == [["org.a", "one", "1.2"], ["org.b", "two", "3.4"]]
