package main

import (
	"context"
	"crypto/rand"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	pb "odradek/go_client/odradek/v1"
)

// recordsAtOnce is the size of a request, and the credit of a stream.
const recordsAtOnce = 1000

// grpcClient makes the calls of the programs in client/examples/go.
type grpcClient struct{ address string }

func (c grpcClient) service() pb.RecordServiceClient {
	plain := grpc.WithTransportCredentials(insecure.NewCredentials())
	return pb.NewRecordServiceClient(must(grpc.NewClient(c.address, plain, grpc.WithNoProxy())))
}

func (c grpcClient) publish(topic string, records []record) {
	service, name, sequence := c.service(), rand.Text(), 0
	for chunk := range slices.Chunk(records, recordsAtOnce) {
		request := &pb.PublishRequest{Topic: topic, ProducerName: name, Sequence: int64(sequence)}
		for _, one := range chunk {
			request.Records = append(request.Records, &pb.Record{Key: one.key, Value: one.value})
		}
		must(service.Publish(context.Background(), request))
		sequence += len(chunk)
	}
}

func (c grpcClient) consume(topic string, count int, handle func([]byte)) {
	stream := must(c.service().Consume(context.Background()))
	subscribe := &pb.ConsumeRequest_Subscribe{Subscribe: &pb.Subscribe{Topics: []string{topic}, GroupId: topic}}
	check(stream.Send(&pb.ConsumeRequest{Action: subscribe, Credit: recordsAtOnce}))
	for count > 0 {
		done, received := &pb.Acknowledge{}, 0
		for _, part := range must(stream.Recv()).GetRecords().GetPartitions() {
			for _, one := range part.Records {
				handle(one.Value)
			}
			last := part.Records[len(part.Records)-1].Offset
			done.Records = append(done.Records, &pb.TopicPartitionOffset{Topic: topic, Partition: part.Partition, Offset: last})
			received += len(part.Records)
		}
		if received > 0 {
			action := &pb.ConsumeRequest_Acknowledge{Acknowledge: done}
			check(stream.Send(&pb.ConsumeRequest{Action: action, Credit: int32(received)}))
			count -= received
		}
	}
	check(stream.CloseSend()) // the node commits, and then ends the stream
	for {
		_, err := stream.Recv()
		if err == io.EOF {
			return
		}
		check(err)
	}
}
