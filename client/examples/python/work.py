"""Works on a queue of numbers until it is killed, and goes on at the next node when one fails."""

import itertools
import queue
import sys
import time

import grpc

from odradek.v1.queue_service_pb2 import OUTCOME_ACCEPT, OUTCOME_REJECT, Join, ReceiveRequest, Settlement
from odradek.v1.queue_service_pb2_grpc import QueueServiceStub

CREDIT = 100  # how many messages this worker holds at once
OPTIONS = [
    ("grpc.enable_http_proxy", 0),  # https_proxy is meant for the web
    ("grpc.keepalive_time_ms", 1_000),  # ping a node that has been silent for a second
    ("grpc.keepalive_timeout_ms", 6_000),  # the wait for its answer: a node may pause for five seconds
    ("grpc.http2.ping_timeout_ms", 6_000),  # the same, for gRPC's older transport
    ("grpc.http2.max_pings_without_data", 0),  # by default gRPC stops after two pings
]
TRY_AGAIN = ("UNAVAILABLE", "DEADLINE_EXCEEDED", "UNKNOWN", "CANCELLED")


def handle(message_id: int, value: bytes) -> Settlement:
    """Do the work. After a failure that may pass, OUTCOME_RELEASE has the message delivered again."""
    if not value.isdigit():
        return Settlement(ids=[message_id], outcome=OUTCOME_REJECT, reason="not a number")
    print(int(value), flush=True)
    return Settlement(ids=[message_id], outcome=OUTCOME_ACCEPT)


def work(address: str, name: str) -> None:
    requests: queue.SimpleQueue[ReceiveRequest | None] = queue.SimpleQueue()
    requests.put(ReceiveRequest(join=Join(queue=name), credit=CREDIT))
    try:
        with grpc.insecure_channel(address, OPTIONS) as channel:
            for response in QueueServiceStub(channel).Receive(iter(requests.get, None)):
                for delivery in response.deliveries:
                    for message_id, record in enumerate(delivery.records, delivery.first_id):
                        requests.put(ReceiveRequest(settlements=[handle(message_id, record.value)]))
    finally:
        requests.put(None)  # ends the thread that reads the requests


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit("usage: work.py ADDRESS[,ADDRESS...] QUEUE")
    for address in itertools.cycle(sys.argv[1].split(",")):
        try:
            work(address, sys.argv[2])
        except grpc.RpcError as error:
            if error.code().name not in TRY_AGAIN:
                raise
            print(f"{address}: {error.details()}", file=sys.stderr, flush=True)
        time.sleep(0.1)
