// Makes the load of ordinary services, and its peaks, so cheaply that the broker is the limit.
//
// Producers with a connection each send single messages to random topics and queues, with the Java
// client's JSON headers. Push consumers keep one long poll open for each queue. The result is one
// line of JSON, which `Outcome` in ../harness/go_load.py describes.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"
)

var (
	kind      = flag.String("kind", "sends", "sends, quiet, backlog, timers, reconnects, grpc-simple or grpc-push")
	broker    = flag.String("broker", "127.0.0.1:10911", "the master")
	masterPid = flag.String("master-pid", "", "the master's process, whose CPU time is reported")
	proxyPid  = flag.String("proxy-pid", "", "the same for the proxy")
	timeout   = flag.Duration("timeout", 3*time.Second, "of a gRPC call, up to a minute")
	proxy     = flag.String("proxy", "", "the gRPC proxy through which the producers send")
	authority = flag.String("ca", "", "the file of the certificate authority, which enables TLS")
	account   = flag.String("account", "", "USER:SECRET of producers and consumers")
	admin     = flag.String("admin", "", "USER:SECRET of the account that creates the topics")
	name      = flag.String("name", "Ceiling", "prefix of topics and groups")
	producers = flag.Int("producers", 50, "connections that send")
	threads   = flag.Int("threads", 4, "sends in flight on each, at most")
	topics    = flag.Int("topics", 16, "topics of four queues")
	fanout    = flag.Int("fanout", 1, "groups that read each topic")
	rate      = flag.Float64("rate", 0, "sends a second; 0 is as fast as possible")
	size      = flag.Int("size", 0, "bytes of a body, up to 2,000; 0 draws from 200 to 2,000")
	seconds   = flag.Float64("seconds", 5, "length of the run")
	linger    = flag.Duration("linger", 0, "how long a producer collects sends for one write")
)

const queues = 4

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func printJSON(value any) {
	fmt.Println(string(must(json.Marshal(value))))
}

func topicName(index int) string {
	return *name + strconv.Itoa(index)
}

func length() time.Duration {
	return time.Duration(*seconds * float64(time.Second))
}

// together calls the function with each index at the same time, and waits for all calls.
func together(count int, function func(index int)) {
	var calls sync.WaitGroup
	for index := range count {
		calls.Add(1)
		go func() {
			defer calls.Done()
			function(index)
		}()
	}
	calls.Wait()
}

func createTopics() {
	c := must(connect(*admin, 0))
	defer c.close()
	for index := range *topics {
		topic := field{"topic", topicName(index)}
		if c.call(getTopicConfig, []field{topic}, nil).code() == 0 {
			continue
		}
		succeed(c.call(createTopic, []field{
			topic, {"defaultTopic", "TBW102"}, {"readQueueNums", strconv.Itoa(queues)},
			{"writeQueueNums", strconv.Itoa(queues)}, {"perm", "6"},
			{"topicFilterType", "SINGLE_TAG"}, {"order", "false"},
		}, nil))
	}
}

func runSends() {
	senders := connectProducers()
	startConsumers(followQueue)
	run := beginRun()
	end := run.began.Add(length())
	produce(senders, end)
	run.report(end, waitForConsumers())
}

// runQuiet sends until its input ends, and prints all its sends so far for each line of the input.
func runQuiet() {
	senders := connectProducers()
	startConsumers(followQueue)
	go produce(senders, time.Now().Add(time.Hour))
	for input := bufio.NewScanner(os.Stdin); input.Scan(); {
		printJSON(sends.snapshot())
	}
}

func runBacklog() {
	startConsumers(rereadQueue)
	run := beginRun()
	time.Sleep(length())
	run.report(time.Now(), 0)
}

// runTimers stores timers for one moment. The run lasts from then until all have been received.
func runTimers() {
	senders := connectProducers()
	startConsumers(followQueue)
	end := time.Now().Add(length())
	due := end.Add(2 * time.Second).Truncate(time.Second)
	timerProperty = fmt.Sprintf("TIMER_DELIVER_MS\x01%d\x02", due.UnixMilli())
	produce(senders, end)
	time.Sleep(time.Until(due))
	run := beginRun()
	missing := waitForConsumers()
	run.report(time.Now(), missing)
}

// runReconnects lets all clients connect at once, join a group and send a message, again and again.
func runReconnects() {
	const membersPerGroup = 20
	groups := max(1, *producers/membersPerGroup)
	first := must(connect(*account, 0))
	for group := range groups { // Clients that come back find their groups.
		succeed(joinGroup(first, group, 0))
	}
	first.close()
	run := beginRun()
	for time.Since(run.began) < length() {
		due, connected := time.Now(), make(chan *connection, *producers)
		together(*producers, func(client int) {
			sends.measure(due, func() bool {
				c, err := connect(*account, 0)
				if err != nil {
					return false
				}
				connected <- c
				return joinGroup(c, client%groups, client).code() == 0 && sender(c.send).wait()
			})
		})
		close(connected)
		for c := range connected {
			c.close()
		}
	}
	run.report(time.Now(), 0)
}

func splitAccount(text string) (user string, secret []byte) {
	user, rest, _ := strings.Cut(text, ":")
	return user, []byte(rest)
}

func main() {
	flag.Parse()
	debug.SetGCPercent(400)
	run, found := map[string]func(){
		"sends": runSends, "quiet": runQuiet, "backlog": runBacklog,
		"timers": runTimers, "reconnects": runReconnects,
		"grpc-simple": func() { runGrpc(grpcConsumer.startSimple) },
		"grpc-push":   func() { runGrpc(grpcConsumer.startPush) },
	}[*kind]
	if !found {
		log.Fatalf("-kind %s is unknown: see -help", *kind)
	}
	createTopics()
	run()
}
