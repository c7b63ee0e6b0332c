package main

import (
	"fmt"
	"log"
	"strconv"
)

// redis writes with XADD and reads with XRANGE. The id 0-* makes Redis number entries from 1.
type redis struct{ add []byte }

func command(words ...string) []byte {
	data := fmt.Appendf(nil, "*%d\r\n", len(words))
	for _, word := range words {
		data = fmt.Appendf(data, "$%d\r\n%s\r\n", len(word), word)
	}
	return data
}

// length reads the line that opens an array (*) or a string ($).
func length(kind byte) int {
	head := line()
	if head[0] != kind {
		log.Fatalf("refused: %q", head)
	}
	return number(head[1:])
}

func bulk() []byte {
	n := length('$')
	return take(n + 2)[:n]
}

func (r *redis) prepare() { r.add = command("XADD", *stream, "0-*", "b", string(body)) }

func (r *redis) send(int) {
	for range *batch {
		out.Write(r.add)
	}
}

func (r *redis) fetch(first int) {
	out.Write(command("XRANGE", *stream, "0-"+strconv.Itoa(first+1), "+", "COUNT", strconv.Itoa(*batch)))
}

func (r *redis) acknowledged() { confirm(number(after(bulk(), "0-")) - 1) }

func (r *redis) delivered() {
	if n := length('*'); n != *batch {
		log.Fatalf("got %d messages instead of %d", n, *batch)
	}
	for range *batch { // An entry is [id, [field, value]].
		length('*')
		r.acknowledged()
		length('*')
		bulk()
		checkBody(bulk())
	}
}
