package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A plainLog is a topic with a producer and a consumer that have franz-go's defaults. Nothing is acknowledged.
type plainLog struct{ producer *kgo.Client }

func openLog() queue {
	if *noLinger {
		return plainLog{newClient(kgo.ProducerLinger(0))}
	}
	return plainLog{newClient()}
}

func (q plainLog) send(_ int, body []byte) {
	record := &kgo.Record{Topic: *name, Key: body[:8], Value: body}
	q.producer.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
}

func (q plainLog) flush() { check(q.producer.Flush(context.Background())) }

func (q plainLog) join(t *tally) []func() {
	consumer := newClient(kgo.ConsumeTopics(*name))
	go func() {
		for {
			fetches := consumer.PollFetches(context.Background())
			check(fetches.Err())
			fetches.EachRecord(func(record *kgo.Record) {
				t.delivered(record.Value, time.Now())
				t.acknowledged(1)
			})
		}
	}()
	return nil
}

func (q plainLog) close() {}
