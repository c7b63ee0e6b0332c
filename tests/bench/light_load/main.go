// Command light_load loads one ordered stream of a RocketMQ, NATS or Redis server over one
// connection and prints the seconds that it took. Only the encoding differs between the three.
package main

import (
	"bufio"
	"bytes"
	"flag"
	"fmt"
	"log"
	"net"
	"runtime"
	"strconv"
	"time"
)

// A protocol numbers the messages of a stream from 0 and stops the program at any refusal.
type protocol interface {
	// prepare creates the stream, or what is needed to read it.
	prepare()
	// send and fetch write the requests for one batch.
	send(first int)
	fetch(first int)
	// acknowledged and delivered read one response and call confirm for each of its messages.
	acknowledged()
	delivered()
}

var (
	name     = flag.String("protocol", "", "rocketmq, nats or redis")
	address  = flag.String("address", "", "HOST:PORT of the server")
	stream   = flag.String("stream", "", "a new stream to write, or a written one to read")
	consume  = flag.Bool("consume", false, "read the stream from its start")
	count    = flag.Int("count", 0, "messages, a multiple of the batch")
	size     = flag.Int("size", 128, "bytes of a body")
	batch    = flag.Int("batch", 1, "messages of a batch")
	inFlight = flag.Int("in-flight", 1, "batches without an answer")

	in        *bufio.Reader
	out       *bufio.Writer
	body      []byte
	seen      []bool
	confirmed int
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	runtime.GOMAXPROCS(1)
	server := map[string]protocol{"rocketmq": &rocketmq{}, "nats": &nats{}, "redis": &redis{}}[*name]
	if server == nil || min(*count, *batch, *inFlight) < 1 || *count%*batch != 0 {
		log.Fatal("name a -protocol and a -count that is a multiple of -batch: see -help")
	}
	connection, err := net.Dial("tcp", *address)
	check(err)
	check(connection.SetDeadline(time.Now().Add(2 * time.Minute)))
	in, out = bufio.NewReaderSize(connection, 1<<20), bufio.NewWriterSize(connection, 1<<20)
	body, seen = bytes.Repeat([]byte("x"), *size), make([]bool, *count)
	server.prepare()
	request, answer := server.send, server.acknowledged
	if *consume {
		request, answer = server.fetch, server.delivered
	}
	began := time.Now()
	for asked := 0; confirmed < *count; {
		for ; asked < *count && asked-confirmed <= (*inFlight-1)**batch; asked += *batch {
			request(asked)
		}
		check(out.Flush()) // Flush also reports the errors of earlier writes.
		answer()
		for in.Buffered() > 0 && confirmed < asked {
			answer()
		}
	}
	fmt.Println(time.Since(began).Seconds())
}

// confirm counts a message. Each position must occur exactly once.
func confirm(position int) {
	if position < 0 || position >= len(seen) || seen[position] {
		log.Fatalf("position %d is repeated or not among the %d messages", position, len(seen))
	}
	seen[position] = true
	confirmed++
}

func checkBody(got []byte) {
	if !bytes.Equal(got, body) {
		log.Fatalf("this body was not sent: %q", got)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// take returns the next n bytes, which are valid until the next read.
func take(n int) []byte {
	data, err := in.Peek(n)
	check(err)
	in.Discard(n)
	return data
}

// line returns the next line without its end, which is valid until the next read.
func line() []byte {
	data, err := in.ReadSlice('\n')
	check(err)
	return bytes.TrimSuffix(data, []byte("\r\n"))
}

func number(digits []byte) int {
	n, err := strconv.Atoi(string(digits))
	check(err)
	return n
}

// after returns what follows the first mark. A response without the mark is a refusal.
func after(answer []byte, mark string) []byte {
	_, rest, found := bytes.Cut(answer, []byte(mark))
	if !found {
		log.Fatalf("refused: %q", answer)
	}
	return rest
}
