"""Which directories of a node a reboot may erase."""

import pytest

from odradek.node.config import ConfigError
from odradek.node.config import temporary_dirs as module
from odradek.node.config.load import load_config
from odradek.node.config.temporary_dirs import refuse_empty_default_dir, temporary_dirs

NODE = ("node.id=2", "controller.listener.names=CONTROLLER", "controller.quorum.voters=2@localhost:9093")
BOTH = (*NODE, "process.roles=broker,controller", "listeners=PLAINTEXT://:9092,CONTROLLER://:9093")
CONTROLLER = (*NODE, "process.roles=controller", "listeners=CONTROLLER://:9093")
MOUNTS = """\
/dev/sda1 / ext4 rw 0 0
tmpfs /mnt/in\\040memory tmpfs rw 0 0
/dev/sdb1 /tmp/volume xfs rw 0 0
"""


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        (BOTH, ["/tmp/kafka-logs"]),
        ((*BOTH, "log.dirs=/tmpl,/var/tmp/a,/mnt/in memory/b"), ["/var/tmp/a", "/mnt/in memory/b"]),
        ((*BOTH, "log.dirs=/srv/a", "metadata.log.dir=/tmp/m"), ["/tmp/m"]),
        ((*BOTH, "log.dirs=/tmp/volume/a,data"), []),
        ((*CONTROLLER, "metadata.log.dir=/srv/m"), []),
        (("log.dirs=/tmp/single",), []),
    ],
)
def test_the_temporary_directories_that_a_cluster_node_uses(settings, expected, tmp_path, monkeypatch):
    (tmp_path / "mounts").write_text(MOUNTS)
    monkeypatch.setattr(module, "_MOUNTS", tmp_path / "mounts")
    assert temporary_dirs(load_config(assignments=settings).config) == expected


@pytest.mark.parametrize("settings", [BOTH, CONTROLLER, (*BOTH, "metadata.log.dir=/srv/m")])
def test_only_a_node_that_has_data_in_the_default_directory_may_use_it(settings, tmp_path):
    config = load_config(assignments=settings).config
    config.log_dirs = (str(tmp_path),)
    with pytest.raises(ConfigError, match=r"log\.dirs is not set"):
        refuse_empty_default_dir(config)
    (tmp_path / "meta.properties").touch()
    refuse_empty_default_dir(config)


@pytest.mark.parametrize(
    "settings", [(), (*BOTH, "log.dir=/tmp/a"), (*CONTROLLER, "metadata.log.dir=/srv/m")]
)
def test_a_standalone_node_and_one_with_a_named_directory_may_be_new(settings):
    refuse_empty_default_dir(load_config(assignments=settings).config)
