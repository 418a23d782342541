// The load generator of `cargo xtask bench kafka`. Usage: bench FLAGS ACTION. It prints one line of JSON.
package main

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"flag"
	"log"
	"math"
	"os"
	"runtime/debug"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	bufferBytes = 4 << 20 // Unacknowledged values per producer.
	timeout     = time.Minute
)

var (
	ctx         = context.Background()
	broker      = flag.String("broker", "", "host:port")
	topic       = flag.String("topic", "", "the topic")
	topics      = flag.Int("topics", 1, "the number of topics of create-many and delete-many")
	partitions  = flag.Int("partitions", 1, "the topic's partitions")
	recordBytes = flag.Int("record-bytes", 100, "the size of a value")
	batchBytes  = flag.Int("batch-bytes", 16384, "the largest batch")
	linger      = flag.Duration("linger", 0, "how long a partial batch waits")
	producers   = flag.Int("producers", 1, "producers, each with its own connection")
	seconds     = flag.Float64("seconds", math.Inf(1), "stop after this time")
	records     = flag.Int("records", math.MaxInt, "stop after this many records")
	start       = time.Now()
)

func main() {
	flag.Parse()
	// The generator shares the processor with the broker, so it trades memory for fewer collections.
	debug.SetGCPercent(800)
	actions := map[string]func() int{
		"create": create, "touch": touch, "produce": produce, "consume": consume, "scan": scan, "delete": remove,
		"create-many": createMany, "delete-many": removeMany,
	}
	count := actions[flag.Arg(0)]()
	var usage syscall.Rusage
	ok(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	ok(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"records":     count,
		"seconds":     time.Since(start).Seconds(),
		"cpu_seconds": float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9,
	}))
}

func create() int {
	must(kadm.NewClient(client()).CreateTopic(ctx, int32(*partitions), -1, nil, *topic))
	return touch()
}

func remove() int {
	must(kadm.NewClient(client()).DeleteTopic(ctx, *topic))
	return 0
}

func manyNames() (names []string) {
	for number := range *topics {
		names = append(names, *topic+"-"+strconv.Itoa(number))
	}
	return names
}

func createMany() int {
	own := client()
	var all []*kgo.Record
	for name, created := range must(kadm.NewClient(own).CreateTopics(ctx, int32(*partitions), -1, nil, manyNames()...)) {
		ok(created.Err)
		all = append(all, &kgo.Record{Topic: name, Value: make([]byte, *recordBytes)})
	}
	ok(own.ProduceSync(ctx, all...).FirstErr())
	return len(all)
}

func removeMany() int {
	for _, deleted := range must(kadm.NewClient(client()).DeleteTopics(ctx, manyNames()...)) {
		ok(deleted.Err)
	}
	return 0
}

