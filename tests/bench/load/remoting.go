// A connection that speaks the remoting protocol as the Java client does, with TLS and signatures.
package main

import (
	"bufio"
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
	"log"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	pullMessage             = 11
	updateConsumerOffset    = 15
	createTopic             = 17
	getMaxOffset            = 30
	heartbeat               = 34
	createSubscriptionGroup = 200
	sendMessage             = 310
	getTopicConfig          = 351
)

var (
	brokenConnections atomic.Int64
	noResponse        = response{header: []byte(`{"code":-1,"remark":"the connection broke"}`)}
	escaper           = strings.NewReplacer("\x01", `\u0001`, "\x02", `\u0002`)
)

var tlsConfig = sync.OnceValue(func() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(*authority)))
	return &tls.Config{RootCAs: roots, CurvePreferences: []tls.CurveID{tls.X25519, tls.CurveP256}}
})

type field struct{ name, value string }

type response struct{ header, body []byte }

// number returns the integer after the key in a JSON header, whether quoted or not.
func (r response) number(key string) int {
	_, rest, found := bytes.Cut(r.header, []byte(`"`+key+`":`))
	if !found {
		log.Fatalf("no %s in %s", key, r.header)
	}
	rest = bytes.TrimLeft(rest, `" `)
	return must(strconv.Atoi(string(rest[:bytes.IndexAny(rest, `",}`)])))
}

func (r response) code() int {
	return r.number("code")
}

func succeed(r response) response {
	if r.code() != 0 {
		log.Fatalf("refused: %s", r.header)
	}
	return r
}

type connection struct {
	socket   net.Conn
	linger   time.Duration
	user     string
	isClosed atomic.Bool

	writing sync.Mutex // It guards the next two, and is held while a write blocks.
	signer  hash.Hash
	unsent  []byte

	calling sync.Mutex // It guards the next two.
	opaque  int
	waiting map[int]func(response) // It is nil once the connection has ended.
}

func dial() (net.Conn, error) {
	dialer := &net.Dialer{Timeout: 30 * time.Second}
	if *authority == "" {
		return dialer.Dial("tcp", *broker)
	}
	return tls.DialWithDialer(dialer, "tcp", *broker, tlsConfig())
}

func connect(account string, linger time.Duration) (*connection, error) {
	socket, err := dial()
	if err != nil {
		return nil, err
	}
	user, secret := splitAccount(account)
	c := &connection{
		socket: socket, linger: linger, user: user,
		signer: hmac.New(sha1.New, secret), waiting: map[int]func(response){},
	}
	go c.readResponses()
	return c, nil
}

func (c *connection) close() {
	c.isClosed.Store(true)
	c.socket.Close()
}

func (c *connection) readResponses() {
	defer c.failCalls()
	reader, lengths := bufio.NewReaderSize(c.socket, 1<<15), make([]byte, 8)
	for {
		if _, err := io.ReadFull(reader, lengths); err != nil {
			return
		}
		frame := make([]byte, binary.BigEndian.Uint32(lengths)-4)
		if _, err := io.ReadFull(reader, frame); err != nil {
			return
		}
		end := binary.BigEndian.Uint32(lengths[4:]) & 0xffffff
		r := response{frame[:end], frame[end:]}
		if r.number("flag")&1 == 0 {
			continue // It is a request of the broker.
		}
		opaque := r.number("opaque")
		c.calling.Lock()
		if respond, found := c.waiting[opaque]; found {
			delete(c.waiting, opaque)
			respond(r)
		}
		c.calling.Unlock()
	}
}

func (c *connection) failCalls() {
	if !c.isClosed.Load() {
		brokenConnections.Add(1)
	}
	c.calling.Lock()
	defer c.calling.Unlock()
	for _, respond := range c.waiting {
		respond(noResponse)
	}
	c.waiting = nil
}

func (c *connection) call(code int, fields []field, body []byte) response {
	done := make(chan response, 1)
	c.start(code, fields, body, func(r response) { done <- r })
	return <-done
}

// start makes a request without waiting for its response. `respond` must not block.
func (c *connection) start(code int, fields []field, body []byte, respond func(response)) {
	c.calling.Lock()
	if c.waiting == nil {
		c.calling.Unlock()
		time.Sleep(time.Second) // Otherwise a caller in a loop would fill the core.
		respond(noResponse)
		return
	}
	c.opaque++
	opaque := c.opaque
	c.waiting[opaque] = respond
	c.calling.Unlock()

	c.writing.Lock()
	if c.linger > 0 && len(c.unsent) == 0 {
		time.AfterFunc(c.linger, c.flush)
	}
	c.unsent = appendFrame(c.unsent, code, opaque, c.sign(fields, body), body)
	c.writing.Unlock()
	if c.linger == 0 {
		c.flush()
	}
}

func (c *connection) flush() {
	c.writing.Lock()
	defer c.writing.Unlock()
	if _, err := c.socket.Write(c.unsent); err != nil {
		c.socket.Close() // The reader then fails the calls.
	}
	c.unsent = c.unsent[:0]
}

func (c *connection) sign(fields []field, body []byte) []field {
	if c.user == "" {
		return fields
	}
	signed := append(make([]field, 0, len(fields)+2), field{"AccessKey", c.user})
	signed = append(signed, fields...)
	slices.SortFunc(signed, func(a, b field) int { return strings.Compare(a.name, b.name) })
	values := make([]byte, 0, 256)
	for _, each := range signed {
		values = append(values, each.value...)
	}
	c.signer.Reset()
	c.signer.Write(values)
	c.signer.Write(body)
	return append(signed, field{"Signature", base64.StdEncoding.EncodeToString(c.signer.Sum(nil))})
}

func appendFrame(out []byte, code, opaque int, fields []field, body []byte) []byte {
	start := len(out)
	out = append(out, make([]byte, 8)...)
	out = fmt.Appendf(out, `{"code":%d,"extFields":{`, code)
	for index, each := range fields {
		if index > 0 {
			out = append(out, ',')
		}
		for _, part := range [...]string{`"`, each.name, `":"`, escaper.Replace(each.value), `"`} {
			out = append(out, part...)
		}
	}
	out = fmt.Appendf(out, `},"flag":0,"language":"JAVA","opaque":%d,`, opaque)
	out = append(out, `"serializeTypeCurrentRPC":"JSON","version":493}`...)
	binary.BigEndian.PutUint32(out[start+4:], uint32(len(out)-start-8))
	out = append(out, body...)
	binary.BigEndian.PutUint32(out[start:], uint32(len(out)-start-4))
	return out
}
