package main

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"
)

// As in logdrive's client.
const watermarkInterval = 15 * time.Second

// The offsets of fields in a Kafka batch.
const crcAt, attributesAt, producerAt, sequenceAt, countAt = 17, 21, 43, 53, 57

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

type pod struct {
	connection net.Conn
	responses  *bufio.Reader
	producer   uint64
	sequence   uint32
	request    []byte
}

// pods replays a real client's requests on many connections, each of which stands for a pod.
//
//	network pods kafka|http ADDRESS RECORDING PODS INTERVAL_MS SECONDS BATCHES [CA_FILE]
//
// The directory RECORDING has the files batch-* and, for kafka, watermark. Each pod sends a batch
// at every interval, or as soon after that as the previous one is acknowledged. A latency counts
// from the time at which the batch was due. For each line of input, the pods run until SECONDS have
// passed or each has sent BATCHES, and one line of JSON is printed.
func pods(args []string) {
	// More threads would spin, and take CPU time from the server.
	runtime.GOMAXPROCS(1)

	interval := time.Duration(integer(args[4])) * time.Millisecond
	limit, batchesMax := time.Duration(integer(args[5]))*time.Second, integer(args[6])
	var batches [][]byte
	for _, path := range orExit(filepath.Glob(filepath.Join(args[2], "batch-*"))) {
		batches = append(batches, orExit(os.ReadFile(path)))
	}
	send, watermark := (*pod).post, []byte(nil)
	if args[0] == "kafka" {
		send, watermark = (*pod).produce, orExit(os.ReadFile(filepath.Join(args[2], "watermark")))
	}

	fleet := make([]*pod, integer(args[3]))
	for commands := bufio.NewScanner(os.Stdin); commands.Scan(); {
		latencies, start := make([][]time.Duration, len(fleet)), time.Now()
		var running sync.WaitGroup
		for index := range fleet {
			running.Go(func() {
				due := start.Add(rand.N(interval + 1))
				watermarkDue := start.Add(rand.N(watermarkInterval))
				if fleet[index] == nil {
					fleet[index] = connect(args[1], args[7:])
				}
				for len(latencies[index]) < batchesMax && time.Since(start) < limit {
					time.Sleep(time.Until(due))
					send(fleet[index], batches[rand.N(len(batches))])
					latencies[index] = append(latencies[index], time.Since(due))
					if watermark != nil && due.After(watermarkDue) {
						fleet[index].exchange(watermark)
						watermarkDue = watermarkDue.Add(watermarkInterval)
					}
					due = due.Add(interval)
				}
			})
		}
		running.Wait()
		report(slices.Concat(latencies...), time.Since(start))
	}
}

func report(latencies []time.Duration, elapsed time.Duration) {
	slices.Sort(latencies)
	millis := func(percent int) float64 { return latencies[len(latencies)*percent/100].Seconds() * 1e3 }
	fmt.Printf("{\"batches\":%d,\"seconds\":%f,\"p50_ms\":%f,\"p99_ms\":%f}\n",
		len(latencies), elapsed.Seconds(), millis(50), millis(99))
}

func connect(address string, authorities []string) *pod {
	connection := orExit(net.Dial("tcp", address))
	for _, path := range authorities {
		roots := x509.NewCertPool()
		roots.AppendCertsFromPEM(orExit(os.ReadFile(path)))
		connection = tls.Client(connection, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"})
	}
	return &pod{connection: connection, responses: bufio.NewReader(connection), producer: rand.Uint64() >> 1}
}

// produce sends a Produce request of version 8 with one batch, as this pod's next batch.
func (pod *pod) produce(request []byte) {
	pod.request = append(pod.request[:0], request...)
	afterClientID := afterString(pod.request[12:])
	batch := afterString(afterClientID[12:])[12:]
	binary.BigEndian.PutUint64(batch[producerAt:], pod.producer)
	binary.BigEndian.PutUint32(batch[sequenceAt:], pod.sequence)
	binary.BigEndian.PutUint32(batch[crcAt:], crc32.Checksum(batch[attributesAt:], castagnoli))
	pod.sequence += binary.BigEndian.Uint32(batch[countAt:])

	response := pod.exchange(pod.request)
	if code := binary.BigEndian.Uint16(afterString(response[8:])[8:]); code != 0 {
		log.Fatal("a batch was refused with error ", code)
	}
}

func afterString(data []byte) []byte { return data[2+binary.BigEndian.Uint16(data):] }

// exchange sends a Kafka request, and returns the response without its size.
func (pod *pod) exchange(request []byte) []byte {
	orExit(pod.connection.Write(request))
	var size [4]byte
	orExit(io.ReadFull(pod.responses, size[:]))
	response := make([]byte, binary.BigEndian.Uint32(size[:]))
	orExit(io.ReadFull(pod.responses, response))
	return response
}

func (pod *pod) post(request []byte) {
	orExit(pod.connection.Write(request))
	response := orExit(http.ReadResponse(pod.responses, nil))
	orExit(io.Copy(io.Discard, response.Body))
	if response.StatusCode != http.StatusOK {
		log.Fatal("a batch was refused with ", response.Status)
	}
}
