// Requests and replies with the published Go client.
//
//	replies NAMESRV TOPIC request BODY   prints the body of the reply
//	replies NAMESRV TOPIC reply SQL      answers each selected message, until its stdin ends
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	rlog.SetLogLevel("error")
	nameserver, topic, verb, text := os.Args[1:2], os.Args[2], os.Args[3], os.Args[4]
	sender, err := rocketmq.NewProducer(producer.WithNameServer(nameserver), producer.WithGroupName("go"))
	check(err)
	check(sender.Start())
	if verb == "request" {
		reply, err := sender.Request(context.Background(), 40*time.Second, primitive.NewMessage(topic, []byte(text)))
		check(err)
		fmt.Println(string(reply.Body))
		return
	}
	answer := func(ctx context.Context, requests ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, request := range requests {
			reply, err := consumer.CreateReplyMessage(request, nil)
			check(err)
			reply.Body = append([]byte("go:"), request.Body...) // CreateReplyMessage sets no body
			for {
				if _, err = sender.SendSync(ctx, reply); err == nil {
					break
				}
				time.Sleep(200 * time.Millisecond) // a Go requester registers a second after its start
			}
		}
		return consumer.ConsumeSuccess, nil
	}
	member, err := rocketmq.NewPushConsumer(
		consumer.WithNameServer(nameserver),
		consumer.WithGroupName("go-"+topic),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
	)
	check(err)
	check(member.Subscribe(topic, consumer.MessageSelector{Type: consumer.SQL92, Expression: text}, answer))
	check(member.Start())
	_, err = io.Copy(io.Discard, os.Stdin)
	check(err)
}