// touch writes one record to each partition, which shows that all of them have a leader.
func touch() int {
	var all []*kgo.Record
	for partition := range int32(*partitions) {
		all = append(all, &kgo.Record{Partition: partition, Value: make([]byte, *recordBytes)})
	}
	ok(client(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(ctx, all...).FirstErr())
	return len(all)
}

// produce uses franz-go's defaults of acks=all and idempotence. The time includes the last acknowledgement.
func produce() int {
	var total atomic.Int64
	var running sync.WaitGroup
	noise := make([]byte, bufferBytes+*recordBytes)
	rand.Read(noise)
	// Records go to a partition about one batch at a time, and are reused once all are acknowledged.
	length := max(1, *batchBytes / *recordBytes)
	chunks := max(1, bufferBytes/(length**recordBytes))
	for range *producers {
		running.Go(func() {
			producer := client(kgo.MaxBufferedRecords(math.MaxInt32), kgo.RecordPartitioner(kgo.ManualPartitioner()))
			ring, pending := make([]kgo.Record, chunks*length), make([]sync.WaitGroup, chunks)
			for turn := 0; total.Load() < int64(*records) && time.Since(start).Seconds() < *seconds; turn++ {
				chunk := turn % chunks
				pending[chunk].Wait()
				pending[chunk].Add(length)
				acknowledged := func(_ *kgo.Record, err error) {
					ok(err)
					pending[chunk].Done()
				}
				now := time.Now()
				for at := chunk * length; at < (chunk+1)*length; at++ {
					value := noise[at**recordBytes%bufferBytes:][:*recordBytes]
					ring[at] = kgo.Record{Partition: int32(turn % *partitions), Value: value, Timestamp: now}
					producer.Produce(ctx, &ring[at], acknowledged)
				}
				total.Add(int64(length))
			}
			ok(producer.Flush(ctx))
		})
	}
	running.Wait()
	return int(total.Load())
}

// consume reads from the start. The topic must hold exactly the given number of records.
func consume() (count int) {
	reader := client(kgo.ConsumeTopics(*topic), kgo.FetchMaxBytes(8<<20))
	stored, next := 0, make([]int64, *partitions)
	must(kadm.NewClient(reader).ListEndOffsets(ctx, *topic)).Each(func(end kadm.ListedOffset) { stored += int(end.Offset) })
	if stored != *records {
		log.Fatalf("the topic has %d records, but %d were acknowledged", stored, *records)
	}
	for count < stored && time.Since(start).Seconds() < *seconds {
		limited, cancel := context.WithTimeout(ctx, timeout)
		fetches := reader.PollFetches(limited)
		cancel()
		ok(fetches.Err())
		fetches.EachRecord(func(record *kgo.Record) {
			if record.Offset != next[record.Partition] || len(record.Value) != *recordBytes {
				log.Fatalf("partition %d: unexpected record at offset %d", record.Partition, record.Offset)
			}
			next[record.Partition]++
			count++
		})
	}
	return count
}

// scan fetches the first records of partition 0, over and over. It reads only batch headers, since decoding
// would take a core from the producers that are measured meanwhile.
func scan() (count int) {
	reader := client()
	details := must(kadm.NewClient(reader).ListTopics(ctx, *topic))[*topic]
	leader := reader.Broker(int(details.Partitions[0].Leader))
	partition := kmsg.NewFetchRequestTopicPartition()
	partition.PartitionMaxBytes = 1 << 20
	for time.Since(start).Seconds() < *seconds {
		request := kmsg.NewPtrFetchRequest()
		request.Topics = []kmsg.FetchRequestTopic{
			{Topic: *topic, TopicID: details.ID, Partitions: []kmsg.FetchRequestTopicPartition{partition}},
		}
		answer := must(request.RequestWith(ctx, leader)).Topics[0].Partitions[0]
		ok(kerr.ErrorForCode(answer.ErrorCode))
		const lengthAt, countAt, headerBytes = 8, 57, 61
		for rest := answer.RecordBatches; len(rest) >= headerBytes; {
			end := lengthAt + 4 + int(binary.BigEndian.Uint32(rest[lengthAt:]))
			if end > len(rest) {
				break
			}
			inBatch := binary.BigEndian.Uint32(rest[countAt:])
			count += int(inBatch)
			partition.FetchOffset += int64(inBatch)
			rest = rest[end:]
		}
		if partition.FetchOffset >= int64(*records) {
			partition.FetchOffset = 0
		}
	}
	return count
}

func client(more ...kgo.Opt) *kgo.Client {
	return must(kgo.NewClient(append(more,
		kgo.SeedBrokers(*broker),
		kgo.DefaultProduceTopic(*topic),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(int32(*batchBytes)),
		kgo.ProducerLinger(*linger),
		kgo.RecordDeliveryTimeout(timeout),
		// Short pauses keep the client's backoff out of the restart time.
		kgo.MetadataMinAge(20*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 20 * time.Millisecond }),
		kgo.RequestRetries(1000),
		kgo.UnknownTopicRetries(-1),
	)...))
}

func ok(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	ok(err)
	return value
}
