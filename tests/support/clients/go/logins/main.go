// Logs in with franz-go, writes a record, and reads it when the first session has expired. Prints the record.
//
//	logins '{"servers": ..., "mechanism": ..., ...}'    see Login in test_cluster_logins.py
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

type login struct {
	Servers, Topic, Mechanism, User, Password, Authority, Identity string
	Token                                                          bool
	Pause                                                          float64
}

func must[T any](value T, err error) T {
	if err != nil {
		fmt.Println("FAILED", err)
		os.Exit(1)
	}
	return value
}

func main() {
	var given login
	must(0, json.Unmarshal([]byte(os.Args[1]), &given))
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(given.Authority)))
	options := []kgo.Opt{kgo.SeedBrokers(given.Servers), kgo.DialTLSConfig(config), kgo.AllowAutoTopicCreation()}
	credential := scram.Auth{User: given.User, Pass: given.Password, IsToken: given.Token}
	switch given.Mechanism {
	case "PLAIN":
		options = append(options, kgo.SASL(plain.Auth{User: given.User, Pass: given.Password}.AsMechanism()))
	case "SCRAM-SHA-256":
		options = append(options, kgo.SASL(credential.AsSha256Mechanism()))
	case "SCRAM-SHA-512":
		options = append(options, kgo.SASL(credential.AsSha512Mechanism()))
	case "OAUTHBEARER":
		options = append(options, kgo.SASL(oauth.Auth{Token: given.Password}.AsMechanism()))
	default:
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(given.Identity, given.Identity))}
	}
	client := must(kgo.NewClient(options...))
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 90*time.Second)
	defer cancel()
	must(client.ProduceSync(ctx, &kgo.Record{Topic: given.Topic, Value: []byte("hello")}).First())
	time.Sleep(time.Duration(given.Pause * float64(time.Second)))
	client.AddConsumeTopics(given.Topic)
	fetches := client.PollRecords(ctx, 1)
	fmt.Println(string(must(fetches.Records(), fetches.Err())[0].Value))
}
