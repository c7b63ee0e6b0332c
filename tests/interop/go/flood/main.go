// Sends many messages with the published Go client.
// ../../overload/senders.py describes its arguments and output.
package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

type outcomes struct {
	sync.Mutex
	unfinished sync.WaitGroup
	failed     int
	failedAtMs int64
	lastError  string
}

func (o *outcomes) note(result *primitive.SendResult, err error) {
	defer o.unfinished.Done()
	if err == nil && result != nil && result.Status != primitive.SendOK {
		err = fmt.Errorf("status %d", result.Status)
	}
	if err != nil {
		o.Lock()
		defer o.Unlock()
		o.failed++
		o.failedAtMs = time.Now().UnixMilli()
		o.lastError = strings.ReplaceAll(err.Error(), "\n", " ")
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func number(text string) int {
	value, err := strconv.Atoi(text)
	check(err)
	return value
}

func send(sender rocketmq.Producer, mode string, message *primitive.Message, o *outcomes) {
	ctx := context.Background()
	switch mode {
	case "sync":
		o.note(sender.SendSync(ctx, message))
	case "async":
		var once sync.Once // After a timeout, the client may call back twice.
		done := func(_ context.Context, result *primitive.SendResult, err error) {
			once.Do(func() { o.note(result, err) })
		}
		if err := sender.SendAsync(ctx, done, message); err != nil {
			o.note(nil, err)
		}
	default:
		o.note(nil, sender.SendOneWay(ctx, message))
	}
}

func main() {
	retries := flag.Int("retries", 0, "of a synchronous send; 0 leaves the client's default")
	flag.Parse()
	nameservers, topic, mode := []string{flag.Arg(0)}, flag.Arg(1), flag.Arg(2)
	count, perSecond := number(flag.Arg(3)), number(flag.Arg(4))
	timeout := time.Duration(number(flag.Arg(5))) * time.Millisecond
	rlog.SetLogLevel("error")
	options := []producer.Option{producer.WithNameServer(nameservers), producer.WithSendMsgTimeout(timeout)}
	if *retries > 0 {
		options = append(options, producer.WithRetry(*retries))
	}
	sender, err := rocketmq.NewProducer(options...)
	check(err)
	check(sender.Start())
	input := bufio.NewScanner(os.Stdin)
	fmt.Println("@ready")
	input.Scan()

	var o outcomes
	o.unfinished.Add(count)
	began := time.Now()
	for index := 0; index < count; index++ {
		if perSecond > 0 {
			time.Sleep(time.Until(began.Add(time.Duration(index) * time.Second / time.Duration(perSecond))))
		}
		send(sender, mode, primitive.NewMessage(topic, []byte(fmt.Sprintf("%0100d", index))), &o)
	}
	o.unfinished.Wait()
	fmt.Printf("@%d %d %s\n", o.failed, o.failedAtMs, o.lastError)
	input.Scan()
	check(sender.Shutdown())
}
