"""One of three replicas loses a part of a partition log: in the end all three hold every acknowledged record.

Each row is one loss. It comes after a kill, a clean stop or a power cut: of one node, while the others go on, or of all
three, and then the damaged one is back before the others. What a log does with the loss is in
`tests/unit/storage/log/test_damage.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

import pytest
from tests.sim.cluster import Node
from tests.sim.conditions import short_timeouts
from tests.sim.producing import Producer
from tests.sim.replica_checks import Batch, LogCursor
from tests.sim.setup_and_end import check_end, create_topics
from tests.sim.world import World

SHORT_SEGMENTS: Final = {"segment.ms": "300"}

LOSSES: Final[dict[str, Callable[[list[str]], tuple[str, ...]]]] = {
    "the first file": lambda stems: (f"{stems[0]}.log",),
    "a file in the middle": lambda stems: (f"{stems[3]}.log",),
    "the last segment": lambda stems: (stems[-1],),
    "the directory": lambda stems: (stems[0].rpartition("/")[0],),
}
"""How the names begin of the files that go, given those of the segments without their suffix."""


class DamagedLog(World):
    """A topic with a partition of several segments, on three nodes."""

    def __init__(self) -> None:
        super().__init__(seed=1, size=3)
        self.cluster._settings["replica.lag.time.max.ms"] = "1500"
        short_timeouts(self, self.random)
        self.scheduler.on_turn = lambda loop: None  # what a damaged log must not show is checked in the end
        self.tp = self.partitions[0]

    def fill(self) -> None:
        for node in self.cluster.nodes:
            node.start()
        self.finish(
            "topics are created",
            partial(create_topics, self.partitions, configs={self.tp[0]: SHORT_SEGMENTS}),
            40,
        )
        client = self.new_client("producer")
        producer = Producer(client, self.history, self.tp, self.cluster.nodes[0].clock.now_ms, pause_ms=60)
        self._spawn(client.loop, producer.run, self.producing)
        self.run(3)
        producer.stop()
        self.until(lambda: self.producing[0].done(), 20, "everything is acknowledged")
        self.run(1)

    def stems(self, node: Node) -> list[str]:
        found = [path for path in node.disk.files() if f"/{self.tp[0]}-{self.tp[1]}/" in path]
        return sorted(path.removesuffix(".log") for path in found if path.endswith(".log"))

    def end(self, node: Node, how: str) -> None:
        if how == "stop":
            node.stop()
            self.until(lambda: not node.is_running, 20, "the node stops")
        elif how == "kill":
            node.kill()
        else:
            node.cut_power()

    def contents(self) -> list[list[Batch]]:
        """All batches of each replica, from its disk."""
        contents = []
        for node in self.cluster.nodes:
            folder = self.stems(node)[0].rpartition("/")[0]
            cursor = LogCursor(partial(node.disk.segments, folder, durable=False), node.disk.view)
            cursor.refresh()
            contents.append(cursor.batches)
        return contents


@pytest.fixture
def world() -> Iterator[DamagedLog]:
    world = DamagedLog()
    yield world
    world.scheduler.end()


@pytest.mark.parametrize(
    ("loss", "how", "are_all_down"),
    [
        pytest.param("the first file", "kill", False, marks=pytest.mark.ci),
        pytest.param("the first file", "kill", True, marks=pytest.mark.long),
        pytest.param("a file in the middle", "stop", True, marks=pytest.mark.long),
        pytest.param("the last segment", "cut", True, marks=pytest.mark.long),
        pytest.param("the directory", "kill", True, marks=pytest.mark.long),
    ],
)
def test_no_replica_lacks_a_record_in_the_end(
    world: DamagedLog, loss: str, how: str, are_all_down: bool
) -> None:
    world.fill()
    whole = world.contents()[0]
    damaged = world.cluster.nodes[2]
    stems = world.stems(damaged)
    assert len(stems) > 5
    for node in world.cluster.nodes if are_all_down else [damaged]:
        world.end(node, how)
    for path in damaged.disk.files():
        if path.startswith(LOSSES[loss](stems)):
            damaged.disk.remove(path)
    damaged.start()
    if are_all_down:
        world.cluster.nodes[0].start()  # two of three nodes are needed for any leader
        world.run(10)
        world.cluster.nodes[1].start()
    world.run(10)
    world.finish("all is there", partial(check_end, world), 60)
    assert world.contents() == [whole] * 3
