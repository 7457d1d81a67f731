"""What the node tells a dialog about the settings that were typed into it."""

import pytest
from tests.support.security.secured import basic

from odradek.common.setting_rules import may_delete

TOPIC = {"resource": {"type": "CONFIG_RESOURCE_TYPE_TOPIC", "name": "t"}}


async def preview(api, name, value, **more):
    return await api.ok("/console/settings", {"changes": [{"name": name, "value": value}], **more})


async def test_values_are_read_as_by_the_command(api):
    for name, value, said in (
        ("retention.ms", "6M", "ambiguous"),
        ("retention.bytes", "1.000GB", "thousands"),
        ("retention.bytes", "9" * 400 + "GB", "at most 100 characters"),
    ):
        assert said in (await preview(api, name, value))["problem"]
    expected = {"values": {"retention.ms": "5400000"}, "warnings": [], "mayDelete": False}
    assert await preview(api, "retention.ms", "1h30m") == expected
    assert "is 7ms" in (await preview(api, "retention.ms", "7"))["warnings"][0]
    assert "no effect" in (await preview(api, "remote.copy.lag.ms", "7d"))["warnings"][0]
    for body, status in ("[", 400), ({"changes": 1}, 400), (" " * 70_000, 429):
        assert (await api.post("/console/settings", body)).status == status


async def test_the_present_value_counts_only_for_a_user_who_may_read_it(start, with_logins):
    api = await start(with_logins)
    root, alice = (api.with_headers(authorization=basic(user)) for user in ("root", "alice"))
    await root.ok("CreateTopic", {"name": "t", "configs": {"retention.ms": "7200000"}})
    for user, value, deletes in (root, "1h", True), (root, "2h", False), (alice, "3h", True):
        assert (await preview(user, "retention.ms", value, **TOPIC))["mayDelete"] is deletes
    reset = {"changes": [{"name": "retention.ms", "operation": "CONFIG_OPERATION_DELETE"}]}
    assert (await root.ok("/console/settings", reset | TOPIC))["mayDelete"]
    assert (await api.post("/console/settings")).status == 401


@pytest.mark.parametrize(
    ("name", "old", "new", "deletes"),
    [
        ("retention.bytes", "-1", "1000", True),
        ("retention.bytes", "1000", "-1", False),
        ("retention.ms", "900", "1000", False),
        ("log.retention.ms", None, "1000", True),
        ("log.retention.check.interval.ms", "2", "1", False),
        ("min.compaction.lag.ms", "2", "1", True),
        ("local.retention.ms", "1000", "900", False),
        ("remote.storage.enable", "true", "false", True),
        ("remote.storage.enable", "true", None, True),
        ("remote.storage.enable", None, "true", False),
        ("remote.storage.enable", "false", None, False),
        ("cleanup.policy", "delete", "compact", True),
        ("cleanup.policy", "delete", "delete", False),
        ("unclean.leader.election.enable", "false", None, True),
        ("unclean.leader.election.enable", "true", "False", False),
    ],
)
def test_which_changes_may_delete_records(name, old, new, deletes):
    assert may_delete(name, old, new) is deletes
