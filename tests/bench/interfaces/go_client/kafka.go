package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
)

// kafkaClient is franz-go with its defaults, but without compression, which the gRPC client lacks too.
type kafkaClient struct{ address string }

func (c kafkaClient) publish(topic string, records []record) {
	client := must(kgo.NewClient(kgo.SeedBrokers(c.address), kgo.ProducerBatchCompression(kgo.NoCompression())))
	defer client.Close()
	for _, one := range records {
		record := &kgo.Record{Topic: topic, Key: one.key, Value: one.value}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
	}
	check(client.Flush(context.Background()))
}

func (c kafkaClient) consume(topic string, count int, handle func([]byte)) {
	client := must(kgo.NewClient(kgo.SeedBrokers(c.address), kgo.ConsumeTopics(topic), kgo.ConsumerGroup(topic)))
	defer client.Close()
	for count > 0 {
		fetches := client.PollFetches(context.Background())
		check(fetches.Err())
		fetches.EachRecord(func(one *kgo.Record) { handle(one.Value) })
		count -= fetches.NumRecords()
	}
	check(client.CommitUncommittedOffsets(context.Background()))
}
