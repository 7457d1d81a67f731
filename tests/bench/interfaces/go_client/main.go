// Writes or reads records through Odradek's gRPC API, or with franz-go through Kafka's protocol.
//
//	go_client grpc|kafka ADDRESS publish TOPIC FILE    each line has a key, a tab and a value
//	go_client grpc|kafka ADDRESS consume TOPIC COUNT   prints the values, as a member of the group TOPIC
package main

import (
	"bufio"
	"bytes"
	"log"
	"os"
	"strconv"
)

type record struct{ key, value []byte }

// client writes without duplicates to all in-sync replicas, and commits what it has read.
type client interface {
	publish(topic string, records []record)
	consume(topic string, count int, handle func(value []byte))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func readRecords(path string) (records []record) {
	for line := range bytes.Lines(must(os.ReadFile(path))) {
		key, value, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte("\t"))
		records = append(records, record{key, value})
	}
	return records
}

func main() {
	if len(os.Args) != 6 {
		log.Fatal("usage: go_client grpc|kafka ADDRESS publish|consume TOPIC FILE|COUNT")
	}
	protocol, address, action, topic, last := os.Args[1], os.Args[2], os.Args[3], os.Args[4], os.Args[5]
	chosen := map[string]client{"grpc": grpcClient{address}, "kafka": kafkaClient{address}}[protocol]
	if action == "publish" {
		chosen.publish(topic, readRecords(last))
		return
	}
	output := bufio.NewWriterSize(os.Stdout, 1<<16)
	chosen.consume(topic, must(strconv.Atoi(last)), func(value []byte) {
		output.Write(value)
		output.WriteByte('\n')
	})
	check(output.Flush())
}
