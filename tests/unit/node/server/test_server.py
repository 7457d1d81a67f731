"""A whole node in the test's process, on loopback and a real directory: start, serve, stop, start again."""

import asyncio
import re
import shutil

import pytest
from tests.unit.node.whole_node import ask, make_topic, node, started

from odradek.node.config import ConfigError, load_config
from odradek.node.log_dirs.identity import format_uuid
from odradek.node.server.server import Server
from odradek.proto.kafka.messages.configs import (
    IncrementalAlterConfigsRequest,
)
from odradek.proto.kafka.messages.metadata import MetadataRequest


async def topics(broker):
    response = await ask(broker, MetadataRequest(topics=None), 12)
    return [topic.name for topic in response.topics if not topic.is_internal]


async def until_assigned(broker, is_right):
    """Wait until the metadata has all partitions of topic t in such directories."""
    controller, heard = broker._node.controller, asyncio.Event()
    controller.subscribe(lambda delta, image: heard.set())

    def are_known():
        partitions = controller.image.topics_by_name["t"].partitions
        return all(one.directories and is_right(one.directories[0]) for one in partitions)

    async with asyncio.timeout(20):
        while not are_known():
            heard.clear()
            await heard.wait()


async def test_a_host_is_kept_out_from_the_start_or_later(tmp_path):
    setting = "max.connections.per.ip.overrides"
    broker = await started(tmp_path / "a", f"{setting}=localhost:0")
    with pytest.raises(ConnectionError):
        await topics(broker)
    await broker.stop()

    broker = await started(tmp_path / "b")
    change = IncrementalAlterConfigsRequest.AlterableConfig(
        name=setting, config_operation=0, value="127.0.0.1:0"
    )
    everyone = IncrementalAlterConfigsRequest.AlterConfigsResource(
        resource_type=4, resource_name="", configs=[change]
    )
    request = IncrementalAlterConfigsRequest(resources=[everyone])
    answer = await ask(broker, request, 1)
    assert answer.responses[0].error_code == 0
    with pytest.raises(ConnectionError):
        await topics(broker)
    await broker.stop()


async def test_a_node_whose_directory_has_another_id_tells_where_its_replicas_are(tmp_path):
    broker = await started(tmp_path)
    await make_topic(broker, 2, written=[])
    await broker.stop()
    properties = tmp_path / "meta.properties"
    left_out = ("directory.id=", "#")  # the checksum, too
    kept = [line for line in properties.read_text().splitlines() if not line.startswith(left_out)]
    changed = "A" * 21 + "g"
    properties.write_text("\n".join([*kept, f"directory.id={changed}"]) + "\n")
    again = await started(tmp_path)
    controller = again._node.controller
    (directory_id,) = controller.image.brokers[1].directories
    assert format_uuid(directory_id) == changed
    await until_assigned(again, lambda one: one == directory_id)
    assert [one.leader for one in controller.image.topics_by_name["t"].partitions] == [1, 1]
    await again.stop()


async def test_the_directory_of_another_node_is_refused(tmp_path):
    broker = await started(tmp_path)
    await broker.stop()
    with pytest.raises(ConfigError, match="belongs to node 1"):
        await node(tmp_path, "node.id=2").start()


async def test_topics_stay_in_view_when_log_dirs_change(tmp_path):
    old, new = tmp_path / "old", tmp_path / "new"
    broker = await started(old)
    await make_topic(broker, 1, written=[])
    await broker.stop()
    again = await started(None, f"log.dirs={new},{old}")
    assert await topics(again) == ["t"]
    await again.stop()
    with pytest.raises(ConfigError, match=r"new belongs to cluster .* name the directory that has it"):
        await node(new).start()


async def test_a_disk_that_is_not_mounted_is_asked_for(tmp_path):
    first, second, away = tmp_path / "first", tmp_path / "second", tmp_path / "away"
    both = f"log.dirs={first},{second}"
    broker = await started(None, both)
    await make_topic(broker, 4, written=[0, 1])
    await broker.stop()
    (lost,) = second.glob("t-*")
    second.rename(away)
    for settings in (both, f"log.dirs={first}", both):  # a refused start leaves nothing that hides the data
        with pytest.raises(ConfigError) as refused:
            await node(None, settings).start()
        assert f"the only replica of {lost.name}, in a log directory" in str(refused.value)
        assert (f"Mount its disk ({second} is empty)" in str(refused.value)) == (settings == both)
    lost_id = re.findall("--lost-directory ([^` ]+)", str(refused.value))
    for given_up in (lost_id, lost_id, []):
        again = await started(None, both, lost_directories=given_up)
        assert await topics(again) == ["t"] and not list(second.glob("t-*"))
        await again.stop()
    shutil.rmtree(second)
    away.rename(second)
    back = await started(None, both)
    await back.stop()
    second.rename(away)
    with pytest.raises(ConfigError, match=f"only replica of {lost.name}"):
        await node(None, both).start()


@pytest.mark.ci
async def test_a_forced_node_without_metadata_does_not_wait_for_voters_that_it_gives_up(tmp_path):
    broker = await started(tmp_path)
    await broker.stop()
    shutil.rmtree(tmp_path / "raft")
    forced = Server(load_config(data=str(tmp_path), listen="127.0.0.1:0").config, force_voters=True)
    with pytest.raises(ConfigError, match="restore it from a copy"):
        await asyncio.wait_for(forced.start(), 20)


async def test_a_new_disk_in_the_place_of_one_without_records_is_fine(tmp_path):
    settings = f"metadata.log.dir={tmp_path}/metadata"
    broker = await started(tmp_path / "data", settings)
    await make_topic(broker, 2, written=[])
    await broker.stop()
    shutil.rmtree(tmp_path / "data")
    again = await started(tmp_path / "data", settings)
    assert await topics(again) == ["t"]
    await again.stop()
