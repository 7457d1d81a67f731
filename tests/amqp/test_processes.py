"""A program with several connections to one `odradek start --processes 4`, each of which ends at another process."""

import itertools
import socket
from contextlib import ExitStack, closing, suppress

import pika
import pytest
from botocore.exceptions import ClientError
from pika.exceptions import AMQPError, ChannelClosedByBroker
from tests.support.clients.amqp_wire import Refused, connect
from tests.support.clients.aws import ACCOUNT, REGION, aws_client
from tests.support.processes.hosts import HostBroker
from tests.support.waiting import wait_until

from odradek.client.descriptions import Acl
from odradek.node.security.authorization.access import STANDARD_AUTHORIZER

pytestmark = pytest.mark.ci

PROCESSES = 4
REPLY_TO = "amq.rabbitmq.reply-to"
SETTINGS = {"authorizer.class.name": STANDARD_AUTHORIZER, "allow.everyone.if.no.acl.found": "true"}
_names = (f"q{number}" for number in itertools.count())


@pytest.fixture(scope="module")
def broker():
    with HostBroker(settings=SETTINGS, grpc=True, processes=PROCESSES) as started:
        yield started


@pytest.fixture
def new_channel(broker):
    """Opens a connection, which the next process gets."""
    connections = []

    def opened():
        connections.append(pika.BlockingConnection(pika.URLParameters(broker.amqp_url)))
        return connections[-1].channel()

    yield opened
    for connection in connections:
        with suppress(AMQPError):
            connection.close()


@pytest.fixture
def channels(new_channel):
    return [new_channel() for _ in range(PROCESSES)]


@pytest.fixture
def name():
    return next(_names)


def neighbours(clients):
    """Each client with the next one."""
    return zip(clients, [*clients[1:], clients[0]], strict=True)


def consume(channel, queue, **options):
    """Start a consumer, and return the list that gets the properties and the body of its messages."""
    messages = []
    channel.basic_consume(queue, lambda *delivery: messages.append(delivery[2:]), **options)
    return messages


def await_messages(channels, condition):
    def has_come():
        for channel in channels:
            channel.connection.process_data_events(0.005)
        return condition()

    wait_until(has_come, 30, "the messages")


def test_a_reply_goes_directly_from_each_process_to_another(channels, name):
    channels[0].queue_declare(name)
    node_ids = set()
    for client, server in neighbours(channels):
        replies = consume(client, REPLY_TO, auto_ack=True)
        client.basic_publish("", name, b"call", pika.BasicProperties(reply_to=REPLY_TO))
        _, request, _ = server.basic_get(name, auto_ack=True)
        server.queue_declare(request.reply_to, passive=True)
        server.basic_publish("", request.reply_to, b"answer")
        await_messages([client], lambda replies=replies: bool(replies))
        assert [body for _, body in replies] == [b"answer"]
        node_ids.add(request.reply_to.split(".")[3])
    assert len(node_ids) == PROCESSES


def test_bindings_and_messages_count_at_once_on_the_next_connection(channels, name):
    for owner, other in neighbours(channels):
        owner.queue_declare(name)
        owner.queue_bind(name, "amq.direct", name)
        for _ in range(3):
            other.basic_publish("amq.direct", name, b"routed")
        assert owner.queue_declare(name, passive=True).method.message_count == 3
        other.basic_publish("amq.direct", name, b"routed")
        assert owner.queue_purge(name).method.message_count == 4
        owner.queue_unbind(name, "amq.direct", name)
        other.basic_publish("amq.direct", name, b"not routed")
        other.basic_publish("", name, b"direct")
        method, _, body = owner.basic_get(name)
        assert (body, method.message_count) == (b"direct", 0)
        owner.basic_nack(method.delivery_tag)
        assert other.basic_get(name, auto_ack=True)[2] == b"direct"
        assert owner.queue_delete(name).method.message_count == 0


def test_an_exclusive_queue_is_locked_at_all_processes_and_free_when_its_client_connects_again(broker, name):
    host, port = broker.amqp_url.removeprefix("amqp://").split(":")
    with connect(host, int(port)) as owner:
        owner.call(1, "Queue.Declare", queue=name, exclusive=True)
        for _ in range(PROCESSES):
            with connect(host, int(port)) as other, pytest.raises(Refused, match="RESOURCE_LOCKED"):
                other.call(1, "Basic.Consume", queue=name)
        owner.socket.shutdown(socket.SHUT_RDWR)
    for _ in range(PROCESSES):
        with connect(host, int(port)) as again:
            assert again.call(1, "Queue.Declare", queue=name, exclusive=True)["message_count"] == 0
            again.publish(1, "", name, b"goes with the queue")
            again.socket.shutdown(socket.SHUT_RDWR)


def test_an_exclusive_consumer_keeps_out_those_of_other_processes(channels, name):
    owner, *others = channels
    owner.queue_declare(name)
    consume(owner, name, exclusive=True)
    for other in others:
        assert other.queue_declare(name, passive=True).method.consumer_count == 1
        with pytest.raises(ChannelClosedByBroker, match="in exclusive use"):
            consume(other, name)


