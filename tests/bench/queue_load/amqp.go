package main

import (
	"log"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

// An amqpQueue is a durable queue of RabbitMQ, or what Odradek makes of the same declaration.
type amqpQueue struct {
	control    *amqp.Channel
	publishers []amqpPublisher
	closes     []func()
}

type amqpPublisher struct {
	channel     *amqp.Channel
	unconfirmed chan struct{}
}

func newChannel() *amqp.Channel {
	return must(must(amqp.Dial("amqp://" + *address)).Channel())
}

func openAmqp() queue {
	q := &amqpQueue{control: newChannel()}
	must(q.control.QueueDeclare(*name, true, false, false, false, amqp.Table{"x-queue-type": *queueType}))
	for range *publishers {
		q.publishers = append(q.publishers, newPublisher())
	}
	return q
}

func newPublisher() amqpPublisher {
	p := amqpPublisher{newChannel(), make(chan struct{}, *window)}
	check(p.channel.Confirm(false))
	confirmations := p.channel.NotifyPublish(make(chan amqp.Confirmation, *window))
	go func() {
		for confirmation := range confirmations {
			if !confirmation.Ack {
				log.Fatalf("message %d was refused", confirmation.DeliveryTag-1)
			}
			<-p.unconfirmed
		}
	}()
	return p
}

func (q *amqpQueue) send(number int, body []byte) {
	p := q.publishers[number%*publishers]
	p.unconfirmed <- struct{}{}
	check(p.channel.Publish("", *name, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body}))
}

func (q *amqpQueue) flush() {
	for _, p := range q.publishers {
		for len(p.unconfirmed) > 0 {
			time.Sleep(time.Millisecond)
		}
	}
}

// The protocol has no reply to an acknowledgement, so it counts when it is sent.
func (q *amqpQueue) join(t *tally) (starts []func()) {
	for range *consumers {
		channel := newChannel()
		check(channel.Qos(*poll, 0, false))
		q.closes = append(q.closes, func() { check(channel.Close()) })
		acknowledge := inGroups(func(uint64) {}, func(last uint64, count int) {
			check(channel.Ack(last, count > 1))
			t.acknowledged(count)
		})
		starts = append(starts, func() {
			deliveries := must(channel.Consume(*name, "", false, false, false, false, nil))
			go func() {
				for delivery := range deliveries {
					t.delivered(delivery.Body, time.Now())
					acknowledge(delivery.DeliveryTag)
				}
			}()
		})
	}
	return starts
}

func (q *amqpQueue) close() {
	// A closed channel returns what it has not acknowledged. Acknowledgements still on their way get a moment.
	time.Sleep(200 * time.Millisecond)
	each(q.closes)
	for must(q.control.QueueDeclarePassive(*name, true, false, false, false, nil)).Consumers > 0 {
		time.Sleep(10 * time.Millisecond)
	}
	expected := 0
	if load == "publish" {
		expected = *messages
	}
	if left := must(q.control.QueueDelete(*name, false, false, false)); left != expected {
		log.Fatalf("the queue has %d messages, not %d", left, expected)
	}
}
