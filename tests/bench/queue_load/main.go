// The load generator of `make bench-queues`, for share groups, NATS JetStream and AMQP.
//
//	drain    writes a backlog, then consumes it; prints acknowledged messages a second
//	publish  amqp: writes with no consumer; prints confirmed messages a second
//	flow     amqp: writes and consumes at once, as fast as both go; prints acknowledged messages a second
//	latency  sends at a fixed rate to waiting consumers; prints p50 and p99 in ms
//	delay    writes messages that are due from -due on
//	await    consumes those; prints how late the first came in s, and acknowledged messages a second
//
// It fails unless each message is confirmed to its producer, delivered exactly once, not early, and acknowledged.
package main

import (
	"encoding/binary"
	"flag"
	"fmt"
	"log"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

var (
	protocol   = flag.String("protocol", "share", "share, log, nats or amqp")
	address    = flag.String("address", "", "host:port")
	name       = flag.String("queue", "", "the name of the queue; for share, of a topic and a group that exist")
	consumers  = flag.Int("consumers", 1, "each has its own connection")
	poll       = flag.Int("poll", 500, "messages a poll, or the prefetch")
	messages   = flag.Int("messages", 1000, "how many")
	rate       = flag.Int("rate", 1000, "latency: messages a second")
	due        = flag.Int64("due", 0, "delay: when the first message is due, in ms since 1970")
	spread     = flag.Int64("spread", 1000, "delay: the others follow evenly over this many ms")
	patience   = flag.Duration("patience", time.Minute, "the longest time for everything")
	user       = flag.String("user", "", "share, log: the name and password of a SASL/PLAIN login")
	nodes      = flag.Int("nodes", 1, "share: how many brokers there are")
	noLinger   = flag.Bool("nolinger", false, "log: send each record at once")
	publishers = flag.Int("publishers", 1, "amqp: each has its own connection")
	window     = flag.Int("window", 4000, "amqp: the most unconfirmed messages of a publisher")
	queueType  = flag.String("type", "quorum", "amqp: quorum or classic")
	eachAck    = flag.Bool("eachack", false, "amqp, nats: one acknowledgement covers one message, not a fifth of the prefetch")
	load       string
)

const (
	messageBytes = 100
	// Of the latencies, the first fifth is left out: connections are still being opened.
	leadIn = 5
)

// A queue of one of the systems.
type queue interface {
	// send does not wait for the confirmation, and flush waits for all.
	send(number int, body []byte)
	flush()
	// join connects the consumers, and returns a function for each that starts it.
	join(*tally) []func()
	// close ends the consumers. It fails if the broker still has a message.
	close()
}

// A tally is what happened to the messages. A body begins with the message's number and the time when it is due.
type tally struct {
	lateness                []atomic.Int64 // ns + 1 by number; 0 until it is delivered
	deliveries, settlements atomic.Int64
	first, timed            time.Time
	firstLateness           time.Duration
	timedCount              int64
	isTimed                 sync.Once
	done                    chan struct{}
	unsettled               chan struct{} // flow: a place for each message from its send to its acknowledgement
}

func body(number int, due time.Time) []byte {
	bytes := make([]byte, messageBytes)
	binary.BigEndian.PutUint64(bytes, uint64(number))
	binary.BigEndian.PutUint64(bytes[8:], uint64(due.UnixNano()))
	return bytes
}

func (t *tally) delivered(body []byte, now time.Time) {
	number := binary.BigEndian.Uint64(body)
	late := now.UnixNano() - int64(binary.BigEndian.Uint64(body[8:]))
	if late < 0 {
		log.Fatalf("message %d came %v early", number, time.Duration(-late))
	}
	if t.lateness[number].Swap(late+1) != 0 {
		log.Fatalf("message %d came twice", number)
	}
	if t.deliveries.Add(1) == 1 {
		t.first, t.firstLateness = now, time.Duration(late)
	}
}

// The clock stops before the end, where the last acknowledgements wait for messages that do not come.
func timedMessages() int64 {
	untimed := *messages / 10
	if *protocol == "share" { // those of a consumer's last one or two polls, which are rounded up to whole batches
		untimed = max(untimed, *consumers**poll*5/2)
	}
	return int64(max(*messages/2, *messages-untimed))
}

func (t *tally) acknowledged(count int) {
	for i := 0; i < count && t.unsettled != nil; i++ {
		<-t.unsettled
	}
	total := t.settlements.Add(int64(count))
	if total >= timedMessages() {
		t.isTimed.Do(func() { t.timed, t.timedCount = time.Now(), total })
	}
	if total == int64(*messages) {
		close(t.done)
	}
}

func (t *tally) perSecond() float64 {
	return float64(t.timedCount) / t.timed.Sub(t.first).Seconds()
}

// inGroups returns a function that takes a consumer's messages. It calls settle for the last of each fifth of the
// prefetch, so that the broker can send on meanwhile, and pass for the others.
func inGroups[M any](pass func(M), settle func(last M, count int)) func(M) {
	var (
		lock  sync.Mutex
		last  M
		count int
	)
	flush := func() {
		if count > 0 {
			settle(last, count)
			count = 0
		}
	}
	go func() {
		for range time.Tick(100 * time.Millisecond) {
			lock.Lock()
			flush()
			lock.Unlock()
		}
	}()
	return func(message M) {
		lock.Lock()
		defer lock.Unlock()
		if count > 0 {
			pass(last)
		}
		if last, count = message, count+1; *eachAck || count >= *poll/5 {
			flush()
		}
	}
}

func check(err error) {
	if err != nil {
		log.Output(2, err.Error())
		syscall.Exit(1)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Output(2, err.Error())
		syscall.Exit(1)
	}
	return value
}

func each(functions []func()) {
	var all sync.WaitGroup
	for _, function := range functions {
		all.Go(function)
	}
	all.Wait()
}

func sendAll(q queue, dueOf func(number int) time.Time) {
	var all sync.WaitGroup
	for first := range *publishers {
		all.Go(func() {
			for number := first; number < *messages; number += *publishers {
				q.send(number, body(number, dueOf(number)))
			}
		})
	}
	all.Wait()
	q.flush()
}

// onSchedule does not wait for confirmations, so a slow broker cannot hide its delay.
func onSchedule() func(int) time.Time {
	began := time.Now()
	return func(number int) time.Time {
		due := began.Add(time.Duration(number) * time.Second / time.Duration(*rate))
		for time.Until(due) > 0 { // time.Sleep is up to a millisecond late
			wait := syscall.NsecToTimespec(max(0, int64(time.Until(due))))
			syscall.Nanosleep(&wait, nil)
		}
		return due
	}
}

func main() {
	flag.Parse()
	load = flag.Arg(0)
	log.SetFlags(log.Lshortfile)
	// The heap is small, so by default the collector would run all the time.
	debug.SetGCPercent(1000)
	t := &tally{lateness: make([]atomic.Int64, *messages), done: make(chan struct{})}
	time.AfterFunc(*patience, func() {
		log.Fatalf("after %v, %d of %d messages are delivered and %d acknowledged",
			*patience, t.deliveries.Load(), *messages, t.settlements.Load())
	})
	q := map[string]func() queue{"share": openShare, "log": openLog, "nats": openNats, "amqp": openAmqp}[*protocol]()
	finish := func() {
		<-t.done
		q.close()
		if delivered := t.deliveries.Load(); delivered != int64(*messages) {
			log.Fatalf("%d messages were acknowledged, but %d delivered", *messages, delivered)
		}
	}
	switch load {
	case "drain":
		var starts []func()
		began := time.Now()
		each([]func(){
			func() { starts = q.join(t) },
			func() { sendAll(q, func(int) time.Time { return began }) },
		})
		syscall.Sync() // else a broker that has not synced its backlog would write it during the drain
		each(starts)
		finish()
		fmt.Println(t.perSecond())
	case "publish":
		began := time.Now()
		sendAll(q, func(int) time.Time { return began })
		fmt.Println(float64(*messages) / time.Since(began).Seconds())
		q.close()
	case "flow":
		// Without a limit the publishers would run ahead, and the end would be a drain.
		t.unsettled = make(chan struct{}, 2*(*publishers**window+*consumers**poll))
		each(q.join(t))
		began := time.Now()
		sendAll(q, func(int) time.Time {
			t.unsettled <- struct{}{}
			return began
		})
		finish()
		fmt.Println(t.perSecond())
	case "latency":
		each(q.join(t))
		sendAll(q, onSchedule())
		finish()
		var ms []float64
		for number := *messages / leadIn; number < *messages; number++ {
			ms = append(ms, float64(t.lateness[number].Load())/1e6)
		}
		slices.Sort(ms)
		fmt.Println(ms[len(ms)/2], ms[len(ms)*99/100])
	case "delay":
		sendAll(q, func(number int) time.Time {
			return time.UnixMilli(*due + int64(number)**spread/int64(*messages))
		})
	case "await":
		each(q.join(t))
		finish()
		fmt.Println(t.firstLateness.Seconds(), t.perSecond())
	default:
		log.Fatalf("no load is named %q", load)
	}
}
