"""What the container's start script makes of the environment; `odradek` is a program that tells what it was given."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient
from tests.support.places import ROOT
from tests.support.processes.servers import free_port

from odradek.node.config.default_ports import CREATED_BY

pytestmark = pytest.mark.skipif(shutil.which("sh") is None, reason="no shell to run the script")

TELL = "#!/bin/sh\necho \"arguments $*\"\nenv | grep '^KAFKA_' | sort\n"


def told(folder: Path, *arguments: str, **variables: str) -> list[str]:
    """What `odradek` was given. A server.properties in the folder is the mounted one."""
    program = folder / "odradek"
    program.write_text(TELL)
    program.chmod(0o755)
    environ = {"PATH": f"{folder}:{Path(sys.executable).parent}:{os.environ['PATH']}", **variables}
    script = folder / "entrypoint.sh"
    text = (ROOT / "deploy" / "entrypoint.sh").read_text()
    assert "/mnt/shared/config" in text
    script.write_text(text.replace("/mnt/shared/config", str(folder)).replace("/tmp/kafka-logs", "logs"))
    command = ["sh", str(script), *arguments]
    return subprocess.run(
        command, env=environ, cwd=folder, capture_output=True, text=True, check=True
    ).stdout.splitlines()


def test_without_anything_it_is_a_node_for_the_host(tmp_path: Path) -> None:
    assert told(tmp_path) == [
        "arguments start",
        "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092",
        "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092",
        "KAFKA_LOG_DIRS=/var/lib/odradek",
        "KAFKA_ODRADEK_AMQP_LISTENER=0.0.0.0:5672",
    ]


@pytest.mark.ci
def test_the_script_opens_amqp_only_for_a_node_without_settings(tmp_path: Path) -> None:
    of_image = dict(re.findall(r"(KAFKA_\w+)=(\S+)", (ROOT / "deploy" / "Dockerfile").read_text()))
    assert "KAFKA_ODRADEK_AMQP_LISTENER=0.0.0.0:5672" in told(tmp_path, **of_image)
    assert "AMQP_LISTENER" in str(told(tmp_path, "start", "--log-level=debug", **of_image))
    assert "AMQP_LISTENER" not in str(told(tmp_path, "start", "--set", "num.partitions=3", **of_image))
    assert "AMQP_LISTENER" not in str(told(tmp_path, **of_image, KAFKA_NUM_PARTITIONS="3"))
    assert "KAFKA_ODRADEK_AMQP_LISTENER=" in told(tmp_path, **of_image, KAFKA_ODRADEK_AMQP_LISTENER="")


def store_node(folder: Path, properties: str = "") -> None:
    folder.mkdir()
    (folder / "meta.properties").write_text(properties)


@pytest.mark.ci
@pytest.mark.parametrize(
    "options",
    ["", "--log-level debug", "--force-voters --set a.b=c", "--lost-directory a --lost-directory=-b"],
)
def test_options_add_to_the_mounted_settings_and_the_volume(tmp_path: Path, options: str) -> None:
    file = tmp_path / "server.properties"
    file.write_text("num.partitions=3\n")
    arguments = ["start", *options.split()]
    assert told(tmp_path, *arguments) == [
        f"arguments {' '.join(arguments)} --config {file}",
        "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092",
        "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092",
        "KAFKA_LOG_DIRS=/var/lib/odradek",
    ]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("options", "defaults"),
    [
        ("--data x", "ADVERTISED_LISTENERS LISTENERS"),
        ("--set=log.dir=x", "ADVERTISED_LISTENERS LISTENERS"),
        ("--listen=0.0.0.0:1", "LOG_DIRS"),
        ("--set listeners=PLAINTEXT://:1", "LOG_DIRS"),
        ("--set process.roles=broker", "LOG_DIRS"),
        ("--set advertised.listeners=PLAINTEXT://a:1", "LISTENERS LOG_DIRS"),
        ("--config own", "LISTENERS"),
        ("--config /dev/stdin", ""),
    ],
)
def test_no_default_contradicts_an_option(tmp_path: Path, options: str, defaults: str) -> None:
    (tmp_path / "own").write_text("log.dirs=x\nadvertised.listeners=PLAINTEXT://a:1\n")
    _, *variables = told(tmp_path, "start", *options.split())
    assert [line.partition("=")[0] for line in variables] == [f"KAFKA_{name}" for name in defaults.split()]


@pytest.mark.ci
def test_a_file_among_the_options_replaces_the_mounted_one(tmp_path: Path) -> None:
    (tmp_path / "server.properties").write_text("log.dirs=/data\n")
    (tmp_path / "own").write_text("listeners=PLAINTEXT://:1\n")
    assert told(tmp_path, "start", "--config=own") == [
        "arguments start --config=own",
        "KAFKA_LOG_DIRS=/var/lib/odradek",
    ]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("options", "data"),
    [
        ("--log-level debug", "data"),
        ("--force-voters", "logs"),
        ("--data x", "x"),
        ("--set log.dirs=x,y", "x"),
        ("--config own", "x"),
    ],
)
def test_a_node_that_began_without_the_defaults_stays_so(tmp_path: Path, options: str, data: str) -> None:
    (tmp_path / "server.properties").write_text("node.id=7\n")
    (tmp_path / "own").write_text("log.dir=x\n")
    store_node(tmp_path / data)
    assert told(tmp_path, "start", *options.split()) == [f"arguments start {options}"]
    assert "--config" in told(tmp_path)[0]


def test_earlier_data_gets_the_defaults_if_a_variable_names_its_folder_but_not_if_an_option_does(tmp_path):
    store_node(tmp_path / "x")
    listeners = "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092"
    assert listeners in told(tmp_path, "start", "--force-voters", KAFKA_LOG_DIRS="x")
    assert listeners not in told(tmp_path, "start", "--data=x", KAFKA_LOG_DIRS="x")


@pytest.mark.ci
@pytest.mark.parametrize("arguments", ["start", "start --set num.partitions=3"])
def test_earlier_data_in_the_folder_of_a_variable_stays_on_loopback(tmp_path: Path, arguments: str) -> None:
    """Image 0.4.0 ran these commands on the same folder, and without a listener for other machines."""
    store_node(tmp_path / "x")
    (tmp_path / "server.properties").write_text("num.partitions=2\n")
    assert told(tmp_path, *arguments.split(), KAFKA_LOG_DIRS="x") == [
        f"arguments {arguments}",
        "KAFKA_LOG_DIRS=x",
    ]
    listeners = "KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092"
    assert listeners in told(tmp_path, KAFKA_LOG_DIRS="x")
    (tmp_path / "x" / "meta.properties").write_text(f"{CREATED_BY}=0.5.0")
    assert listeners in told(tmp_path, *arguments.split(), KAFKA_LOG_DIRS="x")


@pytest.mark.ci
@pytest.mark.parametrize(
    ("mounted", "options", "properties"),
    [("node.id=7", "--data data", f"{CREATED_BY}=0.5.0"), ("log.dirs=./data/", "--log-level debug", "")],
)
def test_a_node_that_began_with_the_defaults_keeps_them(tmp_path, mounted, options, properties) -> None:
    (tmp_path / "server.properties").write_text(mounted)
    first = told(tmp_path, "start", *options.split())
    assert "--config" in first[0]
    store_node(tmp_path / "data", properties)
    assert told(tmp_path, "start", *options.split()) == first


def test_listeners_follow_the_advertised_ones(tmp_path: Path) -> None:
    advertised = "INTERNAL://a:19092,EXTERNAL://localhost:9092,SIX://[::1]:9093,BARE://:9094"
    assert (
        "KAFKA_LISTENERS=INTERNAL://0.0.0.0:19092,EXTERNAL://0.0.0.0:9092,SIX://0.0.0.0:9093,BARE://0.0.0.0:9094"
        in told(tmp_path, KAFKA_ADVERTISED_LISTENERS=advertised)
    )


def test_what_is_set_stays(tmp_path: Path) -> None:
    given = {
        "KAFKA_LISTENERS": "PLAINTEXT://:1",
        "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://a:2",
        "KAFKA_LOG_DIRS": "/data",
    }
    assert told(tmp_path, **given)[1:] == sorted(f"{name}={value}" for name, value in given.items())


@pytest.mark.ci
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_a_mounted_file_is_read_and_what_it_sets_stays(tmp_path: Path, encoding: str, line_end: str) -> None:
    file = tmp_path / "server.properties"
    lines = ("# données", "listeners PLAINTEXT://:1", " log.dirs : /données", "")
    file.write_bytes(line_end.join(lines).encode(encoding))
    assert told(tmp_path) == [f"arguments start --config {file}"]


def test_a_setting_that_is_commented_out_gets_its_default(tmp_path: Path) -> None:
    (tmp_path / "server.properties").write_text("#listeners=PLAINTEXT://:1\nnum.partitions=3\n")
    assert len(told(tmp_path)) == 4


def test_with_roles_nothing_is_made_up(tmp_path: Path) -> None:
    """Their defaults are Kafka's, and a node that lacks a setting says so itself."""
    lines = told(tmp_path, KAFKA_PROCESS_ROLES="broker,controller", KAFKA_LOG_DIR="/old")
    assert lines == ["arguments start", "KAFKA_LOG_DIR=/old", "KAFKA_PROCESS_ROLES=broker,controller"]


