"""The clients of `sqs`, on boto3. `checkers.sqs.messages` describes their history.

A worker has a thread for each route or queue. Each thread changes its node after an error, and often without one, so
receipt handles and repeated sends reach other nodes than the first request did.
"""

from __future__ import annotations

import json
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from concurrent.futures import FIRST_COMPLETED, ThreadPoolExecutor, wait
from functools import partial
from itertools import count
from pathlib import Path
from random import Random
from typing import Any, Final, NamedTuple

from botocore.exceptions import ClientError, HTTPClientError
from botocore.exceptions import ConnectionError as NoConnectionError

from odradek.jepsen.checkers.sqs.messages import (
    DEAD,
    FAN_OUTS,
    JOBS,
    MAX_RECEIVES,
    QUEUES,
    ROUTES,
    Messages,
    is_fifo,
)
from odradek.jepsen.db.odradek import AWS_PORT
from odradek.jepsen.history import Type, Writer, join
from odradek.jepsen.workloads.recorder import Recorder
from odradek.jepsen.workloads.spec import WorkerSpec
from odradek.jepsen.workloads.sqs_nodes import NodeClients, clients_of

_ACCOUNT: Final = "000000000000"
_THROTTLED: Final = ("RequestThrottled", "Throttled", "Throttling")
_TIMEOUT_S: Final = 4.0
_WAIT_S: Final = 1
_AGAIN_S: Final = 0.1
_SHUN_S: Final = 5.0
"""How long a thread avoids a node that has not served it."""
_NODE_CHANGE: Final = 0.3
"""The chance that a request goes to a random node, although the last one has worked."""

_IDS_OF_A_ROUTE: Final = 10**8
_GROUP_SIZE: Final = 20
_DELAYS_S: Final = (0, 0, 0, 2, 6)
_REPEAT: Final = 0.3
"""The chance that a FIFO sender repeats one of its `_RECENT` last messages."""
_RECENT: Final = 40

_HIDE_S: Final = (3, 6, 12)
_EXTENSION_S: Final = 15
_POISON_EVERY: Final = 10
_CHOICES: Final = {"delete": 16, "release": 1, "extend": 1, "keep": 1, "forget": 1}
"""The weights of what a consumer does with the messages of a receive."""


def _arn(service: str, name: str) -> str:
    return f"arn:aws:{service}:us-east-1:{_ACCOUNT}:{name}"


def _url(queue: str) -> str:
    """Return a queue's URL for any node. boto3 sends a request to its own endpoint, whatever host this names."""
    return f"http://127.0.0.1/{_ACCOUNT}/{queue}"


class _Answer(NamedTuple):
    """What a request was told, as the value and `more` of its completion."""

    value: Any
    more: Mapping[str, Any] | None = None


class _Client:
    """Makes the requests of one thread, and records them."""

    def __init__(self, spec: WorkerSpec, number: int, writer: Writer, nodes: list[NodeClients]) -> None:
        self.random = Random(f"{spec.seed}/{spec.incarnation}/{number}")
        self._recorder = Recorder(writer, f"{spec.name}-{number}")
        self._nodes = nodes
        self._node = self.random.choice(nodes)
        self._shunned_until_s = {node.host: 0.0 for node in nodes}

    def call(self, f: str, value: Any, request: Callable[[NodeClients], _Answer], **more: Any) -> Type:
        if self.random.random() < _NODE_CHANGE:
            self._change_node()
        op = self._recorder.invoke(f, value, {"node": self._node.host, **more})
        outcome: Type = "info"
        try:
            answer = request(self._node)
        except ClientError as refusal:
            error = refusal.response["Error"]["Code"]
            if refusal.response["ResponseMetadata"]["HTTPStatusCode"] < 500 and error not in _THROTTLED:
                outcome = "fail"
        except (HTTPClientError, NoConnectionError) as failure:
            error = type(failure).__name__
        else:
            self._recorder.complete(op, "ok", f, answer.value, more=answer.more)
            return "ok"
        self._recorder.complete(op, outcome, f, value, error)
        if outcome == "info":
            self._shunned_until_s[self._node.host] = time.monotonic() + _SHUN_S
            self._change_node()
            time.sleep(_AGAIN_S)
        return outcome

    def _change_node(self) -> None:
        now_s = time.monotonic()
        trusted = [node for node in self._nodes if self._shunned_until_s[node.host] <= now_s]
        self._node = self.random.choice(trusted or self._nodes)


