"""A source, a standby and their location, for the tests of `odradek standby`."""

import asyncio
import json
import shutil

from tests.unit.client.cli.commands.backups.backup_clients import (
    SETTINGS,
    call,
    records,
)

from odradek.client.cli import exits
from odradek.client.connection.cluster import ClusterConnection
from odradek.proto.standby import STAGING_TOPIC
from odradek.testing import BrokerThread
from odradek.v1 import backup_service_pb2 as pb

SAME_ID = {"odradek.cluster.id": "b2RyYWRlay1jb21wb3NlMQ"}


class Sites:
    """Two nodes with the same cluster id, as from one compose file, and a folder of backups."""

    def __init__(self, alone, folder, stack):
        self.alone = alone
        self.folder = folder
        self.location = folder / "backups"
        self._stack = stack
        self.source = self.node(data=folder / "data")
        self.standby = self.node()

    def node(self, settings=(), **more):
        settings = {**SETTINGS, **SAME_ID, **dict(settings)}
        return self._stack.enter_context(BrokerThread(grpc=True, settings=settings, **more))

    def run(self, line, at, code=exits.OK):
        words = [str(self.location) if one == "LOCATION" else one for one in line.split()]
        done = self.alone(*words, "-s", at.grpc_servers)
        assert code is None or done.code == code, done.err
        return done

    def save(self, more="", code=exits.OK):
        return json.loads(self.run(f"backup create LOCATION -o json {more}", self.source, code).out)["id"]

    def follow(self, code=exits.OK):
        return self.run("standby follow LOCATION --once", self.standby, code)

    def save_and_follow(self):
        self.save()
        return self.follow().err

    def promote(self, more="", code=exits.OK):
        return self.run(f"standby promote LOCATION {more}", self.standby, code)

    def copy_source(self, origin, copy):
        self.source.stop()
        shutil.rmtree(self.folder / copy, ignore_errors=True)
        shutil.copytree(self.folder / origin, self.folder / copy)
        self.source.start()

    def assert_like_a_restore(self, more=""):
        restored = self.node()
        self.run(f"backup restore LOCATION {more}", restored, None)
        assert content(self.standby) == content(restored)


def snapshot_of(node):
    return call(node, pb.GetSnapshotRequest()).snapshot


def topic_of(node, name):
    return next(one for one in snapshot_of(node).topics if one.name == name)


def kind_of_promotion(node):
    note = json.loads(snapshot_of(node).migration_notes["standby promoted"])
    return {one for one in ("is_drill", "is_unfenced") if note[one]}


def content(node):
    snapshot = snapshot_of(node)
    found = {"users": list(snapshot.users), "amqp": snapshot.amqp, "settings": list(snapshot.settings)}
    found["groups"] = {one.group_id: [its.offset for its in one.partitions] for one in snapshot.groups}
    for topic in snapshot.topics:
        offsets = [(one.log_start_offset, one.high_watermark) for one in topic.partitions]
        read = [records(node, topic.name, committed) for committed in (False, True)]
        found["topic", topic.name] = dict(topic.configs), offsets, read
    return found


def before_request(monkeypatch, name, action, *, is_for_staging=False):
    """Run `action` once, in a thread, before the next request of a type is sent."""
    real = ClusterConnection._send
    actions = [action]

    async def sending(self, link, method, request, *more):
        is_wanted = request.DESCRIPTOR.name == name and (STAGING_TOPIC in str(request)) == is_for_staging
        if is_wanted and actions:
            await asyncio.to_thread(actions.pop())
        return await real(self, link, method, request, *more)

    monkeypatch.setattr(ClusterConnection, "_send", sending)
