package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The same as in load.c.
const recordBytes, lines, warmUp, numberDigits = 200, 16384, 2000, 10
const loggerName, requestID = "shop.orders", "5f2c9a1e7b3d4c68"

// produce uses logdrive's default codec, the linger in LINGER_MS, and a buffer that does not limit
// the rate. With HEADERS_SINCE_MS, its records get the headers that logdrive has added to the same
// records since that Unix time.
func produce(args []string) {
	corpus := orExit(os.ReadFile(args[1]))
	keys, count, rate := integer(args[4]), integer(args[5]), integer(args[6])
	topics := make([]string, integer(args[3]))
	for index := range topics {
		topics[index] = fmt.Sprint(args[2], index)
	}
	linger := time.Duration(integer(os.Getenv("LINGER_MS"))) * time.Millisecond
	connection := []kgo.Opt{kgo.SeedBrokers(strings.Split(args[0], ",")...)}
	options := []kgo.Opt{
		kgo.ProducerLinger(linger),
		kgo.ProducerBatchCompression(kgo.Lz4Compression()),
		kgo.MaxBufferedRecords(1_000_000),
	}
	if len(args) > 7 {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(orExit(os.ReadFile(args[7])))
		connection = append(connection, kgo.DialTLSConfig(&tls.Config{RootCAs: roots}))
	}
	client, ctx := orExit(kgo.NewClient(append(options, connection...)...)), context.Background()
	var headers []kgo.RecordHeader
	shapes, hasContext := integer(os.Getenv("SHAPES")), os.Getenv("CONTEXT") == "1"
	if hasContext && shapes == 0 {
		headers = append(headers,
			kgo.RecordHeader{Key: "logger", Value: []byte(loggerName)},
			kgo.RecordHeader{Key: "request_id", Value: []byte(requestID)})
	}
	var added addedHeaders
	if since := os.Getenv("HEADERS_SINCE_MS"); since != "" {
		added = readAddedHeaders(connection, topics, integer(since), warmUp+count)
	}
	headers = append(added.common, headers...)
	document := documents(os.Getenv("FORMAT"), shapes, hasContext)
	var lost atomic.Int64
	acknowledged := func(_ *kgo.Record, err error) {
		if err != nil {
			lost.Add(1)
		}
	}
	send := func(count, rate int, identified []identifiedRecord) {
		start := time.Now()
		for number := range count {
			if rate > 0 {
				time.Sleep(time.Duration(number)*time.Second/time.Duration(rate) - time.Since(start))
			}
			record := kgo.SliceRecord(corpus[number%lines*recordBytes:][:recordBytes])
			record.Topic, record.Headers = topics[number%len(topics)], headers
			if len(identified) > 0 && identified[0].number == number {
				record.Headers = identified[0].headers
				identified = identified[1:]
			}
			if shapes > 0 {
				record.Value = document(number, record.Value)
			}
			if keys > 0 {
				record.Key = binary.NativeEndian.AppendUint32(nil, uint32(number%keys))
			}
			client.Produce(ctx, record, acknowledged)
		}
	}
	send(warmUp, 0, added.take(warmUp, keys, headers))
	identified := added.take(count, keys, headers)
	// The garbage of reading the headers is not the producer's.
	runtime.GC()
	orExit(0, client.Flush(ctx))
	fmt.Println("started")
	start, cpu := time.Now(), cpuMicros()
	send(count, rate, identified)
	fmt.Println("logged")
	logged := time.Now()
	orExit(0, client.Flush(ctx))
	fmt.Printf("{\"records/s\":%f,\"cpu_us\":%f,\"lag_s\":%f,\"lost\":%d,\"ids\":%f}\n",
		float64(count)/time.Since(start).Seconds(), (cpuMicros()-cpu)/float64(count),
		time.Since(logged).Seconds(), lost.Load(), float64(len(identified))/float64(count))
}

func cpuMicros() float64 {
	var usage syscall.Rusage
	orExit(0, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e3
}

// verify reads until the topic is silent. It fails unless every number is there once, and each key
// is in one partition and in order.
func verify(args []string) {
	seeds := kgo.SeedBrokers(strings.Split(args[0], ",")...)
	client := orExit(kgo.NewClient(seeds, kgo.ConsumeTopics(args[1])))
	type position struct{ partition, number int }
	seen, last := make([]bool, integer(args[2])), map[string]position{}
	missing, duplicated, disordered := len(seen), 0, 0
	for isSilent := false; !isSilent; {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		client.PollFetches(ctx).EachRecord(func(record *kgo.Record) {
			now := position{int(record.Partition), integer(string(record.Value[:numberDigits]))}
			if seen[now.number] {
				duplicated++
				return
			}
			before, isKnown := last[string(record.Key)]
			if isKnown && (before.partition != now.partition || before.number > now.number) {
				disordered++
			}
			seen[now.number], last[string(record.Key)] = true, now
			missing--
		})
		isSilent = ctx.Err() != nil
		cancel()
	}
	fmt.Printf("%d records: missing %d, duplicated %d, out of order %d\n",
		len(seen), missing, duplicated, disordered)
	os.Exit(min(1, missing+duplicated+disordered))
}