class _Sender:
    """Sends to one queue or topic. Only a FIFO route gets a message again: until it is confirmed, and later too."""

    def __init__(self, client: _Client, route: str, stopping: threading.Event) -> None:
        self._client = client
        self._route = route
        self._stopping = stopping
        self._recent: deque[int] = deque(maxlen=_RECENT)

    def run(self, first_id: int, pause_s: float) -> None:
        random = self._client.random
        for number in count(first_id):
            if self._stopping.wait(pause_s):
                return
            outcome = self._send("sqs-send", number)
            if not is_fifo(self._route):
                continue
            while outcome == "info" and not self._stopping.is_set():
                outcome = self._send("sqs-resend", number)
            self._recent.append(number)
            if random.random() < _REPEAT:
                self._send("sqs-resend", random.choice(self._recent))

    def _send(self, f: str, number: int) -> Type:
        route = self._route
        value = [["send", route, number]]
        fields: dict[str, Any] = {}
        if is_fifo(route):
            fields["MessageGroupId"] = str(number // _GROUP_SIZE)
            fields["MessageDeduplicationId"] = str(number)
        elif route not in FAN_OUTS:
            fields["DelaySeconds"] = self._client.random.choice(_DELAYS_S)

        def request(node: NodeClients) -> _Answer:
            if route in FAN_OUTS:
                node.sns.publish(TopicArn=_arn("sns", route), Message=str(number), **fields)
                return _Answer(value)
            sent = node.sqs.send_message(QueueUrl=_url(route), MessageBody=str(number), **fields)
            return _Answer(value, {"sequence": sent.get("SequenceNumber")})

        delay_s = fields.get("DelaySeconds", 0)
        return self._client.call(f, value, request, delay_s=delay_s, group=fields.get("MessageGroupId"))


class _Received(NamedTuple):
    """A message with its handle. A damaged body is its own id, which nobody has sent."""

    id: int | str
    receive_count: int
    sequence: str | None
    handle: str

    @classmethod
    def of(cls, message: Mapping[str, Any]) -> _Received:
        body = message["Body"]
        attributes = message["Attributes"]
        return cls(
            id=int(body) if body.isdecimal() else body,
            receive_count=int(attributes["ApproximateReceiveCount"]),
            sequence=attributes.get("SequenceNumber"),
            handle=message["ReceiptHandle"],
        )


class _Kept(NamedTuple):
    """Messages that a consumer deletes at a later time of the monotonic clock, by when their leader may be another."""

    until_s: float
    messages: list[_Received]


class _Consumer:
    """Receives from one queue. It releases the poison messages of `JOBS`, which must become dead letters."""

    def __init__(self, client: _Client, queue: str, stopping: threading.Event) -> None:
        self._client = client
        self._queue = queue
        self._stopping = stopping
        self._kept: list[_Kept] = []

    def run(self) -> None:
        random = self._client.random
        while not self._stopping.wait(_AGAIN_S):
            hide_s = random.choice(_HIDE_S)
            if messages := self._receive(random.choice([1, 10, 10]), hide_s):
                self._work_on(messages, hide_s)
            now_s = time.monotonic()
            for kept in [one for one in self._kept if one.until_s <= now_s]:
                self._kept.remove(kept)
                self._finish(kept.messages)

    def drain(self) -> bool:
        """Finish all visible messages. Return whether the queue has answered that it has no more."""
        while messages := self._receive(10, max(_HIDE_S)):
            self._finish(messages)
        return messages is not None

    def _work_on(self, messages: list[_Received], hide_s: int) -> None:
        random = self._client.random
        (choice,) = random.choices(list(_CHOICES), list(_CHOICES.values()))
        match choice:
            case "delete":
                self._finish(messages)
            case "release":
                self._settle(random.choice(messages), hide_s=random.choice([0, 1]))
            case "extend":
                self._settle(random.choice(messages), hide_s=_EXTENSION_S)
            case "keep":
                self._kept.append(_Kept(time.monotonic() + random.uniform(0, hide_s + 1), messages))

    def _finish(self, messages: list[_Received]) -> None:
        for message in messages:
            is_poison = self._queue == JOBS and isinstance(message.id, int) and not message.id % _POISON_EVERY
            is_settled = self._settle(message, hide_s=0 if is_poison else None)
            if not is_settled and is_fifo(self._queue):
                return  # the other handles have expired too, and trying each would look like a stuck queue

    def _receive(self, most: int, hide_s: int) -> list[_Received] | None:
        """Return None after an error."""
        messages: list[_Received] = []

        def request(node: NodeClients) -> _Answer:
            answer = node.sqs.receive_message(
                QueueUrl=_url(self._queue),
                MaxNumberOfMessages=most,
                VisibilityTimeout=hide_s,
                WaitTimeSeconds=_WAIT_S,
                AttributeNames=["All"],
            )
            messages.extend(map(_Received.of, answer.get("Messages", ())))
            return _Answer([{"id": m.id, "count": m.receive_count, "sequence": m.sequence} for m in messages])

        outcome = self._client.call("sqs-receive", {"queue": self._queue, "hide_s": hide_s}, request)
        return messages if outcome == "ok" else None

    def _settle(self, message: _Received, hide_s: int | None) -> bool:
        """Delete a message or change its visibility, at one node after another until one answers.

        Returns whether that succeeded."""
        value = {"queue": self._queue, "id": message.id, "count": message.receive_count}
        fields = {"QueueUrl": _url(self._queue), "ReceiptHandle": message.handle}
        f = "sqs-delete"
        if hide_s is not None:
            f = "sqs-hide"
            value["hide_s"] = hide_s

        def request(node: NodeClients) -> _Answer:
            if hide_s is None:
                node.sqs.delete_message(**fields)
            else:
                node.sqs.change_message_visibility(VisibilityTimeout=hide_s, **fields)
            return _Answer(value)

        outcome = self._client.call(f, value, request)
        while outcome == "info" and not self._stopping.is_set():
            outcome = self._client.call(f, value, request)
        return outcome == "ok"


def _create(node: NodeClients) -> None:
    redrive = {"deadLetterTargetArn": _arn("sqs", DEAD), "maxReceiveCount": MAX_RECEIVES}
    for queue in QUEUES:
        attributes = {"FifoQueue": "true"} if is_fifo(queue) else {}
        if queue == JOBS:
            attributes["RedrivePolicy"] = json.dumps(redrive)
        node.sqs.create_queue(QueueName=queue, Attributes=attributes)
    for topic, queues in FAN_OUTS.items():
        node.sns.create_topic(Name=topic, Attributes={"FifoTopic": "true"} if is_fifo(topic) else {})
        for queue in queues:
            node.sns.subscribe(
                TopicArn=_arn("sns", topic),
                Protocol="sqs",
                Endpoint=_arn("sqs", queue),
                Attributes={"RawMessageDelivery": "true"},
            )


def _drain(spec: WorkerSpec, writer: Writer, consumers: list[_Consumer], stopping: threading.Event) -> int:
    """Consume until the history lacks no message or the time is over. Return 1 if a queue does not answer by then."""
    deadline = time.monotonic() + spec.options["limit_s"]
    folder = Path(spec.history).parent
    with ThreadPoolExecutor(len(consumers)) as threads:
        while not stopping.is_set():
            are_empty = list(threads.map(_Consumer.drain, consumers))
            is_late = time.monotonic() > deadline
            unfinished = Messages(join(folder.glob("*sqs-*.jsonl"))).unfinished()
            if all(are_empty) and (is_late or not any(unfinished)):
                Recorder(writer, spec.name).remark("sqs-drained", None)
                return 0
            if is_late:
                break
    return 1


def run(spec: WorkerSpec, writer: Writer, stopping: threading.Event) -> int:
    """Run the role. Options: "port", and "limit_s" for the set-up and the final drain."""
    hosts = spec.hosts
    port = spec.options.get("port", AWS_PORT)
    if spec.role == "sqs-setup":
        (node,) = clients_of(hosts[:1], port, spec.options["limit_s"])
        _create(node)
        return 0
    nodes = clients_of(hosts, port, _TIMEOUT_S)
    clients = (_Client(spec, number, writer, nodes) for number in count())
    if spec.role == "sqs-send":
        senders = [_Sender(next(clients), route, stopping) for route in ROUTES]
        first_ids = count(spec.first_value, _IDS_OF_A_ROUTE)
        _run_all([partial(one.run, next(first_ids), len(ROUTES) / spec.rate) for one in senders], stopping)
        return 0
    consumers = [_Consumer(next(clients), queue, stopping) for queue in QUEUES]
    if spec.role == "sqs-final":
        return _drain(spec, writer, consumers, stopping)
    _run_all([consumer.run for consumer in consumers], stopping)
    return 0


def _run_all(works: list[Callable[[], None]], stopping: threading.Event) -> None:
    """Run each in a thread. The first that ends stops the others, and an exception fails the worker."""
    with ThreadPoolExecutor(len(works)) as threads:
        futures = [threads.submit(work) for work in works]
        wait(futures, return_when=FIRST_COMPLETED)
        stopping.set()
    for future in futures:
        future.result()