def test_a_consumer_that_is_started_again_and_again_counts_at_all_processes_until_its_cancel(channels, name):
    channels[0].queue_declare(name)
    for brief, other in itertools.pairwise([*channels, channels[0]]):
        for _ in range(3):
            tag = brief.basic_consume(name, print)
            assert other.queue_declare(name, passive=True).method.consumer_count == 1
            brief.basic_cancel(tag)
        assert other.queue_declare(name, passive=True).method.consumer_count == 0
        brief.basic_cancel(brief.basic_consume(name, print))
        other.basic_cancel(other.basic_consume(name, print, exclusive=True))


def test_single_active_consumers_take_over_in_their_order_and_keep_that_of_the_messages(channels, name):
    channels[0].queue_declare(name, durable=True, arguments={"x-single-active-consumer": True})
    inboxes = [consume(channel, name) for channel in channels]
    bodies = [b"%d" % number for number in range(20)]
    for body in bodies:
        channels[-1].basic_publish("", name, body)
    for position, inbox in enumerate(inboxes):
        await_messages(channels[position:], lambda inbox=inbox: len(inbox) == len(bodies))
        assert [body for _, body in inbox] == bodies
        assert not any(inboxes[position + 1 :])
        channels[position].connection.close()


def test_workers_at_all_processes_share_a_queue(channels, name):
    channels[0].queue_declare(name)
    for channel in channels:
        channel.basic_qos(prefetch_count=5)
    inboxes = [consume(channel, name) for channel in channels]
    for _ in range(5 * PROCESSES + 3):
        channels[0].basic_publish("", name, b"task")
    await_messages(channels, lambda: all(len(inbox) == 5 for inbox in inboxes))
    assert channels[1].queue_declare(name, passive=True).method.message_count == 3


def test_an_acl_holds_at_all_processes_when_it_is_answered(broker, new_channel, name):
    channels = [new_channel() for _ in range(PROCESSES)]
    channels[0].queue_declare(name)
    denial = Acl("User:*", "all", "topic", f"amqp.{name}", deny=True)
    with broker.admin() as admin:
        for channel in channels:
            admin.create_acls([denial])
            with pytest.raises(ChannelClosedByBroker, match="ACCESS_REFUSED"):
                channel.queue_purge(name)
            admin.delete_acls([denial])


@pytest.fixture
def aws_clients(broker):
    """Returns a client of a service for each process."""
    with ExitStack() as stack:

        def connected(service, first_call):
            clients = []
            for _ in range(PROCESSES):
                client = aws_client(service, broker.aws_endpoint_url, reconnects=False)
                clients.append(stack.enter_context(closing(client)))
                getattr(client, first_call)()
            return clients

        yield connected


def test_a_queue_of_sqs_is_the_same_at_all_processes(aws_clients, name):
    name += ".fifo"
    for one, other in neighbours(aws_clients("sqs", "list_queues")):
        url = one.create_queue(QueueName=name, Attributes={"FifoQueue": "true"})["QueueUrl"]
        assert other.list_queues(QueueNamePrefix=name)["QueueUrls"] == [url]
        one.set_queue_attributes(QueueUrl=url, Attributes={"ContentBasedDeduplication": "true"})
        sent = [each.send_message(QueueUrl=url, MessageBody="a", MessageGroupId="g") for each in (other, one)]
        assert sent[0]["MessageId"] == sent[1]["MessageId"]
        received = [each.receive_message(QueueUrl=url, ReceiveRequestAttemptId="1") for each in (one, other)]
        assert received[0]["Messages"] == received[1]["Messages"]
        other.delete_message(QueueUrl=url, ReceiptHandle=received[0]["Messages"][0]["ReceiptHandle"])
        counts = one.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
        assert counts["ApproximateNumberOfMessages"] == counts["ApproximateNumberOfMessagesNotVisible"] == "0"
        one.delete_queue(QueueUrl=url)
        with pytest.raises(ClientError, match="NonExistentQueue"):
            other.get_queue_url(QueueName=name)


def test_a_subscription_of_sns_holds_at_once_and_no_two_processes_share_a_sequence_number(aws_clients, name):
    sqs = aws_clients("sqs", "list_queues")[0]
    clients = aws_clients("sns", "list_topics")
    url = sqs.create_queue(QueueName=name)["QueueUrl"]
    attributes = {"FifoTopic": "true", "ContentBasedDeduplication": "true"}
    topic = clients[0].create_topic(Name=f"{name}.fifo", Attributes=attributes)["TopicArn"]
    subscription = {"Protocol": "sqs", "Endpoint": f"arn:aws:sqs:{REGION}:{ACCOUNT}:{name}"}
    subscription["Attributes"] = {"RawMessageDelivery": "true"}
    numbers = []
    for round_number, (one, other) in enumerate(neighbours(clients)):
        arn = one.subscribe(TopicArn=topic, **subscription)["SubscriptionArn"]
        published = other.publish(TopicArn=topic, Message=f"in {round_number}", MessageGroupId="g")
        numbers.append(int(published["SequenceNumber"]))
        one.unsubscribe(SubscriptionArn=arn)
        other.publish(TopicArn=topic, Message=f"out {round_number}", MessageGroupId="g")
    messages = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10)["Messages"]
    assert [one["Body"] for one in messages] == [f"in {number}" for number in range(PROCESSES)]
    assert len({number % PROCESSES for number in numbers}) == PROCESSES
