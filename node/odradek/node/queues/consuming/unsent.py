"""Turns what one acquisition has brought into messages that a worker holds, one response at a time."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from odradek.common.slices import Steps
from odradek.node.metadata.image import MetadataImage, TopicImage
from odradek.node.queues.consuming.acknowledger import Acknowledger
from odradek.node.queues.consuming.acquisition import Acquisition
from odradek.node.queues.consuming.held import CONFIRM_WITHIN_S, HeldMessages, HeldRun, Receipt
from odradek.node.queues.consuming.leader import AcquiredPart
from odradek.node.queues.consuming.poison_isolation import PoisonIsolation
from odradek.node.queues.consuming.transport import DeliveredRun, EncodedRun, PartEncoder, WorkerTransport
from odradek.node.requests.router import after

_RUN_BYTES: Final = 80
"""What a response needs for a run besides its records and the name of its topic, at most."""


class Holdings(NamedTuple):
    """Where a worker notes the messages that it holds."""

    held: HeldMessages
    acknowledger: Acknowledger
    isolation: PoisonIsolation
    auto_renew_s: float
    """For how long the node renews a lock unasked."""


class UnsentMessages:
    """The messages of an acquisition that the client has not been sent yet."""

    __slots__ = ("_answered_s", "_holdings", "_left", "_lock_ms", "damage")

    def __init__(self, acquisition: Acquisition, holdings: Holdings, transport: WorkerTransport) -> None:
        self._holdings = holdings
        self._answered_s = acquisition.answered_s
        self._lock_ms = acquisition.acquired.lock_ms
        self._left: list[tuple[AcquiredPart, PartEncoder]] = []
        for part in acquisition.acquired.parts:
            self._left.append((part, transport.encoder_of(part)))
        self.damage = ""
        """What is wrong with a batch, if anything. Its messages are left out, and put back."""

    @property
    def is_done(self) -> bool:
        return not self._left

    def take(self, room: int, image: Callable[[], MetadataImage]) -> Steps[list[DeliveredRun]]:
        """Encode and hold the messages of one response, which has about `room` bytes."""
        runs: list[DeliveredRun] = []
        locked_until_s = self._answered_s + min(self._lock_ms / 1000, CONFIRM_WITHIN_S)
        while self._left:
            part, encoder = self._left[-1]
            topic_id, index = part.partition
            topic = image().topics_by_id.get(topic_id)
            # The locks end if the client does not read for that long.
            if encoder.is_done or topic is None or after(0) >= locked_until_s:
                self._left.pop()
                continue
            encoded = yield from encoder.read(room, needs_one=not runs)
            if encoded is None:
                break
            run = self._run_of(encoded, part)
            if encoded.pieces:
                runs.append(self._hold(run, encoded, part, topic))
                room -= _RUN_BYTES + len(topic.name) + run.size
            elif encoded.damage:
                self.damage = f"partition {index} of topic {topic.name} is damaged: {encoded.damage}"
                self._holdings.acknowledger.put_back_damaged(run)
            else:
                self._holdings.acknowledger.skip(run)
            yield
        return runs

    def _run_of(self, encoded: EncodedRun, part: AcquiredPart) -> HeldRun:
        lock_s = self._lock_ms / 1000
        return HeldRun(
            first_id=self._holdings.held.next_id,
            count=encoded.length,
            partition=part.partition,
            first_offset=encoded.first_offset,
            delivery_count=encoded.delivery_count,
            epoch=part.lock_epoch,
            size=sum(map(len, encoded.pieces)),
            lock_s=lock_s,
            expires_s=self._answered_s + lock_s,
            renew_until_s=after(self._holdings.auto_renew_s),
            known_epoch=part.lock_epoch,
            known_s=self._answered_s,
            delivered_s=self._answered_s,
        )

    def _hold(self, run: HeldRun, encoded: EncodedRun, part: AcquiredPart, topic: TopicImage) -> DeliveredRun:
        holdings = self._holdings
        topic_id, index = part.partition
        holdings.acknowledger.hold(run)
        holdings.isolation.add(run.ids, part.risk, after(0))
        receipt = Receipt(topic_id, index, run.epoch, run.delivery_count, part.risk)
        return DeliveredRun(topic.name, run.first_id, receipt, self._lock_ms, encoded.pieces)
