package main

import (
	"bytes"
	"fmt"
	"log"
	"strconv"
)

// nats publishes to a JetStream stream in files. It reads with a pull consumer that acknowledges
// nothing, because the other two protocols store no position either.
type nats struct{ publish, next, head []byte }

func publication(subject, payload string) []byte {
	return fmt.Appendf(nil, "PUB %s inbox %d\r\n%s\r\n", subject, len(payload), payload)
}

// message returns the next payload and keeps the line before it in n.head.
func (n *nats) message() []byte {
	for {
		n.head = append(n.head[:0], line()...)
		switch {
		case bytes.HasPrefix(n.head, []byte("MSG ")):
			size := number(n.head[bytes.LastIndexByte(n.head, ' ')+1:])
			return take(size + 2)[:size]
		case string(n.head) == "PING":
			out.WriteString("PONG\r\n")
			check(out.Flush())
		case !bytes.HasPrefix(n.head, []byte("INFO ")):
			log.Fatalf("refused: %q", n.head)
		}
	}
}

func (n *nats) prepare() {
	n.publish = publication(*stream, string(body))
	n.next = publication("$JS.API.CONSUMER.MSG.NEXT."+*stream+".load", strconv.Itoa(*batch))
	subject, config := "$JS.API.STREAM.CREATE.%s", `{"name":%q,"storage":"file"}`
	if *consume {
		subject = "$JS.API.CONSUMER.CREATE.%s.load"
		config = `{"stream_name":%q,"config":{"name":"load","ack_policy":"none","mem_storage":true}}`
	}
	out.WriteString("CONNECT {\"verbose\":false,\"pedantic\":false}\r\nSUB inbox 1\r\n")
	out.Write(publication(fmt.Sprintf(subject, *stream), fmt.Sprintf(config, *stream)))
	check(out.Flush())
	n.accepted()
}

func (n *nats) accepted() []byte {
	answer := n.message()
	if bytes.Contains(answer, []byte(`"error"`)) {
		log.Fatalf("refused: %q", answer)
	}
	return answer
}

func (n *nats) send(int) {
	for range *batch {
		out.Write(n.publish)
	}
}

func (n *nats) fetch(int) { out.Write(n.next) }

func (n *nats) acknowledged() {
	confirm(number(bytes.TrimRight(after(n.accepted(), `"seq":`), "}")) - 1)
}

func (n *nats) delivered() {
	checkBody(n.message())
	// The reply subject names the consumer, the number of deliveries and then the sequence.
	sequence, _, _ := bytes.Cut(after(n.head, ".load.1."), []byte("."))
	confirm(number(sequence) - 1)
}
