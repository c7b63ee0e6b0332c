//go:build checkout

package main

import (
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/producer"
)

// Release 2.1.2 lacks WithTls, so only a build with a later checkout has this file.
func init() {
	sending = append(sending, producer.WithTls(true))
	reading = append(reading, consumer.WithTls(true))
}
