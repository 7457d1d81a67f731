"""A boto3 worker for the queue in its first argument. It notes the number of each message that it has handled."""

import itertools
import sys
import threading
import time

from botocore.exceptions import BotoCoreError, ClientError
from tests.promises.under_load.holding import was_held
from tests.support.clients.aws import aws_client
from tests.support.clients.task_workers import note
from tests.support.processes.programs import PATIENCE_S

THREADS = 3
SERVER_ERROR = 500


class Nodes:
    """Sends each request to the next node until one serves it, as a load balancer and the SDK's retries would."""

    def __init__(self, addresses):
        self._turns = itertools.cycle([aws_client("sqs", f"http://{one}") for one in addresses])

    def call(self, action, **arguments):
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                return getattr(next(self._turns), action)(**arguments)
            except (BotoCoreError, ClientError) as error:
                if _is_final(error) or time.monotonic() > deadline:
                    raise
            time.sleep(0.1)


def _is_final(error):
    """Whether the SDK would raise the error without a retry."""
    if not isinstance(error, ClientError):
        return False
    return error.response["ResponseMetadata"]["HTTPStatusCode"] < SERVER_ERROR


def handle(nodes, queue, message):
    receipt = {"QueueUrl": queue, "ReceiptHandle": message["ReceiptHandle"]}
    if was_held():
        try:
            nodes.call("change_message_visibility", **receipt, VisibilityTimeout=0)
        except ClientError as error:
            # A hold may outlast the visibility timeout, and a retry may follow a lost response.
            assert error.response["Error"]["Code"] == "InvalidParameterValue", error
        return
    time.sleep(0.1)
    note(int(message["Body"]))
    nodes.call("delete_message", **receipt)


def work(nodes, queue):
    while True:
        for message in nodes.call("receive_message", QueueUrl=queue, WaitTimeSeconds=5).get("Messages", []):
            handle(nodes, queue, message)


def main(queue, *addresses):
    threads = [
        threading.Thread(target=work, args=(Nodes(addresses), queue), daemon=True) for _ in range(THREADS)
    ]
    for thread in threads:
        thread.start()
    # The test notices a failed thread by the end of the process.
    while all(thread.is_alive() for thread in threads):
        time.sleep(0.2)
    sys.exit(1)


if __name__ == "__main__":
    main(*sys.argv[1:])
