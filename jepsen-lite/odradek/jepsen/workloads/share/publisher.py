"""An idempotent or transactional producer of records with delays, expiries, priorities, tenants and routes."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from odradek.jepsen.workloads.share.client import TRANSACTION, ShareClient, require
from odradek.jepsen.workloads.share.plan import PLAIN, ROUTES, Plan, persist
from odradek.jepsen.workloads.spec import split_key
from odradek.proto import queue_headers
from odradek.proto.kafka.errors import ErrorCode as E
from odradek.proto.kafka.messages.produce import ProduceRequest, ProduceResponse
from odradek.proto.kafka.messages.transactions import (
    EndTxnRequest,
    EndTxnResponse,
    InitProducerIdRequest,
    InitProducerIdResponse,
)
from odradek.proto.kafka.record_batch import TRANSACTIONAL, Record, build_batch

ID_HEADER: Final = "id"
"""A header of the application, which a dead letter must keep. It has the record's value."""
_HEADER_OF: Final = dict(zip(queue_headers.QueueHeaders._fields, queue_headers.NAMES))
_TRANSACTION_TIMEOUT_MS: Final = 4_000
_PATIENCE_S: Final = 8.0
_EVENT_AGES_MS: Final = (0, 0, 700, 4_000, 86_400_000, -4_000, -600_000)
_RECORD_KEYS: Final = (None, "hot", "hot", "hot", "a", "b", "long " * 20 + "1", "long " * 20 + "2")
_FENCED: Final = (
    E.INVALID_PRODUCER_EPOCH,
    E.INVALID_PRODUCER_ID_MAPPING,
    E.PRODUCER_FENCED,
    E.INVALID_TXN_STATE,
    E.TRANSACTION_ABORTABLE,
    E.OUT_OF_ORDER_SEQUENCE_NUMBER,
    E.UNKNOWN_PRODUCER_ID,
)


class EpochLost(Exception):
    """The producer needs a new epoch."""


