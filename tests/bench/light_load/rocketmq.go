package main

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"log"
	"strconv"
	"time"
)

const (
	pullMessage = 11
	createTopic = 17
	sendMessage = 310
	sendBatch   = 320
	opaqueAt    = 13 // in a frame
	offsetAt    = 20 // in a record
	bodyAt      = 88 // in a record with IPv4 hosts
	serialMark  = "########"
)

var big = binary.BigEndian

// rocketmq uses a topic of one queue. Each message has its own UNIQ_KEY, as with Apache's
// clients, so that the broker builds its key index.
type rocketmq struct {
	request []byte
	serials [][]byte // the parts of request that differ from key to key
}

func sized16(data []byte, text string) []byte {
	return append(big.AppendUint16(data, uint16(len(text))), text...)
}

func sized32(data, part []byte) []byte {
	return append(big.AppendUint32(data, uint32(len(part))), part...)
}

// frame encodes a request with a binary header. Names and values alternate in fields.
func frame(code uint16, payload []byte, fields ...string) []byte {
	ext := make([]byte, 0, 512)
	for i := 0; i < len(fields); i += 2 {
		ext = sized32(sized16(ext, fields[i]), []byte(fields[i+1]))
	}
	header := make([]byte, 17) // code, language, version, opaque, flag, length of the remark
	big.PutUint16(header, code)
	big.PutUint16(header[3:], 481)
	data := sized32(nil, sized32(header, ext))
	data[0] = 1 // The header is binary.
	return sized32(nil, append(data, payload...))
}

func write(request []byte, opaque int) {
	big.PutUint32(request[opaqueAt:], uint32(opaque))
	out.Write(request)
}

func response() (header, payload []byte) {
	data := take(int(big.Uint32(take(4))))
	end := 4 + big.Uint32(data)&0xFFFFFF
	if code := big.Uint16(data[4:]); code != 0 {
		log.Fatalf("refused with code %d: %q", code, data[4:end])
	}
	return data[4:end], data[end:]
}

func (r *rocketmq) prepare() {
	if *consume {
		return
	}
	write(frame(createTopic, nil, "topic", *stream, "defaultTopic", "TBW102", "readQueueNums", "1",
		"writeQueueNums", "1", "perm", "6", "topicFilterType", "SINGLE_TAG", "order", "false"), -1)
	check(out.Flush())
	response()
	now := time.Now().UnixMilli()
	properties := fmt.Sprintf("UNIQ_KEY\x01%024X%s\x02WAIT\x01true\x02", now, serialMark)
	code, payload := uint16(sendMessage), body
	if *batch > 1 {
		entry := sized16(sized32(make([]byte, 16), body), properties) // size, magic, CRC, flag
		big.PutUint32(entry, uint32(len(entry)))
		code, payload, properties = sendBatch, bytes.Repeat(entry, *batch), "WAIT\x01true\x02"
	}
	r.request = frame(code, payload, "a", "load", "b", *stream, "c", "TBW102", "d", "4", "e", "0",
		"f", "0", "g", fmt.Sprint(now), "h", "0", "i", properties, "j", "0", "k", "false",
		"m", fmt.Sprint(*batch > 1))
	for rest := r.request; len(r.serials) < *batch; rest = rest[len(serialMark):] {
		rest = rest[bytes.Index(rest, []byte(serialMark)):]
		r.serials = append(r.serials, rest[:len(serialMark)])
	}
}

func (r *rocketmq) send(first int) {
	var serial [4]byte
	for i, part := range r.serials {
		big.PutUint32(serial[:], uint32(first+i))
		hex.Encode(part, serial[:])
	}
	write(r.request, first)
}

func (r *rocketmq) fetch(first int) {
	write(frame(pullMessage, nil, "consumerGroup", "load", "topic", *stream, "queueId", "0",
		"queueOffset", strconv.Itoa(first), "maxMsgNums", strconv.Itoa(*batch), "sysFlag", "4",
		"commitOffset", "0", "suspendTimeoutMillis", "0", "subscription", "*", "subVersion", "0",
		"expressionType", "TAG"), first)
}

func (r *rocketmq) acknowledged() {
	header, _ := response()
	value := after(header, "queueOffset")
	first := number(value[4:][:big.Uint32(value)])
	for i := range *batch {
		confirm(first + i)
	}
}

func (r *rocketmq) delivered() {
	_, records := response()
	for n := range *batch {
		if len(records) == 0 {
			log.Fatalf("got %d messages instead of %d", n, *batch)
		}
		confirm(int(big.Uint64(records[offsetAt:])))
		checkBody(records[bodyAt:][:big.Uint32(records[bodyAt-4:])])
		records = records[big.Uint32(records):]
	}
}
