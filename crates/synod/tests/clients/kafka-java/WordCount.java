// A Kafka Streams word count with exactly-once processing. partitions/kafka_clients/mod.rs describes the
// arguments and the output. The cache is off, so the committed counts of each word must be 1, 2, 3 and so on.

import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;

public class WordCount {
    static final Map<String, Long> sent = new HashMap<>(), counted = new HashMap<>();

    public static void main(String[] arguments) throws Exception {
        var stop = Path.of(arguments[1]);
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0],
                "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        try (var admin = Admin.create(settings);
                var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
                var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new LongDeserializer())) {
            admin.createTopics(List.of(new NewTopic("lines", Optional.of(2), Optional.empty()),
                    new NewTopic("counts", Optional.of(1), Optional.empty()))).all().get();
            consumer.assign(List.of(new TopicPartition("counts", 0)));
            try (var streams = start(arguments[0], stop.resolveSibling("first"))) {
                while (!Files.exists(stop)) round(producer, consumer);
            }
            // An instance without local state restores the counts from the changelog topic.
            try (var streams = start(arguments[0], stop.resolveSibling("second"))) {
                round(producer, consumer);
            }
        }
        System.out.println("all held");
    }

    static KafkaStreams start(String brokers, Path state) {
        var builder = new StreamsBuilder();
        builder.stream("lines", Consumed.with(Serdes.String(), Serdes.String()))
                .flatMapValues(line -> List.of(line.split(" ")))
                .groupBy((key, word) -> word, Grouped.with(Serdes.String(), Serdes.String()))
                .count()
                .toStream()
                .to("counts", Produced.with(Serdes.String(), Serdes.Long()));
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
                "bootstrap.servers", brokers,
                "application.id", "wordcount",
                "processing.guarantee", "exactly_once_v2",
                "state.dir", state.toString(),
                "statestore.cache.max.bytes", 0,
                "repartition.purge.interval.ms", 1000,
                // Streams does not leave its group on close, so the second instance waits this long.
                "session.timeout.ms", 6000,
                "heartbeat.interval.ms", 500)));
        streams.start();
        return streams;
    }

    static void round(Producer<String, String> producer, Consumer<String, Long> consumer) {
        for (int n = 0; n < 20; n++) {
            var line = "every line has a word" + n % 7 + " and a word" + n % 3;
            producer.send(new ProducerRecord<>("lines", n % 2, null, line));
            for (var word : line.split(" ")) sent.merge(word, 1L, Long::sum);
        }
        while (!counted.equals(sent)) {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                long want = counted.merge(record.key(), 1L, Long::sum);
                if (record.value() != want || want > sent.get(record.key())) {
                    throw new AssertionError("got " + record + ", want " + want + " of " + sent);
                }
            }
        }
        System.out.println("round");
    }
}
