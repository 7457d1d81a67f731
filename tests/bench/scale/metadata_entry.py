"""Times one entry of the metadata log in a large cluster's image, without any node."""

import itertools
import time
from random import Random
from statistics import median

from tests.support.in_process.image_world import ImageWorld

_BROKERS = range(1, 101)
_TOPICS, _PARTITIONS_OF_A_TOPIC = 100, 1000
_ENTRIES = 21


def entry_ms(scale: float, seed: int) -> float:
    """The CPU time to apply a new topic of one partition. Replicas are placed at random, as no ring would."""
    world, random = ImageWorld(_BROKERS), Random(seed)
    names = (f"topic{number}" for number in itertools.count())

    def create_topic(partitions: int) -> float:
        replicas = [random.sample(_BROKERS, 3) for _ in range(partitions)]
        began = time.thread_time()
        world.create(next(names), *replicas)
        return 1000 * (time.thread_time() - began)

    for _ in range(round(_TOPICS * scale)):
        create_topic(_PARTITIONS_OF_A_TOPIC)
    return median(create_topic(1) for _ in range(_ENTRIES))