def test_settings_of_bitnamis_image_stay_too(tmp_path: Path) -> None:
    (tmp_path / "id").write_text("from-a-file\n")
    lines = told(
        tmp_path,
        KAFKA_CFG_LISTENERS="PLAINTEXT://:1",
        KAFKA_CFG_LOG_DIRS="/data",
        KAFKA_KRAFT_CLUSTER_ID_FILE=str(tmp_path / "id"),
        KAFKA_NODE_ID_COMMAND="echo kafka-7 | cut -d- -f2",
    )
    assert not any(
        line.startswith(("KAFKA_LISTENERS", "KAFKA_ADVERTISED", "KAFKA_LOG_DIRS")) for line in lines
    )
    assert {"KAFKA_KRAFT_CLUSTER_ID=from-a-file", "KAFKA_NODE_ID=7"} <= set(lines)


@pytest.mark.parametrize(
    ("mounted", "data"),
    [
        ("/var/lib/kafka/data", "/var/lib/kafka/data"),
        ("/bitnami", "/bitnami/kafka/data"),
        ("/bitnami/kafka", "/bitnami/kafka/data"),
        ("/elsewhere", "/var/lib/odradek"),
    ],
)
def test_data_is_in_the_volume_that_was_mounted_for_it(tmp_path: Path, mounted: str, data: str) -> None:
    program = tmp_path / "mountpoint"
    program.write_text(f'#!/bin/sh\n[ "$2" = {mounted} ]\n')
    program.chmod(0o755)
    assert f"KAFKA_LOG_DIRS={data}" in told(tmp_path)


