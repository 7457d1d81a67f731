"""Calls through `amq.rabbitmq.reply-to` with pika and kombu."""

import kombu
import pika

REPLY_TO = "amq.rabbitmq.reply-to"
LARGE = bytes(range(256)) * 2000


def test_kombu_gets_a_reply_of_many_frames_from_pika(amqp_url):
    with (
        pika.BlockingConnection(pika.URLParameters(amqp_url)) as server,
        kombu.Connection(amqp_url) as client,
    ):
        serving = server.channel()
        serving.confirm_delivery()
        serving.queue_declare("requests", durable=True)
        replies = []
        channel = client.channel()
        with kombu.Consumer(channel, [kombu.Queue(REPLY_TO)], on_message=replies.append, no_ack=True):
            kombu.Producer(channel).publish(b"call", routing_key="requests", reply_to=REPLY_TO)
            _, request, _ = next(serving.consume("requests", auto_ack=True, inactivity_timeout=20))
            answer = pika.BasicProperties(correlation_id="7", headers={"status": 200})
            serving.basic_publish("", request.reply_to, LARGE, answer, mandatory=True)
            client.drain_events(timeout=20)
        (reply,) = replies
        assert (reply.body, reply.properties["correlation_id"], reply.headers) == (
            LARGE,
            "7",
            {"status": 200},
        )
