"""Downloads the jars of Apache Kafka and its ecosystem with Maven, once, into a cache folder.

A folder that has its final name is complete, because Maven fills a sibling that is then renamed.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

KAFKA_VERSION = "4.4.0"
FETCH_S = 900

_POM = """\
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>odradek</groupId>
  <artifactId>kafka-jars</artifactId>
  <version>1</version>
  <dependencies>{dependencies}</dependencies>
</project>
"""
_TAGS = ("groupId", "artifactId", "version", "classifier")


class JarsMissing(Exception):
    """The jars are not there and could not be fetched; the message says which tool or step is missing."""


def cache_of(module: Path, home: Path) -> Path:
    """Return the cache folder: that of the checkout which contains `module`, or else the user's."""
    package = module.parents[2]
    root = package.parents[1]
    if package.parent.name == "jepsen-lite" and (root / "pyproject.toml").is_file():
        return root / ".cache"
    return home / ".cache" / "odradek"


CACHE = cache_of(Path(__file__).resolve(), Path.home())


def missing_toolchain() -> str | None:
    """Return why Kafka cannot run here, or None if Java (and Maven, if needed) is present."""
    if shutil.which("java") is None:
        return "java is not on the PATH (Java 17 or newer)"
    if _present() is None and shutil.which("mvn") is None:
        return "the Kafka jars are not cached and mvn (Maven) is not on the PATH"
    return None


def kafka_classpath() -> str:
    """Return the class path of Apache Kafka, fetched by Maven at the first call. Raises JarsMissing."""
    artifacts = ["org.apache.kafka:kafka_2.13", "org.apache.kafka:kafka-tools"]
    return f"{_present() or maven_jars('kafka', KAFKA_VERSION, artifacts)}/*"


def tiered_storage_properties(folder: Path) -> dict[str, str]:
    """Return the settings with which one Kafka broker has tiered storage in a folder. Raises JarsMissing.

    Kafka ships no plug-in for that, except the one of its own tests."""
    artifact = f"org.apache.kafka:kafka-storage:{KAFKA_VERSION}:test-fixtures"
    libs = maven_jars("kafka-tiered-storage", KAFKA_VERSION, [artifact])
    return {
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
        "remote.log.storage.manager.class.path": str(
            libs / f"kafka-storage-{KAFKA_VERSION}-test-fixtures.jar"
        ),
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "remote.log.manager.task.interval.ms": "1000",
        "rsm.config.dir": str(folder),
        "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
        "rlmm.config.remote.log.metadata.topic.min.isr": "1",
        "rlmm.config.remote.log.metadata.topic.num.partitions": "1",
        "log.initial.task.delay.ms": "0",
        "log.retention.check.interval.ms": "1000",
    }


def _present() -> Path | None:
    override = os.environ.get("ODRADEK_KAFKA_LIBS")
    libs = Path(override) if override else CACHE / "kafka" / KAFKA_VERSION / "libs"
    if next(libs.glob("kafka_2.13-*.jar"), None) is not None:
        return libs
    if override:
        raise JarsMissing(f"ODRADEK_KAFKA_LIBS={override} holds no kafka_2.13-*.jar")
    return None


def maven_jars(name: str, version: str, artifacts: Sequence[str]) -> Path:
    """Return the folder with the artifacts and their dependencies, fetched at the first call. Raises JarsMissing.

    An artifact is `group:id`, `group:id:version` if it has a version of its own, or `group:id:version:classifier`. The
    cache knows a set by its name and version alone. Of several processes that want a set at once, the first one fetches
    and the others wait.
    """
    libs = CACHE / name / version / "libs"
    if not libs.exists():
        libs.parent.mkdir(parents=True, exist_ok=True)
        with (CACHE / f"{name}.lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not libs.exists():
                _fetch(libs, [_dependency(artifact, version) for artifact in artifacts])
    return libs


def _dependency(artifact: str, version: str) -> str:
    parts = artifact.split(":")
    if len(parts) == 2:
        parts.append(version)
    fields = "".join(f"<{tag}>{part}</{tag}>" for tag, part in zip(_TAGS, parts))
    return f"<dependency>{fields}</dependency>"


def _fetch(libs: Path, dependencies: Sequence[str]) -> None:
    if shutil.which("mvn") is None:
        raise JarsMissing(f"{libs} is not there and mvn (Maven) is not on the PATH")
    partial = libs.with_suffix(".partial")
    shutil.rmtree(partial, ignore_errors=True)
    partial.mkdir()
    pom = libs.with_name("pom.xml")
    pom.write_text(_POM.format(dependencies="".join(dependencies)))
    command = ["mvn", "--batch-mode", "--quiet", "--file", str(pom), "dependency:copy-dependencies"]
    command += ["-DincludeScope=runtime", f"-DoutputDirectory={partial}"]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=FETCH_S)
    except subprocess.TimeoutExpired:
        raise JarsMissing(f"{' '.join(command)} was not done after {FETCH_S} s") from None
    if done.returncode != 0:
        raise JarsMissing(f"{' '.join(command)} failed:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    partial.rename(libs)