def test_a_command_of_a_compose_file_may_call_the_start_script(tmp_path: Path) -> None:
    script = f"export KAFKA_NODE_ID=3; exec sh '{ROOT}/deploy/entrypoint.sh'"
    lines = told(tmp_path, "sh", "-c", script)
    assert lines[0] == "arguments start" and "KAFKA_NODE_ID=3" in lines


def test_a_compose_file_for_confluents_image_starts_a_node(tmp_path: Path) -> None:
    client, controller, inner = free_port(), free_port(), free_port()
    environ = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "CLUSTER_ID": "MkU3OEVBNTcwNTJENDM2Qk",
        "KAFKA_NODE_ID": "1",
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": f"1@broker:{controller}",
        "KAFKA_LISTENERS": f"INSIDE://:{inner},CONTROLLER://localhost:{controller},HOST://0.0.0.0:{client}",
        "KAFKA_ADVERTISED_LISTENERS": f"INSIDE://broker:{inner},HOST://localhost:{client}",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,INSIDE:PLAINTEXT,HOST:PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "INSIDE",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_LOG_DIRS": str(tmp_path / "data"),
        "KAFKA_HEAP_OPTS": "-Xmx512m",
    }
    script = ["sh", str(ROOT / "deploy" / "entrypoint.sh")]
    with subprocess.Popen(script, env=environ, stdout=subprocess.PIPE, text=True) as node:
        try:
            assert node.stdout is not None
            assert f":{client}" in node.stdout.readline()  # the announcement, when it serves
            cluster = AdminClient({"bootstrap.servers": f"localhost:{client}"}).list_topics(timeout=20)
            assert (str(cluster.cluster_id), str(cluster.brokers[1])) == (
                "MkU3OEVBNTcwNTJENDM2Qk",
                f"localhost:{client}/1",
            )
        finally:
            node.terminate()


def test_arguments_are_those_of_the_command(tmp_path: Path) -> None:
    assert told(tmp_path, "start", "--help") == ["arguments start --help"]
