"""The rows and objects of tiered storage that a release has stored open whole, and an older cluster stores none."""

import pytest
from tests.promises import sample_tiers
from tests.promises.sample_data import unpack
from tests.promises.sample_tiers import tiered_broker
from tests.support.waiting import wait_until

from odradek.client.descriptions import ConfigChange, ConfigResource

pytestmark = pytest.mark.ci


@pytest.mark.parametrize("form", ["killed", "stopped"])
def test_stored_objects_are_read_and_dropped_ones_are_deleted(form, tmp_path):
    def objects():
        return {path for path in (tmp_path / "store").rglob("*") if path.is_file()}

    unpack("tiered-23", tmp_path)
    before = objects()
    with tiered_broker(tmp_path, form, {"odradek.remote.storage.delete.delay.ms": 0}) as broker:
        wait_until(lambda: len(before - objects()) == 2, 30, "the deletion of the dropped objects")
        sample_tiers.check(broker)


def test_a_cluster_of_release_0_5_gets_tiered_storage_at_once(tmp_path, monkeypatch):
    monkeypatch.setenv("ODRADEK_CONFIG", str(tmp_path / "profiles.toml"))
    unpack("release-0.5.0", tmp_path)
    enable = [ConfigChange("remote.storage.enable", "true")]
    with tiered_broker(tmp_path, "stopped") as broker, broker.admin() as admin:
        admin.update_configs(ConfigResource.topic("orders"), enable)
