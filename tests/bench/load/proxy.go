// A producer that sends through the gRPC proxy. It encodes its one kind of request by hand.
package main

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/binary"
	"fmt"
	"io"
	"log"
	"math/rand"
	"net/http"
	"os"
	"slices"
	"time"
)

const grpcPrefixBytes = 5

// statusOK begins the response to an acknowledged send: a status with the code 20000.
var statusOK = nested(1, binary.AppendUvarint([]byte{1 << 3}, 20000))

// nested encodes a Protobuf field that has a length. Its number is below 16.
func nested(number byte, parts ...[]byte) []byte {
	content := slices.Concat(parts...)
	return append(binary.AppendUvarint([]byte{number<<3 | 2}, uint64(len(content))), content...)
}

func encodeSendRequest(topic int) []byte {
	resource := nested(1, nested(2, []byte(topicName(topic))))
	tag := nested(1, []byte(randomTag()))
	key := nested(2, fmt.Appendf(nil, "order-%d", rand.Intn(1<<30)))
	id := nested(3, fmt.Appendf(nil, "01%016X%016X", rand.Uint64(), rand.Uint64()))
	request := nested(1, resource, nested(3, tag, key, id), nested(4, randomBody()))
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(request))), request...)
}

func metadata(client int) http.Header {
	header := http.Header{}
	header.Set("content-type", "application/grpc")
	header.Set("te", "trailers")
	header.Set("grpc-timeout", "3S")
	header.Set("x-mq-client-id", fmt.Sprintf("%s@%d@%d", *name, os.Getpid(), client))
	if user, secret := splitAccount(*account); user != "" {
		date, signer := time.Now().UTC().Format("20060102T150405Z"), hmac.New(sha1.New, secret)
		signer.Write([]byte(date))
		header.Set("x-mq-date-time", date)
		header.Set("authorization", fmt.Sprintf(
			"MQv2-HMAC-SHA1 Credential=%s, SignedHeaders=x-mq-date-time, Signature=%X", user, signer.Sum(nil)))
	}
	return header
}

// connectToProxy returns once the proxy has acknowledged a first message.
func connectToProxy(client int) sender {
	transport, scheme := &http.Transport{Protocols: new(http.Protocols), DisableCompression: true}, "http"
	if *authority == "" {
		transport.Protocols.SetUnencryptedHTTP2(true)
	} else {
		transport.Protocols.SetHTTP2(true)
		transport.TLSClientConfig, scheme = tlsConfig().Clone(), "https"
	}
	url, header := scheme+"://"+*proxy+"/apache.rocketmq.v2.MessagingService/SendMessage", metadata(client)
	send := func(topic int) error {
		request := must(http.NewRequest("POST", url, bytes.NewReader(encodeSendRequest(topic))))
		request.Header = header
		reply, err := transport.RoundTrip(request)
		if err != nil {
			return err
		}
		defer reply.Body.Close()
		body, err := io.ReadAll(reply.Body)
		if err == nil && !bytes.HasPrefix(body[min(len(body), grpcPrefixBytes):], statusOK) {
			return fmt.Errorf("refused: %q", body)
		}
		return err
	}
	// The proxy may still be starting, and the newest topic is the last to get a route.
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		err := send(*topics - 1)
		if err == nil {
			return func(done func(bool)) {
				go func() { done(send(rand.Intn(*topics)) == nil) }()
			}
		}
		if time.Since(began) > time.Minute {
			log.Fatalf("the proxy takes no message: %v", err)
		}
	}
}
