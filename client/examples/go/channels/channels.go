// Package channels opens the channels of all three programs.
package channels

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
)

// silence is how long a node's machine may fail to answer.
const silence = 3 * time.Second

// gRPC pings at most every 10 s, so TCP's own keepalive notices a machine that has vanished.
var dialer = net.Dialer{
	Timeout:         silence,
	KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 2},
}

// Open returns a channel to one node. The connection is made when it is used.
func Open(address string) (*grpc.ClientConn, error) {
	return grpc.NewClient(address,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(),              // HTTPS_PROXY is meant for the web
		grpc.WithDisableServiceConfig(), // do not wait for a DNS lookup of TXT records
		grpc.WithContextDialer(dial),
		// Pings notice a frozen process. On Linux, Timeout also limits how long a request may stay unacknowledged.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: silence}))
}

func dial(ctx context.Context, address string) (net.Conn, error) {
	return dialer.DialContext(ctx, "tcp", address)
}
