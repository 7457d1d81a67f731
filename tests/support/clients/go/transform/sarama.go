package main

import (
	"bytes"
	"errors"
	"log"
	"os"

	"github.com/IBM/sarama"
)

type saramaLoop struct {
	job
	producer sarama.SyncProducer
	group    sarama.ConsumerGroup
	claims   chan claim
	claim    *claim
	last     *sarama.ConsumerMessage
}

// The partition during one session of the group. Closing `release` ends the session.
type claim struct {
	session  sarama.ConsumerGroupSession
	messages <-chan *sarama.ConsumerMessage
	release  chan struct{}
}

func (l *saramaLoop) init() (err error) {
	sarama.Logger = log.New(os.Stderr, "", log.Lmicroseconds)
	config := sarama.NewConfig()
	config.Version = sarama.MaxVersion
	config.Net.MaxOpenRequests = 1
	config.Producer.Idempotent = true
	config.Producer.RequiredAcks = sarama.WaitForAll
	config.Producer.Return.Successes = true
	config.Producer.Partitioner = sarama.NewRoundRobinPartitioner
	config.Producer.Transaction.ID = l.name
	config.Consumer.IsolationLevel = sarama.ReadCommitted
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	config.Consumer.Offsets.AutoCommit.Enable = false
	config.Consumer.Group.Session.Timeout = sessionTimeout
	config.Consumer.Group.Heartbeat.Interval = heartbeat
	if l.group, err = sarama.NewConsumerGroup(l.brokers, l.name, config); err == nil {
		l.producer, err = sarama.NewSyncProducer(l.brokers, config)
	}
	return err
}

func (l *saramaLoop) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (l *saramaLoop) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (l *saramaLoop) ConsumeClaim(session sarama.ConsumerGroupSession, given sarama.ConsumerGroupClaim) error {
	release := make(chan struct{})
	l.claims <- claim{session, given.Messages(), release}
	<-release
	return nil
}

func (l *saramaLoop) consume() {
	for {
		if err := l.group.Consume(forever, []string{l.input}, l); err != nil {
			log.Fatal(err)
		}
	}
}

func (l *saramaLoop) open() error {
	if l.claims == nil {
		l.claims = make(chan claim)
		go l.consume()
	}
	if l.claim == nil {
		l.claim = new(<-l.claims)
	}
	results := make([]*sarama.ProducerMessage, batch)
	for index := range results {
		if l.last = <-l.claim.messages; l.last == nil {
			return errors.New("the partition was taken away")
		}
		results[index] = &sarama.ProducerMessage{Topic: l.output, Value: sarama.ByteEncoder(bytes.ToUpper(l.last.Value))}
	}
	if err := l.producer.BeginTxn(); err != nil {
		return err
	}
	return l.producer.SendMessages(results)
}

func (l *saramaLoop) commit() error {
	member := sarama.NewConsumerGroupMetadataFromSession(l.claim.session, l.name, nil)
	if err := l.producer.AddMessageToTxnWithGroupMetadata(l.last, member, nil); err != nil {
		return err
	}
	return l.producer.CommitTxn()
}

// The next session begins at the committed offsets.
func (l *saramaLoop) abort() error {
	defer close(l.claim.release)
	l.claim = nil
	return l.producer.AbortTxn()
}
