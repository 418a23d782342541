// Sarama 1.38, which never asks a broker for its versions: it sends those of the Kafka in Config.Version.
//
// Usage: kafka-sarama BROKERS
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/Shopify/sarama"
)

var brokers []string

func main() {
	brokers = strings.Split(os.Args[1], ",")
	groupResumesAtItsCommit()
	fmt.Println("passed commits")
	for _, version := range []sarama.KafkaVersion{
		sarama.V0_8_2_0, sarama.V0_9_0_0, sarama.V0_10_0_0, sarama.V0_10_1_0, sarama.V0_11_0_0,
		sarama.MaxVersion,
	} {
		recordsCrossFormats(version)
		if version.IsAtLeast(sarama.V0_10_1_0) {
			administer(version)
		}
		fmt.Println("passed", version)
	}
	fmt.Println("all held")
}

// Everything here has the default configuration.
func groupResumesAtItsCommit() {
	producer := must(sarama.NewSyncProducer(brokers, nil))
	send := func(values ...string) {
		for _, value := range values {
			message := &sarama.ProducerMessage{Topic: "orders", Value: sarama.StringEncoder(value)}
			check(producer.SendMessages([]*sarama.ProducerMessage{message}))
		}
	}
	// A group without a commit starts at the end, so it skips this record.
	send("before")
	expect(consume(2, func() { send("a", "b") }), "a", "b")
	send("c")
	expect(consume(2, func() { send("d") }), "c", "d")
	check(producer.Close())
}

type member struct {
	count     int
	values    []string
	onClaimed func()
	stop      func()
}

func (*member) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*member) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *member) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	m.onClaimed()
	for message := range claim.Messages() {
		session.MarkMessage(message, "")
		if m.values = append(m.values, string(message.Value)); len(m.values) == m.count {
			m.stop()
		}
	}
	return nil
}

func consume(count int, onClaimed func()) []string {
	group := must(sarama.NewConsumerGroup(brokers, "billing", nil))
	ctx, stop := context.WithTimeout(context.Background(), 30*time.Second)
	defer stop()
	handler := &member{count: count, onClaimed: onClaimed, stop: stop}
	check(group.Consume(ctx, []string{"orders"}, handler))
	check(group.Close())
	return handler.values
}

func configFor(version sarama.KafkaVersion) *sarama.Config {
	config := sarama.NewConfig()
	config.Version = version
	config.Producer.Return.Successes = true
	return config
}

// This version and the default one each read what both have written, with every codec.
func recordsCrossFormats(version sarama.KafkaVersion) {
	topic, versions := "records-"+version.String(), []sarama.KafkaVersion{version, sarama.DefaultVersion}
	at := time.Now().Add(-time.Minute).Truncate(time.Millisecond)
	var sent []string
	for _, writer := range versions {
		for codec := sarama.CompressionNone; codec <= sarama.CompressionLZ4; codec++ {
			config := configFor(writer)
			config.Producer.Compression = codec
			if codec == sarama.CompressionLZ4 && !writer.IsAtLeast(sarama.V0_10_0_0) {
				continue
			}
			var messages []*sarama.ProducerMessage
			for range 3 {
				key := fmt.Sprint(len(sent))
				value := fmt.Sprint(codec, strings.Repeat("x", 3000))
				sent = append(sent, key+"="+value)
				messages = append(messages, &sarama.ProducerMessage{
					Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(value), Timestamp: at,
				})
			}
			producer := must(sarama.NewSyncProducer(brokers, config))
			check(producer.SendMessages(messages))
			check(producer.Close())
		}
	}
	for _, reader := range versions {
		config := configFor(reader)
		config.Consumer.Fetch.Default = 10_000
		client := must(sarama.NewClient(brokers, config))
		expect([]int64{must(client.GetOffset(topic, 0, sarama.OffsetNewest))}, int64(len(sent)))
		partition := must(must(sarama.NewConsumerFromClient(client)).ConsumePartition(topic, 0, 1))
		for offset := 1; offset < len(sent); offset++ {
			message := <-partition.Messages()
			expect([]int64{message.Offset}, int64(offset))
			expect([]string{string(message.Key) + "=" + string(message.Value)}, sent[offset])
			if version.IsAtLeast(sarama.V0_10_0_0) {
				expect([]int64{message.Timestamp.UnixMilli()}, at.UnixMilli())
			}
		}
		check(partition.Close())
		check(client.Close())
	}
}

func administer(version sarama.KafkaVersion) {
	admin := must(sarama.NewClusterAdmin(brokers, configFor(version)))
	topic, retention := "admin-"+version.String(), "5000"
	detail := &sarama.TopicDetail{
		NumPartitions: 2, ReplicationFactor: 1, ConfigEntries: map[string]*string{"retention.ms": &retention},
	}
	check(admin.CreateTopic(topic, detail, false))
	if version.IsAtLeast(sarama.V0_11_0_0) {
		// It lists only the configs that are not defaults.
		listed := must(admin.ListTopics())[topic]
		expect([]int{int(listed.NumPartitions), len(listed.ConfigEntries)}, 2, 1)
		expect([]string{*listed.ConfigEntries["retention.ms"]}, retention)
	}
	check(admin.DeleteTopic(topic))
	check(admin.Close())
}

func expect[T comparable](found []T, expected ...T) {
	if !slices.Equal(found, expected) {
		log.Panicf("expected %v, found %v", expected, found)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
