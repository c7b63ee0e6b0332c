// Consumer groups, which follow the head of their queues or read a backlog.
package main

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// Each group reads every fourth topic.
const groupsPerFanout = 4

var received atomic.Int64

// A reader reads one queue for one group. The queue ended at `head` before the run.
type reader struct {
	connection          *connection
	group, topic, queue string
	head                int
}

func groupName(group int) string {
	return fmt.Sprintf("%sGroup%d", *name, group)
}

func topicsOf(group int) (names []string) {
	for topic := group % groupsPerFanout; topic < *topics; topic += groupsPerFanout {
		names = append(names, topicName(topic))
	}
	return names
}

func joinGroup(c *connection, group, client int) response {
	var subscriptions []string
	for _, topic := range topicsOf(group) {
		subscriptions = append(subscriptions, fmt.Sprintf(
			`{"topic":"%s","subString":"new || paid || sent","subVersion":1,"expressionType":"TAG",`+
				`"tagsSet":["new","paid","sent"],"codeSet":[108960,3433164,3526552]}`, topic))
	}
	return c.call(heartbeat, nil, fmt.Appendf(nil,
		`{"clientID":"127.0.0.1@%d#%d","producerDataSet":[],"consumerDataSet":[{"groupName":"%s",`+
			`"consumeType":"CONSUME_PASSIVELY","messageModel":"CLUSTERING",`+
			`"consumeFromWhere":"CONSUME_FROM_LAST_OFFSET","subscriptionDataSet":[%s]}]}`,
		os.Getpid(), client, groupName(group), strings.Join(subscriptions, ",")))
}

// startConsumers lets all groups join first, so that they begin to read together.
func startConsumers(read func(reader)) {
	var readers []reader
	for group := range groupsPerFanout * *fanout {
		c := must(connect(*account, 0))
		succeed(joinGroup(c, group, group))
		for _, topic := range topicsOf(group) {
			for index := range queues {
				queue := strconv.Itoa(index)
				r := succeed(c.call(getMaxOffset, []field{{"topic", topic}, {"queueId", queue}}, nil))
				readers = append(readers, reader{c, groupName(group), topic, queue, r.number("offset")})
			}
		}
	}
	for _, each := range readers {
		go read(each)
	}
}

// pull makes one request, and returns the next offset.
func (r reader) pull(offset int) int {
	text := strconv.Itoa(offset)
	pulled := r.connection.call(pullMessage, []field{
		{"consumerGroup", r.group}, {"topic", r.topic}, {"queueId", r.queue}, {"queueOffset", text},
		{"maxMsgNums", "32"}, {"maxMsgBytes", "262144"}, {"sysFlag", "3"}, {"commitOffset", text},
		{"suspendTimeoutMillis", "15000"}, {"subVersion", "1"}, {"expressionType", "TAG"},
		{"bname", "broker-a"},
	}, nil)
	if !bytes.Contains(pulled.header, []byte("nextBeginOffset")) {
		time.Sleep(time.Second) // The pull was refused.
		return offset
	}
	for rest := pulled.body; len(rest) > 0; rest = rest[binary.BigEndian.Uint32(rest):] {
		received.Add(1)
	}
	return pulled.number("nextBeginOffset")
}

func followQueue(r reader) {
	for offset := r.head; ; {
		offset = r.pull(offset)
	}
}

// rereadQueue starts again when it reaches the head, so that the backlog lasts for the whole run.
func rereadQueue(r reader) {
	for r.head > 0 {
		for offset := 0; offset < r.head; {
			offset = r.pull(offset)
		}
	}
}

// waitForConsumers returns how many deliveries of acknowledged messages did not come.
func waitForConsumers() int64 {
	const patience = 30 * time.Second // It is longer than a long poll.
	expected := int64(len(sends.latenciesMs()) * *fanout)
	count, progressed := received.Load(), time.Now()
	for count < expected && time.Since(progressed) < patience && brokenConnections.Load() == 0 {
		time.Sleep(2 * time.Millisecond)
		if now := received.Load(); now > count {
			count, progressed = now, time.Now()
		}
	}
	return max(0, expected-count)
}
