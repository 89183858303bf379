package main

import (
	"context"
	"encoding/binary"
	"log"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const identityName = "logdrive.id"

var commonNames = []string{"severity", "service.name", "host.name"}

// A round that has lost records is read until the topics are silent for this long.
const silenceMax = 10 * time.Second

// addedHeaders are the headers that logdrive has added to the records of one round.
type addedHeaders struct {
	// Those of commonNames, which are the same for every record.
	common []kgo.RecordHeader
	// For each key, the logdrive.id of each of its records in order, or nil. No key counts as 0.
	identities map[int][][]byte
}

// identifiedRecord has all headers of a record that has a logdrive.id.
type identifiedRecord struct {
	number  int
	headers []kgo.RecordHeader
}

// readAddedHeaders reads the count records that were logged since a Unix time.
func readAddedHeaders(connection []kgo.Opt, topics []string, sinceMs, count int) addedHeaders {
	start := kgo.ConsumeStartOffset(kgo.NewOffset().AfterMilli(int64(sinceMs)))
	options := append(slices.Clone(connection), kgo.ConsumeTopics(topics...), start)
	client := orExit(kgo.NewClient(options...))
	defer client.Close()

	added := addedHeaders{identities: map[int][][]byte{}}
	for count > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), silenceMax)
		fetches := client.PollFetches(ctx)
		cancel()
		if fetches.Err() != nil {
			log.Printf("the headers of %d records are not copied: %v", count, fetches.Err())
			break
		}
		fetches.EachRecord(added.note)
		count -= fetches.NumRecords()
	}
	return added
}

func (added *addedHeaders) note(record *kgo.Record) {
	var identity []byte
	isFirst := added.common == nil
	for _, header := range record.Headers {
		if header.Key == identityName {
			identity = slices.Clone(header.Value)
		}
		if isFirst && slices.Contains(commonNames, header.Key) {
			header.Value = slices.Clone(header.Value)
			added.common = append(added.common, header)
		}
	}

	key := 0
	if len(record.Key) == 4 {
		key = int(binary.NativeEndian.Uint32(record.Key))
	}
	added.identities[key] = append(added.identities[key], identity)
}

// take returns those of the next count records that had a logdrive.id, which precedes their common
// headers. It runs before the measurement, so the peer pays only for sending them.
func (added *addedHeaders) take(count, keys int, common []kgo.RecordHeader) []identifiedRecord {
	var records []identifiedRecord
	for number := range count {
		key := number % max(keys, 1)
		identities := added.identities[key]
		if len(identities) == 0 {
			continue
		}
		added.identities[key] = identities[1:]
		if identities[0] != nil {
			headers := []kgo.RecordHeader{{Key: identityName, Value: identities[0]}}
			records = append(records, identifiedRecord{number, append(headers, common...)})
		}
	}
	return records
}
