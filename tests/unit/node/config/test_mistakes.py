"""Settings that would silently do something else than the operator wants, and those that only look like it."""

import pytest

from odradek.node.config import load_config
from odradek.node.config.mistakes import refuse_mistake
from odradek.node.config.node_config import NodeConfig
from odradek.node.log_dirs.identity import claim_directories
from odradek.proto.kafka.config_types import ConfigError
from odradek.storage.disk.memory_disk import MemoryDisk


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("create.topic.policy.class.name", "acme.Policy"),
        ("alter.config.policy.class.name", "acme.Policy"),
        ("client.quota.callback.class", "acme.Quotas"),
    ],
)
def test_what_restricts_clients_and_is_not_served_is_refused(name, text):
    with pytest.raises(ConfigError, match=f"{name}={text} decides who clients are or what they may do"):
        NodeConfig({name: text})
    refuse_mistake(name, "")


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("ssl.client.auth", "none"),
        ("ssl.keystore.location", "/etc/kafka/secrets/k.jks"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("super.users", "User:admin"),
        ("allow.everyone.if.no.acl.found", "false"),
    ],
)
def test_what_has_no_effect_on_a_plain_listener_does_no_harm(name, text):
    NodeConfig({name: text})


@pytest.mark.parametrize(
    "host",
    [
        "${HOSTNAME}",
        "${HOST_IP:-localhost}",
        "${env:HOST}",
        "$(POD_IP)",
        "$HOSTNAME",
        "<your-ip>",
        "<your ip>",
        "{{ host }}",
        "{{ansible_host}}",
        "%HOST%",
        "@HOST@",
        "YOUR_IP",
        "your.host.name",
        "your-kafka-host",
        "YOUR_SERVER_IP",
        "yourdomain.com",
        "HOST_IP",
        "HOSTNAME",
        "change-me",
        "__host__",
        "undefined",
        "x.x.x.x",
        "192.168.x.xxx",
    ],
)
def test_a_placeholder_is_no_host(host):
    for settings in (
        {"advertised.listeners": f"PLAINTEXT://{host}:9092"},
        {"listeners": f"PLAINTEXT://:9092,EXTERNAL://{host}:9093"},
        {"controller.quorum.voters": f"1@kafka:9093,2@{host}:9093", "process.roles": "broker,controller"},
        {
            "controller.quorum.bootstrap.servers": f"kafka:9093, {host}:9093",
            "process.roles": "broker,controller",
        },
        {"odradek.grpc.advertised.listener": f"{host}:50051"},
    ):
        (name, *_) = settings
        with pytest.raises(
            ConfigError, match=f"{name}=.* is a placeholder; expected an address in its place"
        ):
            NodeConfig(settings)


@pytest.mark.parametrize(
    "host",
    [
        "",
        "localhost",
        "kafka_1",
        "KAFKA-1",
        "ip-10-0-0-1.ec2.internal",
        "10.0.0.1",
        "[::1]",
        "[fe80::1%eth0]",
        "yourself.example.org",
        "fox.example",
        "münchen.example",
        "my-ip.example",
        "host",
        "HOST1",
        "null.example",
    ],
)
def test_a_host_is_left_alone(host):
    mapping = "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT"
    NodeConfig(
        {"listeners": f"PLAINTEXT://:9092,HOST://{host}:9093", "listener.security.protocol.map": mapping}
    )
    config = NodeConfig({"advertised.listeners": f"PLAINTEXT://{host}:9092"})
    assert config.advertised_listeners["PLAINTEXT"].host == host.strip("[]")


@pytest.mark.parametrize(
    ("path", "reason"),
    [
        ("${DATA_DIR}/kafka", "is a placeholder; expected a path"),
        ("$HOME/kafka", "is a placeholder"),
        ("/data/<node>", "is a placeholder"),
        ('"/data"', "expected a path alone"),
        ("“/data”", "expected a path alone"),
        ("/data # the fast disk", "expected a path alone"),
        ("/data #fast", "expected a path alone"),
        ("# the fast disk", "expected a path alone"),
        ("[/a", "expected plain paths"),
        ("/a;/b", "expected plain paths"),
        ("/a:/b", "expected plain paths"),
        ("/a /b", "expected plain paths"),
        ("file:///a", "expected plain paths"),
        ("~/kafka", "~ is a placeholder"),
        ("C:/kafka/data", "C: is a drive of Windows"),
        ("d:kafka-logs", "d: is a drive of Windows"),
    ],
)
def test_what_is_no_path(path, reason):
    disk = MemoryDisk()
    for directories, metadata_dir, name in (([path], None, "log.dirs"), (["a"], path, "metadata.log.dir")):
        with pytest.raises(ConfigError, match=f"{name}.*{reason}"):
            claim_directories(disk, directories, node_id=1, metadata_dir=metadata_dir)
    assert not disk.exists(path)
    disk.makedirs(path)
    assert claim_directories(disk, [path], node_id=1).metadata_dir == path


@pytest.mark.parametrize("rack", ["${RACK}", "${strimzidir:/opt/kafka/init:rack.id}", "{{ zone }}"])
def test_a_placeholder_is_no_rack(rack):
    with pytest.raises(ConfigError, match=r"broker\.rack=.* is a placeholder; expected a rack in its place"):
        NodeConfig({"broker.rack": rack})
    assert NodeConfig({"broker.rack": "eu-west-1/a #2"}).rack == "eu-west-1/a #2"


def test_a_path_is_left_alone():
    paths = (
        "/mnt/disk 1",
        "/données/#1",
        "C$",
        "/var/lib/x%20y",
        "data/your.host.name",
        "it's",
        "l’an",
        "disk #1",
        "a{b}@c",
    )
    directories = NodeConfig({"log.dirs": ",".join(paths)}).log_dirs
    assert claim_directories(MemoryDisk(), directories, node_id=1).directory_ids.keys() == set(paths)


def test_a_directory_that_only_looks_like_an_existing_one_is_not_made():
    disk = MemoryDisk()
    claim_directories(disk, ["donn\u00e9es"], node_id=1)
    with pytest.raises(ConfigError, match=r"log\.dirs=.* looks the same"):
        claim_directories(disk, ["donne\u0301es"], node_id=1)


def test_nothing_is_written_to_a_directory_of_something_else():
    disk = MemoryDisk()
    disk.makedirs("usr/bin")
    with pytest.raises(ConfigError, match=r"usr is not empty \(bin\)"):
        claim_directories(disk, ["usr"], node_id=1)
    assert disk.listdir("usr") == ["bin"]


@pytest.mark.parametrize(
    ("users", "said"),
    [
        ("User:a,User:b", "with semicolons"),
        ("User:a;User:CN=b,O=c, user:d", "with semicolons"),
        ("User:a User:b", "with semicolons"),
        ("User:a,b", "with semicolons"),
        ("user:a", "begins with User:"),
        ("User:*", "no wildcard"),
        ("User: a", "has a space"),
        ("User:CN=a, O=b", "no space behind a comma"),
        (r"User:CN=a,OU=User:b,O=Doe\, x=y; User:Jo Doe;", None),
    ],
)
def test_super_users_that_match_nobody_are_warned_of(users, said):
    loaded = load_config(assignments=[f"super.users={users}"])
    assert [note.is_warning and said in note.text for note in loaded.notes] == ([True] if said else [])
    assert loaded.config.value("super.users") == users
