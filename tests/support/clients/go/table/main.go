// Prints the offsets of the first COUNT records of partition 0 from offset 500 on: a line each by franz-go, sarama and kafka-go.
// kafka-go then reads on for two seconds, in which it must get nothing more.
//
//	table HOST:PORT TOPIC COUNT
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/IBM/sarama"
	"github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func main() {
	seed, topic, count := os.Args[1], os.Args[2], must(strconv.Atoi(os.Args[3]))
	start := map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(500)}}
	client := must(kgo.NewClient(kgo.SeedBrokers(seed), kgo.ConsumePartitions(start)))
	var offsets []int64
	for len(offsets) < count {
		fetches := client.PollFetches(context.Background())
		for _, record := range must(fetches.Records(), fetches.Err()) {
			offsets = append(offsets, record.Offset)
		}
	}
	fmt.Println(offsets)

	consumer := must(sarama.NewConsumer([]string{seed}, sarama.NewConfig()))
	messages := must(consumer.ConsumePartition(topic, 0, 500)).Messages()
	for offsets = nil; len(offsets) < count; {
		offsets = append(offsets, (<-messages).Offset)
	}
	fmt.Println(offsets)

	config := kafka.ReaderConfig{Brokers: []string{seed}, Topic: topic, MaxWait: 800 * time.Millisecond}
	reader := kafka.NewReader(config)
	must(0, reader.SetOffset(500))
	for offsets = nil; len(offsets) < count; {
		offsets = append(offsets, must(reader.ReadMessage(context.Background())).Offset)
	}
	wait, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if again, err := reader.ReadMessage(wait); err == nil {
		offsets = append(offsets, again.Offset)
	}
	fmt.Println(offsets)
}
