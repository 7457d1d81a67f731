package main

import (
	"bytes"
	"context"
	"errors"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
)

var forever = context.Background()

type franzLoop struct {
	job
	options []kgo.Opt
	session *kgo.GroupTransactSession
}

func (l *franzLoop) init() (err error) {
	l.session, err = kgo.NewGroupTransactSession(append(l.options,
		kgo.SeedBrokers(l.brokers...),
		kgo.TransactionalID(l.name),
		kgo.ConsumerGroup(l.name),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(heartbeat),
		kgo.SessionTimeout(sessionTimeout),
		kgo.HeartbeatInterval(heartbeat),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()),
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, nil)),
	)...)
	if err == nil {
		_, _, err = l.session.Client().ProducerID(forever)
	}
	return err
}

func (l *franzLoop) open() error {
	l.session.Client().AddConsumeTopics(l.input)
	var results []*kgo.Record
	for len(results) < batch {
		fetches := l.session.PollRecords(forever, batch-len(results))
		if err := fetches.Err(); err != nil {
			return err
		}
		for _, record := range fetches.Records() {
			results = append(results, &kgo.Record{Topic: l.output, Value: bytes.ToUpper(record.Value)})
		}
	}
	if err := l.session.Begin(); err != nil {
		return err
	}
	return l.session.ProduceSync(forever, results...).FirstErr()
}

func (l *franzLoop) commit() error {
	committed, err := l.session.End(forever, kgo.TryCommit)
	if err == nil && !committed {
		return errors.New("aborted instead")
	}
	return err
}

func (l *franzLoop) abort() error {
	_, err := l.session.End(forever, kgo.TryAbort)
	return err
}
