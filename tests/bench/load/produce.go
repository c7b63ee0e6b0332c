// Producers, which send as fast as they can or at random moments with a given mean rate.
package main

import (
	"bytes"
	"fmt"
	"math/rand"
	"strconv"
	"time"
)

// A sender starts to send one message, and tells `done` later whether it was acknowledged.
type sender func(done func(bool))

func (send sender) wait() bool {
	isAcknowledged := make(chan bool, 1)
	send(func(outcome bool) { isAcknowledged <- outcome })
	return <-isAcknowledged
}

var (
	longestBody   = bytes.Repeat([]byte("x"), 2000)
	timerProperty string
)

func randomBody() []byte {
	if *size > 0 {
		return longestBody[:*size]
	}
	return longestBody[rand.Intn(len(longestBody)*9/10):]
}

func randomTag() string {
	return []string{"new", "paid", "sent"}[rand.Intn(3)]
}

func (c *connection) send(done func(bool)) {
	properties := fmt.Sprintf(
		"KEYS\x01order-%d\x02traceparent\x01%x\x02UNIQ_KEY\x01%016X%016X\x02WAIT\x01true\x02TAGS\x01%s\x02%s",
		rand.Intn(1<<30), rand.Uint64(), rand.Uint64(), rand.Uint64(), randomTag(), timerProperty)
	c.start(sendMessage, []field{
		{"a", "shop"}, {"b", topicName(rand.Intn(*topics))}, {"c", "TBW102"}, {"d", "4"},
		{"e", strconv.Itoa(rand.Intn(queues))}, {"f", "0"},
		{"g", strconv.FormatInt(time.Now().UnixMilli(), 10)}, {"h", "0"}, {"i", properties},
		{"j", "0"}, {"k", "false"}, {"m", "false"}, {"n", "broker-a"},
	}, randomBody(), func(r response) { done(r.code() == 0) })
}

func connectProducers() []sender {
	senders := make([]sender, *producers)
	for index := range senders {
		if *proxy == "" {
			senders[index] = must(connect(*account, *linger)).send
		} else {
			senders[index] = connectToProxy().send
		}
	}
	return senders
}

// produce sends until the end, and waits for all responses.
func produce(senders []sender, end time.Time) {
	if *rate > 0 {
		together(len(senders), func(index int) { produceAtRate(senders[index], end) })
		return
	}
	together(len(senders)**threads, func(thread int) {
		for now := time.Now(); now.Before(end); now = time.Now() {
			sends.measure(now, senders[thread%len(senders)].wait)
		}
	})
}

// produceAtRate makes one producer's share of the rate. A send in flight has no goroutine, because
// 100,000 of them would make this program the limit.
func produceAtRate(send sender, end time.Time) {
	inFlight := make(chan struct{}, *threads)
	for due := time.Now(); time.Now().Before(end); {
		due = due.Add(time.Duration(rand.ExpFloat64() * float64(*producers) / *rate * 1e9))
		if due.After(end) {
			break
		}
		time.Sleep(time.Until(due))
		inFlight <- struct{}{}
		finish := sends.begin(due)
		send(func(isAcknowledged bool) {
			finish(isAcknowledged)
			<-inFlight
		})
	}
	for range *threads { // There is room for all of these only when every send has its response.
		inFlight <- struct{}{}
	}
}
