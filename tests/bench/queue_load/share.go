package main

import (
	"context"
	"encoding/binary"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

const (
	partitions = 4
	batchBytes = 16 << 10 // the default of Kafka's Java producer
)

// A shareQueue is a share group of Odradek or Kafka.
type shareQueue struct {
	producer *kgo.Client
	closes   []func()
}

func newClient(options ...kgo.Opt) *kgo.Client {
	if *user != "" {
		options = append(options, kgo.SASL(plain.Auth{User: *user, Pass: *user}.AsMechanism()))
	}
	return must(kgo.NewClient(append(options, kgo.SeedBrokers(*address))...))
}

func openShare() queue {
	producer := newClient(
		kgo.DefaultProduceTopic(*name),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(batchBytes),
		kgo.ProducerLinger(linger()),
		kgo.DisableClientMetrics(),
	)
	return &shareQueue{producer: producer}
}

// A backlog has full batches, whichever broker takes it.
func linger() time.Duration {
	if load == "latency" {
		return 0
	}
	return 100 * time.Millisecond
}

func (q *shareQueue) send(number int, body []byte) {
	record := &kgo.Record{Partition: int32(number % partitions), Value: body}
	if load == "delay" {
		ms := int64(binary.BigEndian.Uint64(body[8:])) / 1e6
		record.Headers = []kgo.RecordHeader{{Key: "odradek.deliver.at", Value: strconv.AppendInt(nil, ms, 10)}}
	}
	q.producer.Produce(context.Background(), record, func(_ *kgo.Record, err error) { check(err) })
}

func (q *shareQueue) flush() { check(q.producer.Flush(context.Background())) }

func (q *shareQueue) join(t *tally) (starts []func()) {
	for range *consumers {
		starts = append(starts, q.newConsumer(t))
	}
	for !q.isSettled() {
		time.Sleep(50 * time.Millisecond)
	}
	return starts
}

func (q *shareQueue) isSettled() bool {
	request := kmsg.NewPtrShareGroupDescribeRequest()
	request.GroupIDs = []string{*name}
	group := must(request.RequestWith(context.Background(), q.producer)).Groups[0]
	for _, member := range group.Members {
		if member.MemberEpoch != group.GroupEpoch || len(member.Assignment.TopicPartitions) == 0 {
			return false
		}
	}
	return len(group.Members) == *consumers
}

// A countingConn notes how many records each request acknowledges, by partition. The client's callback names only
// the partition, and a request may carry the acknowledgements of two polls.
type countingConn struct {
	net.Conn
	unconfirmed *[partitions]chan int
}

func (c countingConn) Write(frame []byte) (int, error) {
	field := func(at int) int16 { return int16(binary.BigEndian.Uint16(frame[at:])) }
	key, version, afterHeader := field(4), field(6), 14+field(12)+1
	note := func(partition int32, count int64) {
		if count > 0 {
			c.unconfirmed[partition] <- int(count)
		}
	}
	switch kmsg.Key(key) {
	case kmsg.ShareFetch:
		request := kmsg.ShareFetchRequest{Version: version}
		check(request.UnsafeReadFrom(frame[afterHeader:]))
		for _, topic := range request.Topics {
			for _, part := range topic.Partitions {
				var count int64
				for _, batch := range part.AcknowledgementBatches {
					count += batch.LastOffset - batch.FirstOffset + 1
				}
				note(part.Partition, count)
			}
		}
	case kmsg.ShareAcknowledge:
		request := kmsg.ShareAcknowledgeRequest{Version: version}
		check(request.UnsafeReadFrom(frame[afterHeader:]))
		for _, topic := range request.Topics {
			for _, part := range topic.Partitions {
				var count int64
				for _, batch := range part.AcknowledgementBatches {
					count += batch.LastOffset - batch.FirstOffset + 1
				}
				note(part.Partition, count)
			}
		}
	}
	return c.Conn.Write(frame)
}

// As in Kafka's Java consumer, each poll is one ShareFetch, which carries the acknowledgements of the poll before.
func (q *shareQueue) newConsumer(t *tally) (start func()) {
	var unconfirmed [partitions]chan int
	for partition := range unconfirmed {
		unconfirmed[partition] = make(chan int, 1000)
	}
	options := []kgo.Opt{
		kgo.Dialer(func(ctx context.Context, network, host string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, host)
			return countingConn{conn, &unconfirmed}, err
		}),
		kgo.ConsumeTopics(*name),
		kgo.ShareGroup(*name),
		kgo.ShareMaxRecords(int32(*poll)),
		kgo.MaxConcurrentFetches(0),
		// Kafka reads this much for each fetch, however few records are wanted.
		kgo.FetchMaxBytes(int32(max(batchBytes, *poll*256))),
		kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.DisableClientMetrics(),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			for _, result := range results {
				check(result.Err)
				t.acknowledged(<-unconfirmed[result.Partition])
			}
		}),
	}
	if *nodes > 1 { // else a fetch that waits at one broker would hold up those to the others
		options = append(options, kgo.MaxConcurrentFetches(*nodes))
	}
	if *poll == 1 {
		options = append(options, kgo.ShareMaxRecordsStrict())
	}
	client := newClient(options...)
	q.closes = append(q.closes, client.Close)
	consume := func() {
		for {
			fetches := client.PollFetches(context.Background())
			if fetches.IsClientClosed() {
				return
			}
			check(fetches.Err())
			now := time.Now()
			fetches.EachRecord(func(record *kgo.Record) { t.delivered(record.Value, now) })
			client.MarkAcks(kgo.AckAccept)
		}
	}
	return func() { go consume() }
}

// The caller asks the broker for the lag.
func (q *shareQueue) close() { each(q.closes) }
