// Records each send, and reports the figures of a run.
package main

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// The Java client gives up on a send after this time.
const timeoutMs = 3000.0

// A sample is one send. Its latency counts from when it was due, not from when it was written.
type sample struct {
	Due            float64 `json:"due"`
	LatencyMs      float64 `json:"latency_ms"`
	IsAnswered     bool    `json:"is_answered"`
	IsAcknowledged bool    `json:"is_acknowledged"`
}

type sendLog struct {
	sync.Mutex
	samples []sample
}

var sends sendLog

func unixSeconds(moment time.Time) float64 {
	return float64(moment.UnixMicro()) / 1e6
}

// begin records a send, and returns the function that records its outcome.
func (l *sendLog) begin(due time.Time) func(isAcknowledged bool) {
	l.Lock()
	defer l.Unlock()
	index := len(l.samples)
	l.samples = append(l.samples, sample{Due: unixSeconds(due)})
	return func(isAcknowledged bool) {
		latencyMs := float64(time.Since(due).Microseconds()) / 1e3
		l.Lock()
		defer l.Unlock()
		l.samples[index] = sample{unixSeconds(due), latencyMs, true, isAcknowledged}
	}
}

func (l *sendLog) measure(due time.Time, send func() bool) {
	finish := l.begin(due)
	finish(send())
}

func (l *sendLog) snapshot() []sample {
	l.Lock()
	defer l.Unlock()
	return append([]sample{}, l.samples...)
}

// latenciesMs returns those of the acknowledged sends.
func (l *sendLog) latenciesMs() (latencies []float64) {
	for _, each := range l.snapshot() {
		if each.IsAcknowledged {
			latencies = append(latencies, each.LatencyMs)
		}
	}
	return latencies
}

func cpuSeconds(process string) float64 {
	stat := string(must(os.ReadFile("/proc/" + process + "/stat")))
	fields := strings.Fields(stat[strings.LastIndex(stat, ")")+2:])
	return float64(must(strconv.Atoi(fields[11]))+must(strconv.Atoi(fields[12]))) / 100
}

// cpuSince returns the CPU time of each watched process, less what it had before.
func cpuSince(before map[string]float64) map[string]float64 {
	times := map[string]float64{}
	for name, process := range map[string]string{"load": "self", "master": *masterPid, "proxy": *proxyPid} {
		if process != "" {
			times[name] = cpuSeconds(process) - before[name]
		}
	}
	return times
}

type run struct {
	began time.Time
	cpu   map[string]float64
}

func beginRun() run {
	return run{time.Now(), cpuSince(nil)}
}

func (r run) report(ended time.Time, missing int64) {
	figures := map[string]any{
		"began": unixSeconds(r.began), "ended": unixSeconds(ended), "took_s": time.Since(r.began).Seconds(),
		"cpu_s": cpuSince(r.cpu), "received": received.Load(), "missing": missing, "broken": brokenConnections.Load(),
	}
	latencies := sends.latenciesMs()
	slices.Sort(latencies)
	inTime, _ := slices.BinarySearch(latencies, timeoutMs)
	figures["in_time"] = inTime
	figures["late"] = len(latencies) - inTime
	figures["refused"] = len(sends.snapshot()) - len(latencies)
	if len(latencies) > 0 {
		figures["p50_ms"] = latencies[len(latencies)/2]
		figures["p99_ms"] = latencies[len(latencies)*99/100]
	}
	printJSON(figures)
}
