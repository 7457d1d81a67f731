"""Writes the metrics of SQS and SNS. Their queues have those of `queues`, and their listener those of any other."""

from __future__ import annotations

from collections.abc import Iterator

from odradek.node.api.metrics.host import HostSums
from odradek.node.api.metrics.text import Page
from odradek.node.node import Node


def write_aws(page: Page, node: Node, host: HostSums) -> Iterator[None]:
    requests = page.counter(
        "odradek_aws_requests",
        "Requests of SQS, SNS and STS that this node has answered. The outcome is `ok`, `refused` (HTTP status 4xx)"
        " or `failed` (5xx). A batch is `ok` even if some of its entries fail",
    )
    host.fill(requests, "aws_requests", "service", "action", "outcome")
    polls = page.gauge("odradek_sqs_waiting_polls", "Long polls that wait for a message at this node")
    host.fill(polls, "sqs_polls")
    duplicates = page.counter(
        "odradek_sqs_duplicate_messages",
        "Messages that this node has sent to a queue which dropped them, because it knew their deduplication ids",
    )
    host.fill(duplicates, "sqs_duplicates")
    _write_sns(page, host)
    if node.controller.is_active:  # so that sums are right
        yield from _write_numbers(page, node)


def _write_sns(page: Page, host: HostSums) -> None:
    published = page.counter("odradek_sns_published_messages", "Messages that SNS clients have published")
    host.fill(published, "sns_published")
    copies = page.counter(
        "odradek_sns_copies",
        "What became of a published message for each subscription: `delivered` to its queue, `filtered` out,"
        " `dead_lettered` because the queue could not take it, or `dropped` because no dead-letter queue could either",
    )
    host.fill(copies, "sns_copies", "outcome")


def _write_numbers(page: Page, node: Node) -> Iterator[None]:
    """Write how many there are of each kind. One table has the queues of both SQS and AMQP."""
    image = node.image
    of_sqs = 0
    for queue in image.declared_queues.values():
        of_sqs += queue.sqs is not None
        yield
    for name, what, count in (
        ("amqp_queues", "AMQP queues", len(image.declared_queues) - of_sqs),
        ("sqs_queues", "SQS queues", of_sqs),
        ("sns_topics", "SNS topics", len(image.sns_topics)),
        ("sns_subscriptions", "SNS subscriptions", len(image.sns_subscriptions)),
    ):
        page.gauge(f"odradek_{name}", f"Number of {what} in the cluster").add(count)
