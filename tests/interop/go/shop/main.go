// Imports, consumes in order and commits on one connection.
// ../../overload/test_shared_connection.py describes it.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

type importer struct {
	sender rocketmq.Producer
	input  *bufio.Scanner
	count  int
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// The sends are one-way, because the client gives no other more than 3 s.
func (i importer) ExecuteLocalTransaction(half *primitive.Message) primitive.LocalTransactionState {
	fmt.Println("@ready")
	i.input.Scan()
	for left := i.count; left > 0; left-- {
		check(i.sender.SendOneWay(context.Background(), primitive.NewMessage(half.Topic, make([]byte, 2000))))
	}
	return primitive.CommitMessageState
}

func (importer) CheckLocalTransaction(*primitive.MessageExt) primitive.LocalTransactionState {
	return primitive.UnknowState
}

func main() {
	nameservers, rows, states := []string{os.Args[1]}, os.Args[2], os.Args[3]
	count, err := strconv.Atoi(os.Args[4])
	check(err)
	rlog.SetLogLevel("error")
	reader, err := rocketmq.NewPushConsumer(
		consumer.WithNameServer(nameservers), consumer.WithInstance("shop"),
		consumer.WithGroupName(states), consumer.WithConsumerOrder(true),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset),
		consumer.WithPullBatchSize(4), consumer.WithPullThresholdForQueue(4),
		consumer.WithRebalanceLockInterval(300*time.Millisecond))
	check(err)
	consuming, written := make(chan struct{}), make(chan struct{})
	var once sync.Once
	consume := func(_ context.Context, messages ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		once.Do(func() { close(consuming) })
		<-written
		for _, message := range messages {
			fmt.Printf("@%s\n", message.Body)
		}
		return consumer.ConsumeSuccess, nil
	}
	check(reader.Subscribe(states, consumer.MessageSelector{}, consume))
	check(reader.Start())

	server, instance := producer.WithNameServer(nameservers), producer.WithInstanceName("shop")
	sender, err := rocketmq.NewProducer(server, instance, producer.WithGroupName("importers"))
	check(err)
	check(sender.Start())
	input := bufio.NewScanner(os.Stdin)
	decider, err := rocketmq.NewTransactionProducer(
		importer{sender, input, count}, server, instance, producer.WithGroupName("shop"))
	check(err)
	check(decider.Start())
	<-consuming
	_, err = decider.SendMessageInTransaction(context.Background(), primitive.NewMessage(rows, []byte("decided")))
	check(err)
	close(written)
	input.Scan()
}
