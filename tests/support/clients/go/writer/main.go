// A franz-go producer with the default settings sends a record every 5 ms to a topic of one partition, until it is killed.
// For each acknowledgement it prints when the record was sent and when it was acknowledged, in microseconds since 1970.
//
//	writer HOST:PORT,... TOPIC
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(os.Args[1], ",")...))
	if err != nil {
		panic(err)
	}
	for range time.Tick(5 * time.Millisecond) {
		sent := time.Now()
		record := &kgo.Record{Topic: os.Args[2], Value: make([]byte, 100)}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if err == nil {
				fmt.Println(sent.UnixMicro(), time.Now().UnixMicro())
			}
		})
	}
}
