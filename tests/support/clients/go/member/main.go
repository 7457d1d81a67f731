// A member of a consumer group (KIP-848) with franz-go. It prints what Member.java prints, and leaves likewise.
//
//	member BROKERS USER PASSWORD GROUP PATTERN
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

func printing(event string) func(context.Context, *kgo.Client, map[string][]int32) {
	return func(_ context.Context, _ *kgo.Client, topics map[string][]int32) {
		line := "> " + event
		for topic, partitions := range topics {
			for _, partition := range partitions {
				line += fmt.Sprintf(" %s-%d", topic, partition)
			}
		}
		fmt.Println(line)
	}
}

func main() {
	client, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Args[1], ",")...),
		kgo.SASL(plain.Auth{User: os.Args[2], Pass: os.Args[3]}.AsMechanism()),
		kgo.ConsumerGroup(os.Args[4]),
		kgo.ServerSideBalancer(),
		kgo.ConsumeTopics(os.Args[5]),
		kgo.ConsumeRegex(),
		kgo.DisableAutoCommit(),
		kgo.BlockRebalanceOnPoll(),
		kgo.OnPartitionsAssigned(printing("assigned")),
		kgo.OnPartitionsRevoked(printing("revoked")),
		kgo.OnPartitionsLost(printing("lost")),
		kgo.FetchMaxWait(100*time.Millisecond),
		kgo.MetadataMinAge(100*time.Millisecond),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)),
	)
	if err != nil {
		panic(err)
	}
	running, stop := context.WithCancel(context.Background())
	go func() {
		bufio.NewScanner(os.Stdin).Scan()
		stop()
	}()
	for running.Err() == nil {
		client.PollFetches(running).EachRecord(func(record *kgo.Record) {
			fmt.Println("> read", string(record.Value))
		})
		if err := client.CommitUncommittedOffsets(context.Background()); err != nil {
			fmt.Println("> error", err)
		}
		client.AllowRebalance()
	}
	client.Close()
	fmt.Println("> closed")
}
