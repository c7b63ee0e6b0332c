// A client of a gRPC proxy, ours or Apache's, with the Java client's metadata, and its sends.
package main

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"time"
)

const (
	grpcPrefixBytes = 5
	statusOK        = 20000
	statusNoMessage = 40401
	statusNoTopic   = 40402
)

// A refusal is a status of RocketMQ's other than OK.
type refusal struct {
	code uint64
	text string
}

func (r refusal) Error() string {
	return fmt.Sprintf("status %d: %s", r.code, r.text)
}

func hasStatus(err error, code uint64) bool {
	var r refusal
	return errors.As(err, &r) && r.code == code
}

func checkStatus(status []byte) error {
	if code := findNumber(status, 1); code != statusOK {
		return refusal{code, string(find(status, 2))}
	}
	return nil
}

func framed(fields ...[]byte) []byte {
	message := slices.Concat(fields...)
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
}

func randomUUID() string {
	hex := fmt.Sprintf("%016x%016x", rand.Uint64(), rand.Uint64())
	return hex[:8] + "-" + hex[8:12] + "-" + hex[12:16] + "-" + hex[16:20] + "-" + hex[20:]
}

// endpoints encodes the proxy's address.
func endpoints(field byte) []byte {
	const ipv4 = 1
	address := netip.MustParseAddrPort(*proxy)
	host, port := nested(1, []byte(address.Addr().String())), number(2, uint64(address.Port()))
	return nested(field, number(1, ipv4), nested(2, host, port))
}

type grpcClient struct {
	transport *http.Transport
	url, id   string
}

// connectToProxy returns once the proxy has a route for each topic.
func connectToProxy() grpcClient {
	transport, scheme := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true}, "http"
	if *authority == "" {
		transport.Protocols.SetUnencryptedHTTP2(true)
	} else {
		transport.Protocols.SetHTTP2(true)
		transport.TLSClientConfig, scheme = tlsConfig().Clone(), "https"
	}
	c := grpcClient{
		transport, scheme + "://" + *proxy + "/apache.rocketmq.v2.MessagingService/",
		fmt.Sprintf("load@%d@0@%x", os.Getpid(), rand.Uint64()),
	}
	for topic := range *topics {
		c.waitForRoute(topicName(topic))
	}
	return c
}

func (c grpcClient) waitForRoute(topic string) {
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		_, err := c.call("QueryRoute", *timeout, resource(1, topic), endpoints(2))
		if err == nil {
			return
		}
		if !hasStatus(err, statusNoTopic) || time.Since(began) > time.Minute {
			log.Fatal(err)
		}
	}
}

// metadata differs from call to call where Java's does, so that no cache of headers looks too good.
func (c grpcClient) metadata(timeout time.Duration) http.Header {
	date := time.Now().UTC().Format("20060102T150405Z")
	header := http.Header{
		"content-type": {"application/grpc"}, "te": {"trailers"}, "x-mq-client-id": {c.id},
		"x-mq-language": {"JAVA"}, "x-mq-protocol": {"v2"}, "x-mq-client-version": {"5.2.2"},
		"x-mq-request-id": {randomUUID()}, "x-mq-date-time": {date},
	}
	if timeout > 0 {
		header["grpc-timeout"] = []string{fmt.Sprintf("%du", timeout.Microseconds()-rand.Int63n(500))}
	}
	if user, secret := splitAccount(*account); user != "" {
		signer := hmac.New(sha1.New, secret)
		signer.Write([]byte(date))
		header["authorization"] = []string{fmt.Sprintf(
			"MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", user, signer.Sum(nil))}
	}
	return header
}

func (c grpcClient) open(method string, timeout time.Duration, body io.Reader) (*http.Response, error) {
	request := must(http.NewRequest("POST", c.url+method, body))
	request.Header = c.metadata(timeout)
	return c.transport.RoundTrip(request)
}

// call returns the response's messages. It is an error unless gRPC's and RocketMQ's status are OK.
func (c grpcClient) call(method string, timeout time.Duration, fields ...[]byte) ([][]byte, error) {
	reply, err := c.open(method, timeout, bytes.NewReader(framed(fields...)))
	if err != nil {
		return nil, err
	}
	defer reply.Body.Close()
	rest, err := io.ReadAll(reply.Body)
	if err != nil {
		return nil, err
	}
	if reply.Trailer.Get("grpc-status") != "0" {
		return nil, fmt.Errorf("%s: %v %v", method, reply.Header, reply.Trailer)
	}
	var messages [][]byte
	var status []byte
	for len(rest) > 0 {
		end := grpcPrefixBytes + binary.BigEndian.Uint32(rest[1:])
		message := rest[grpcPrefixBytes:end]
		if found := find(message, 1); found != nil {
			status = found
		}
		messages, rest = append(messages, message), rest[end:]
	}
	if err := checkStatus(status); err != nil {
		return nil, fmt.Errorf("%s: %w", method, err)
	}
	return messages, nil
}

func randomMessageID() string {
	return fmt.Sprintf("01%016X%016X", rand.Uint64(), rand.Uint64())
}

func (c grpcClient) sendMessage(topic int, id string, body []byte) error {
	const normal = 1
	tag, key := nested(1, []byte(randomTag())), nested(2, fmt.Appendf(nil, "order-%d", rand.Intn(1<<30)))
	system := nested(3, tag, key, nested(3, []byte(id)), number(6, normal))
	responses, err := c.call("SendMessage", *timeout, nested(1, resource(1, topicName(topic)), system, nested(4, body)))
	if err != nil {
		return err
	}
	return checkStatus(find(responses[0], 2, 1)) // The message's entry has a status too.
}

func (c grpcClient) send(done func(bool)) {
	go func() { done(c.sendMessage(rand.Intn(*topics), randomMessageID(), randomBody()) == nil) }()
}
