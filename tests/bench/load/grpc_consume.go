// The whole life of messages through a gRPC proxy: each is sent, received and acknowledged.
//
// As in the official clients, each ack is a call of its own. The program exits with an error at a
// status that is not OK, and at a message that was not sent or that comes twice.
package main

import (
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"math/rand"
	"slices"
	"strconv"
	"sync"
	"time"
)

const (
	pushConsumer   = 2 // values of ClientType
	simpleConsumer = 3
	backlogMax     = 2000 // Producers wait for the consumers beyond it.
)

var (
	everyTag    = slices.Concat(number(1, 1), nested(2, []byte("*")))
	undelivered sync.Map // the length of each body, by message id
	backlog     = make(chan struct{}, backlogMax)
)

func duration(field byte, seconds uint64) []byte {
	return nested(field, number(1, seconds))
}

type grpcConsumer struct {
	grpcClient
	group, topic string
}

// createGroup also commits offsets, because the brokers differ in where a new group begins.
func createGroup(group, topic string) {
	c := must(connect(*admin, 0))
	defer c.close()
	succeed(c.call(createSubscriptionGroup, nil, fmt.Appendf(nil, `{"groupName":"%s"}`, group)))
	for queue := range queues {
		succeed(c.call(updateConsumerOffset, []field{
			{"consumerGroup", group}, {"topic", topic}, {"queueId", strconv.Itoa(queue)}, {"commitOffset", "0"},
		}, nil))
	}
}

// announce opens the Telemetry stream, and returns the subscription as the proxy has completed it.
func (c grpcConsumer) announce(clientType uint64) []byte {
	subscription := nested(6, resource(1, c.group), nested(2, resource(1, c.topic), nested(2, everyTag)))
	reader, writer := io.Pipe()
	go writer.Write(framed(nested(2, number(1, clientType), endpoints(2), duration(4, 3), subscription)))
	stream, prefix := must(c.open("Telemetry", 0, reader)).Body, make([]byte, grpcPrefixBytes)
	must(io.ReadFull(stream, prefix))
	command := make([]byte, binary.BigEndian.Uint32(prefix[1:]))
	must(io.ReadFull(stream, command))
	check(checkStatus(find(command, 1)))
	repeat(10*time.Second, func() {
		must(c.call("Heartbeat", *timeout, resource(1, c.group), number(2, clientType)))
	})
	return find(command, 2, 6)
}

// repeat calls the function now, and then in the background after each interval.
func repeat(interval time.Duration, function func()) {
	function()
	time.AfterFunc(interval, func() { repeat(interval, function) })
}

func (c grpcConsumer) receive(queue []byte, pollSeconds uint64, options ...[]byte) (messages [][]byte) {
	responses, err := c.call("ReceiveMessage", *timeout+time.Duration(pollSeconds)*time.Second,
		resource(1, c.group), nested(2, queue), nested(3, everyTag), duration(7, pollSeconds), slices.Concat(options...))
	if !hasStatus(err, statusNoMessage) {
		check(err)
	}
	for _, response := range responses {
		if message := find(response, 2); message != nil {
			messages = append(messages, message)
		}
	}
	return messages
}

func (c grpcConsumer) acknowledge(message []byte) {
	id, handle, body := find(message, 3, 3), find(message, 3, 12), find(message, 4)
	if length, _ := undelivered.LoadAndDelete(string(id)); length != len(body) {
		log.Fatalf("message %s came twice, or was not sent with %d bytes", id, len(body))
	}
	responses := must(c.call("AckMessage", *timeout,
		resource(1, c.group), resource(2, c.topic), nested(3, nested(1, id), nested(2, handle))))
	check(checkStatus(find(responses[0], 2, 3))) // The message's entry has a status too.
	received.Add(1)
	<-backlog
}

// startSimple starts threads that each acknowledge what they have received before they ask again.
func (c grpcConsumer) startSimple() {
	const threads, batch, pollSeconds, invisibleSeconds = 4, 16, 5, 60
	c.announce(simpleConsumer)
	queue := slices.Concat(resource(1, c.topic), nested(4, nested(1, []byte("broker-a"))))
	for range threads {
		go func() {
			for {
				messages := c.receive(queue, pollSeconds, number(4, batch), duration(5, invisibleSeconds))
				together(len(messages), func(index int) { c.acknowledge(messages[index]) })
			}
		}()
	}
}

// startPush makes the calls of Java's push consumer. It keeps one receive open for its assignment,
// with the proxy's batch size and with reservations that the proxy renews, and does not wait for
// its acks.
func (c grpcConsumer) startPush() {
	const cachedMax = 1024
	subscription := c.announce(pushConsumer)
	batch, pollSeconds := findNumber(subscription, 4), findNumber(subscription, 5, 1)
	queryAssignment := func() []byte {
		responses := must(c.call("QueryAssignment", *timeout, resource(1, c.topic), resource(2, c.group), endpoints(3)))
		return find(responses[0], 2, 1) // With one broker there is one assignment.
	}
	queue, cached := queryAssignment(), make(chan struct{}, cachedMax)
	repeat(5*time.Second, func() { queryAssignment() })
	go func() {
		for {
			autoRenew, attempt := number(6, 1), nested(8, []byte(randomUUID()))
			for _, message := range c.receive(queue, pollSeconds, number(4, batch), autoRenew, attempt) {
				cached <- struct{}{}
				go func() {
					c.acknowledge(message)
					<-cached
				}()
			}
		}
	}()
}

// sendTracked sends a message that a consumer must acknowledge.
func (c grpcClient) sendTracked(topic int) {
	id, body := randomMessageID(), randomBody()
	undelivered.Store(id, len(body))
	backlog <- struct{}{}
	check(c.sendMessage(topic, id, body))
}

// runGrpc needs topics that have no messages yet. Each gets one consumer.
func runGrpc(start func(grpcConsumer)) {
	time.AfterFunc(length()+2*time.Minute, func() { log.Fatal("responses or messages are missing") })
	for topic := range *topics {
		createGroup(groupName(topic), topicName(topic))
		start(grpcConsumer{connectToProxy(), groupName(topic), topicName(topic)})
	}
	senders := make([]sender, *producers)
	for index := range senders {
		c := connectToProxy()
		for topic := range *topics { // The servers create files and fill caches before the clock starts.
			c.sendTracked(topic)
		}
		senders[index] = func(done func(bool)) {
			c.sendTracked(rand.Intn(*topics))
			done(true)
		}
	}
	for len(backlog) > 0 {
		time.Sleep(2 * time.Millisecond)
	}
	received.Store(0)
	run := beginRun()
	end := run.began.Add(length())
	produce(senders, end)
	run.report(end, waitForConsumers())
}
