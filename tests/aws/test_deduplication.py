"""The deduplication interval of a FIFO queue follows the broker's clock."""

from contextlib import closing

import pytest
from tests.support.clients.aws import aws_client


@pytest.mark.in_process
def test_an_id_is_free_again_when_the_clock_has_advanced_by_five_minutes(own_broker):
    with closing(aws_client("sqs", own_broker.aws_endpoint_url)) as sqs:
        url = sqs.create_queue(QueueName="q.fifo", Attributes={"FifoQueue": "true"})["QueueUrl"]

        def send():
            fields = {"MessageGroupId": "g", "MessageDeduplicationId": "id"}
            return sqs.send_message(QueueUrl=url, MessageBody="a", **fields)["MessageId"]

        first = send()
        own_broker.advance_clock(100)
        assert send() == first
        own_broker.advance_clock(200)
        second = send()
        assert second != first
        assert send() == second
