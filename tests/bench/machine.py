"""Facts about the machine and its software, and the warm-up of its memory."""

import mmap
import os
import platform
import sys
import sysconfig
from importlib.metadata import version
from pathlib import Path

from confluent_kafka import libversion
from tests.bench.stage import output_of
from tests.support.places import ROOT

from odradek.common.native import COMPILED, WHY_NOT_COMPILED
from odradek.jepsen.db.kafka_jars import kafka_classpath

CORE = "with the compiled core" if COMPILED else f"without the compiled core: {WHY_NOT_COMPILED}"
HAS_PGO = "--enable-optimizations" in (sysconfig.get_config_var("CONFIG_ARGS") or "")
_BUILD = *sys.version.split(" | ")[1:-1], platform.python_compiler(), "with PGO" if HAS_PGO else "without PGO"
PYTHON = f"Python {platform.python_version()} ({', '.join(_BUILD)})"
_CHUNK = 64 << 20


def refuse_without_pgo():
    if not HAS_PGO:
        sys.exit(
            f"A run for the page needs a Python built with --enable-optimizations, such as conda-forge's, not {PYTHON}."
            " With --only, loads run on any Python, and the page stays as it is."
        )


def own_facts():
    """What the page states beside figures of Odradek alone."""
    file_system = output_of("df", "--output=fstype", ROOT).split()[-1]
    memory = f"{meminfo_bytes('MemTotal') / (1 << 30):.1f} GiB of memory"
    return {
        "Machine": f"{os.cpu_count()} cores ({_first_value('/proc/cpuinfo', 'model name')}), {memory}",
        "System": f"{platform.system()} {platform.release()}, {file_system}",
        "Odradek": f"{version('odradek')} on {PYTHON}, {CORE}",
    }


def facts():
    """What the page states beside a comparison. Needs Kafka's jars."""
    (jar,) = Path(kafka_classpath()).parent.glob("kafka_2.13-*.jar")
    return own_facts() | {
        "Apache Kafka": f"{jar.stem.partition('-')[2]} on {' '.join(output_of('java', '--version').split()[:2])}",
        "librdkafka": libversion()[0],
    }


def _first_value(path: str, name: str) -> str:
    for line in Path(path).read_text().splitlines():
        key, _, value = line.partition(":")
        if key.strip() == name:
            return value.strip()
    return "unknown"


def meminfo_bytes(name: str) -> int:
    """A field of /proc/meminfo in bytes."""
    return int(_first_value("/proc/meminfo", name).split()[0]) * 1024


def touch_memory(fraction: float = 0.6) -> None:
    """Writes once to that fraction of the available memory, and frees it.

    On a virtual machine the first use of a page is a fault in the host, for which only the first broker would pay.
    """
    size = int(meminfo_bytes("MemAvailable") * fraction) // _CHUNK * _CHUNK
    if size == 0:
        return
    pattern = b"\x5a" * _CHUNK
    with mmap.mmap(-1, size) as memory:
        for position in range(0, size, _CHUNK):
            memory[position : position + _CHUNK] = pattern
