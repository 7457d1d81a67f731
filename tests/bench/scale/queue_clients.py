"""What the loads of AMQP and SQS share: which client uses which queue, and the check of the messages."""

import itertools
from collections.abc import Sequence
from random import Random

from tests.bench.scale.rig import CLIENTS, Address

BODY_BYTES = 100
_NUMBER_BYTES = 12
_load_numbers = itertools.count()


def new_queue_names(count: int) -> list[str]:
    """Names that no earlier load has used."""
    load = next(_load_numbers)
    return [f"load{load}-queue{number}" for number in range(count)]


def assign_clients(addresses: Sequence[Address], queues: list[str], seed: int) -> list[tuple[Address, str]]:
    """Returns the address and the queue of each client, in the order in which they connect and declare.

    The first clients create the queues, so that each host is asked for as many. The others are shuffled, because
    otherwise all clients of a queue would meet at one process."""
    others = [queues[number % len(queues)] for number in range(len(queues), CLIENTS)]
    Random(seed).shuffle(others)
    return list(zip(itertools.cycle(addresses), queues + others))


class Ledger:
    """Numbers the messages, and knows which of them have not arrived yet."""

    def __init__(self) -> None:
        self.missing: set[bytes] = set()
        self._numbers = itertools.count()

    def new_body(self) -> bytes:
        body = (b"%0*d" % (_NUMBER_BYTES, next(self._numbers))).ljust(BODY_BYTES, b"x")
        self.missing.add(body)
        return body

    def arrive(self, body: bytes) -> None:
        assert body in self.missing, f"this message came twice, or was never sent: {body!r}"
        self.missing.remove(body)
