// A consume-transform-produce loop that a test drives step by step. It reads partition 0 of INPUT in a group and writes
// each value in upper case to OUTPUT. NAME is the group and the transactional id.
//
//	transform franz-go|franz-go-848|sarama BROKERS INPUT OUTPUT NAME
//
// Each line of standard input is a step, answered by "> ok" or "> " and the error:
//
//	init    get the producer id, which fences earlier processes
//	open    begin a transaction, consume ten records and write their results
//	commit  commit it with the consumed offsets
//	abort   abort it, and go back to the committed offsets
package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const batch, sessionTimeout, heartbeat = 10, 3 * time.Second, 200 * time.Millisecond

type job struct {
	brokers             []string
	input, output, name string
}

type loop interface {
	init() error
	open() error
	commit() error
	abort() error
}

func main() {
	work := job{strings.Split(os.Args[2], ","), os.Args[3], os.Args[4], os.Args[5]}
	client := map[string]loop{
		"franz-go":     &franzLoop{job: work},
		"franz-go-848": &franzLoop{job: work, options: []kgo.Opt{kgo.ServerSideBalancer()}},
		"sarama":       &saramaLoop{job: work},
	}[os.Args[1]]
	steps := map[string]func() error{
		"init": client.init, "open": client.open, "commit": client.commit, "abort": client.abort,
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if err := steps[lines.Text()](); err != nil {
			fmt.Println(">", err)
		} else {
			fmt.Println("> ok")
		}
	}
}
