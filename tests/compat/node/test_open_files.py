"""A node with a low `ulimit -n` shares it between the files of partitions and connections."""

import os
import sys
from contextlib import ExitStack

import pytest
from tests.support.clients import wire
from tests.support.processes.servers import Odradek, Server

LIMIT = 664  # of which the node reserves 64
PARTITIONS = range(350)


class WithFewFiles(Odradek):
    def command(self, folder, port, properties):
        return [
            "sh",
            "-c",
            f'ulimit -n {LIMIT} && exec "$@"',
            "sh",
            *super().command(folder, port, properties),
        ]


@pytest.mark.ci
@pytest.mark.skipif(sys.platform != "linux", reason="counts the descriptors in /proc")
def test_more_than_a_quarter_of_files_stay_open_until_connections_need_the_descriptors(tmp_path):
    batch = wire.record_batch([b"x"])
    with Server(WithFewFiles(), tmp_path) as server, ExitStack() as held:
        server.start()
        writer = held.enter_context(server.connect(60))
        assert wire.create_topics(writer, {"t": len(PARTITIONS)}) == {"t": (0, None)}
        assert {one.offset for one in wire.produce(writer, {"t": PARTITIONS}, batch)} == {0}
        assert len(os.listdir(f"/proc/{server.pid}/fd")) > len(PARTITIONS)

        for _ in range(380):
            assert wire.api_versions(held.enter_context(server.connect()))
        assert {one.offset for one in wire.produce(writer, {"t": PARTITIONS}, batch)} == {1}