class Publisher:
    """Writes records with the given `ids`. With a `transactional_id` it uses transactions, and aborts some."""

    def __init__(
        self, client: ShareClient, plan: Plan, ids: Iterator[int], transactional_id: str | None = None
    ) -> None:
        self._client, self._link, self._random = client, client.link, client.random
        self._plan = plan
        self._ids = ids
        self._transactional_id = transactional_id
        self._producer = -1, -1
        self._sequences: dict[str, int] = {}

    async def run(self, is_stopping: Callable[[], bool], pause_s: float) -> None:
        while not is_stopping():
            try:
                await self.register(self._link.now_s() + _PATIENCE_S)
                while not is_stopping():
                    await (self._transact() if self._transactional_id else self._send_any(None))
                    await self._client.pause(0, 2 * pause_s)
            except (EpochLost, TimeoutError):
                await self._client.recover()

    async def register(self, deadline_s: float) -> None:
        """Get a producer id or a new epoch. Raises TimeoutError."""
        name, client = self._transactional_id, self._client

        async def attempt() -> InitProducerIdResponse:
            request = InitProducerIdRequest(
                transactional_id=name, transaction_timeout_ms=_TRANSACTION_TIMEOUT_MS
            )
            address = await client.coordinator(name, TRANSACTION) if name else self._link.any_address()
            response = await client.ask(address, request, 4, InitProducerIdResponse)
            require(response.error_code, response)
            return response

        self._adopt(await persist(client, attempt, deadline_s))

    async def send(
        self, key: str, headers: Sequence[Mapping[str, Any]], transaction: str | None = None
    ) -> int:
        """Send one batch, repeat it for a while, and return its offset. Raises EpochLost and TimeoutError."""
        timestamp = self._link.wall_ms() - self._random.choice(_EVENT_AGES_MS)
        records = [{"id": next(self._ids), **each} for each in headers]
        value = {"key": key, "records": records, "timestamp": timestamp, "transaction": transaction}
        asked = self._link.invoke("share-send", value)
        sequence = self._sequences.get(key, 0)
        batch = build_batch(
            [_record(at, timestamp, each) for at, each in enumerate(records)],
            producer_id=self._producer[0],
            producer_epoch=self._producer[1],
            base_sequence=sequence,
            attributes=TRANSACTIONAL if transaction else 0,
        )
        attempt = partial(self._produce, key, bytes(batch))
        outcome = await persist(self._client, attempt, self._link.now_s() + _PATIENCE_S)
        self._sequences[key] = sequence + len(records)
        stamped = outcome.log_append_time_ms if outcome.log_append_time_ms >= 0 else None
        self._link.complete(asked, "ok", {"key": key, "offset": outcome.base_offset, "arrival": stamped})
        return outcome.base_offset

    async def _produce(self, key: str, batch: bytes) -> ProduceResponse.PartitionProduceResponse:
        topic, index = split_key(key)
        partition = ProduceRequest.PartitionProduceData(index=index, records=batch)
        request = ProduceRequest(
            transactional_id=self._transactional_id,
            acks=-1,
            timeout_ms=2_000,
            topic_data=[ProduceRequest.TopicProduceData(name=topic, partition_data=[partition])],
        )
        response = await self._client.ask(await self._client.leader(key), request, 12, ProduceResponse)
        outcome = response.responses[0].partition_responses[0]
        _require_epoch(outcome.error_code, outcome)
        return outcome

    async def _send_any(self, transaction: str | None) -> None:
        key = self._random.choice(self._plan.keys)
        count = self._random.choice([1, 1, 3, 8])
        is_uniform = self._random.random() < 0.3
        headers = [self._headers(key)] * count if is_uniform else [self._headers(key) for _ in range(count)]
        await self.send(key, headers, transaction)

    def _headers(self, key: str) -> dict[str, Any]:
        fields = {} if split_key(key)[0] == PLAIN else self._queue_headers()
        if self._plan.has_order and (record_key := self._random.choice(_RECORD_KEYS)):
            fields["record_key"] = record_key
        return fields

    def _queue_headers(self) -> dict[str, Any]:
        random, now_ms = self._random, self._link.wall_ms()
        delay_ms = random.randint(1, random.choice([300, self._plan.longest_delay_ms]))
        due = random.choices(
            [{}, {"delay_ms": delay_ms}, {"deliver_at": now_ms + delay_ms - 100}], [6, 2, 2]
        )[0]
        ttl_ms = random.choice([1, 300, 2_000])
        expiry = random.choices(
            [{}, {"ttl_ms": ttl_ms}, {"expires_at": now_ms + delay_ms + ttl_ms}], [10, 1, 1]
        )[0]
        headers = {
            **due,
            **expiry,
            "priority": random.choice([None, None, None, 0, 7]),
            "tenant": random.choice([None, None, "large", "small"]),
            "route": random.choice(ROUTES),
        }
        return {name: value for name, value in headers.items() if value is not None}

    async def _transact(self) -> None:
        name = f"{self._link.name} {next(self._ids)}"
        for _ in range(self._random.randint(1, 3)):
            await self._send_any(name)
        await self._client.pause(0, 0.3)
        await self.end_transaction(name, commits=self._random.random() < 0.7)

    async def end_transaction(self, name: str, *, commits: bool) -> None:
        commit = self._link.invoke("share-commit", name) if commits else None
        attempt = partial(self._end, committed=commit is not None)
        self._adopt(await persist(self._client, attempt, self._link.now_s() + _PATIENCE_S))
        if commit is not None:
            self._link.complete(commit, "ok", name)

    async def _end(self, *, committed: bool) -> EndTxnResponse:
        name, (producer_id, epoch) = str(self._transactional_id), self._producer
        request = EndTxnRequest(
            transactional_id=name, producer_id=producer_id, producer_epoch=epoch, committed=committed
        )
        response = await self._client.ask(
            await self._client.coordinator(name, TRANSACTION), request, 5, EndTxnResponse
        )
        _require_epoch(response.error_code, response)
        return response

    def _adopt(self, response: InitProducerIdResponse | EndTxnResponse) -> None:
        self._producer, self._sequences = (response.producer_id, response.producer_epoch), {}


def _require_epoch(error_code: int, what: object) -> None:
    if error_code in _FENCED:
        raise EpochLost(E(error_code).name)
    require(error_code, what)


def _record(offset: int, timestamp: int, fields: Mapping[str, Any]) -> Record:
    texts = {name: str(value).encode() for name, value in fields.items()}
    record_key = texts.pop("record_key", None)
    headers = [(_HEADER_OF.get(name, ID_HEADER), text) for name, text in texts.items()]
    return Record(offset, timestamp, record_key, texts["id"], headers)


def id_of(record: Record) -> int | None:
    """Return the id in the value and the header of a record: None if it has neither, and -1 if they differ."""
    header = next((value for name, value in record.headers if name == ID_HEADER), None)
    if record.value is None and header is None:
        return None
    return int(record.value) if record.value == header and record.value and record.value.isdigit() else -1
