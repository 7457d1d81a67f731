// Works on a queue of numbers until it is killed, and goes on at the next node when one fails.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"odradek.dev/client/examples/go/channels"
	pb "odradek.dev/client/examples/go/odradek/v1"
)

const credit int32 = 100 // how many messages this worker holds at once

// handle does the work. After a failure that may pass, OUTCOME_RELEASE has the message delivered again.
func handle(id int64, value []byte) *pb.Settlement {
	number, err := strconv.ParseUint(string(value), 10, 64)
	if err != nil {
		return &pb.Settlement{Ids: []int64{id}, Outcome: pb.Outcome_OUTCOME_REJECT, Reason: "not a number"}
	}
	fmt.Println(number)
	return &pb.Settlement{Ids: []int64{id}, Outcome: pb.Outcome_OUTCOME_ACCEPT}
}

func work(address, queue string) error {
	connection, err := channels.Open(address)
	if err != nil {
		return err
	}
	defer connection.Close()
	stream, err := pb.NewQueueServiceClient(connection).Receive(context.Background())
	if err != nil {
		return err
	}
	// If a Send fails, Recv says why.
	stream.Send(&pb.ReceiveRequest{Join: &pb.Join{Queue: queue}, Credit: new(credit)})
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, delivery := range response.Deliveries {
			for i, record := range delivery.Records {
				settlement := handle(delivery.FirstId+int64(i), record.Value)
				stream.Send(&pb.ReceiveRequest{Settlements: []*pb.Settlement{settlement}})
			}
		}
	}
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: work ADDRESS[,ADDRESS...] QUEUE")
	}
	addresses := strings.Split(os.Args[1], ",")
	for at := 0; ; at++ {
		switch err := work(addresses[at%len(addresses)], os.Args[2]); status.Code(err) {
		case codes.Unavailable, codes.DeadlineExceeded, codes.Unknown, codes.Canceled:
			log.Print(err)
			time.Sleep(100 * time.Millisecond)
		default:
			log.Fatal(err)
		}
	}
}
