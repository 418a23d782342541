// Java's kafka-clients. partitions/kafka_clients/mod.rs describes the arguments and the output.

import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.serialization.*;

public class Client {
    static final Duration POLL = Duration.ofMillis(20);
    static String brokers;
    static Admin admin;

    public static void main(String[] arguments) throws Exception {
        brokers = arguments[0];
        admin = Admin.create(settings(""));
        check("pipeline", () -> pipeline(Path.of(arguments[1])));
        check("records", Client::records);
        check("classic group", () -> share("classic", "heartbeat.interval.ms=200"));
        check("consumer group", () -> share("consumer", "group.protocol=consumer"));
        check("transactions", Client::transactions);
        check("administration", Client::administration);
        System.out.println("all held");
    }

    static void pipeline(Path stop) throws Exception {
        create("in", 3);
        create("out", 3);
        int sent = 0, copied = 0;
        try (var source = producer("batch.size=100"); var sink = transactional("copy");
                var reader = consumer("group.id=copy")) {
            reader.subscribe(List.of("in"));
            while (!Files.exists(stop)) {
                send(source, "in", 3, range(sent, sent += 30));
                while (copied < sent) {
                    var records = reader.poll(POLL);
                    if (records.isEmpty()) continue;
                    sink.beginTransaction();
                    send(sink, "out", 3, values(records));
                    sink.sendOffsetsToTransaction(records.nextOffsets(), reader.groupMetadata());
                    sink.commitTransaction();
                    copied += records.count();
                }
                System.out.println("round");
            }
        }
        for (int partition : range(0, 3)) {
            var want = range(0, sent).stream().filter(n -> n % 3 == partition).toList();
            for (var topic : List.of("in", "out")) same(values(read(topic, partition, sent / 3, "")), want);
        }
        same(committed("copy"), Collections.nCopies(3, sent / 3));
    }

    static void records() throws Exception {
        create("records", 1);
        var partition = new TopicPartition("records", 0);
        long start = System.currentTimeMillis();
        int sent = 0;
        for (var codec : List.of("none", "gzip", "snappy", "lz4", "zstd")) {
            try (var producer = producer("linger.ms=1000 compression.type=" + codec)) {
                for (int n : range(sent, sent += 100)) {
                    producer.send(new ProducerRecord<>("records", 0, start + n, codec, n));
                }
            }
            // The broker has to decompress the batch to answer this.
            same(offset(partition, OffsetSpec.forTimestamp(start + sent - 50)), sent - 50);
        }
        var large = "x".repeat(1_000_000);
        try (var producer = producer("max.request.size=3000000")) {
            fails(RecordTooLargeException.class, producer.send(new ProducerRecord<>("records", large + large, 0))::get);
            same(producer.send(new ProducerRecord<>("records", 0, start, large, 500)).get().offset(), 500L);
        }
        var records = read("records", 0, 501, "max.partition.fetch.bytes=1000");
        same(values(records), range(0, 501));
        same(records.get(500).key().equals(large), true);
        same(offset(partition, OffsetSpec.maxTimestamp()), 499);
    }

    static void share(String name, String protocol) throws Exception {
        create(name, 4);
        var settings = protocol + " group.id=" + name;
        var dynamic = member(name, settings);
        var fixed = member(name, settings + " group.instance.id=static");
        consume(name, 0, List.of(dynamic, fixed));
        var group = admin.describeConsumerGroups(List.of(name)).all().get().get(name);
        same(group.type(), GroupType.parse(name));
        same(group.members().stream().map(m -> m.assignment().topicPartitions()).collect(Collectors.toSet()),
                Set.of(dynamic.assignment(), fixed.assignment()));
        fails(GroupNotEmptyException.class, admin.deleteConsumerGroups(List.of(name)).all()::get);
        int generation = dynamic.groupMetadata().generationId();
        fixed.close();
        fixed = member(name, settings + " group.instance.id=static");
        consume(name, 40, List.of(dynamic, fixed));
        same(dynamic.groupMetadata().generationId(), generation);
        dynamic.close();
        consume(name, 80, List.of(fixed));
        fixed.close();
        same(committed(name), List.of(30, 30, 30, 30));
    }

    /** Once the members have equal shares, they must read 40 new records, and no others. */
    static void consume(String topic, int from, List<Consumer<String, Integer>> members) throws Exception {
        var seen = new ArrayList<Integer>();
        Callable<Boolean> step = () -> {
            members.forEach(member -> seen.addAll(values(member.poll(POLL))));
            return members.stream().allMatch(member -> member.assignment().size() == 4 / members.size());
        };
        eventually(step);
        try (var producer = producer("")) {
            send(producer, topic, 4, range(from, from + 40));
        }
        eventually(() -> step.call() && seen.size() >= 40);
        same(seen.stream().sorted().toList(), range(from, from + 40));
        members.forEach(Consumer::commitSync);
    }

    static void transactions() throws Exception {
        create("ledger", 1);
        try (var old = transactional("ledger")) {
            begin(old, 1).commitTransaction();
            begin(old, 2).abortTransaction();
            begin(old, 3);
            same(values(read("ledger", 0, 1, "")), List.of(1));
            same(admin.describeTransactions(List.of("ledger")).description("ledger").get().state(),
                    TransactionState.ONGOING);
            try (var next = transactional("ledger")) {
                fails(ProducerFencedException.class, old::commitTransaction);
                same(committed("ledger"), List.of(1));
                begin(next, 4).commitTransaction();
            }
        }
        same(values(read("ledger", 0, 2, "")), List.of(1, 4));
        same(values(read("ledger", 0, 4, "isolation.level=read_uncommitted")), List.of(1, 2, 3, 4));
        same(committed("ledger"), List.of(4));
    }

    static Producer<String, Integer> begin(Producer<String, Integer> producer, int number) throws Exception {
        producer.beginTransaction();
        send(producer, "ledger", 1, List.of(number));
        try (var reader = consumer("group.id=ledger")) {
            var offsets = Map.of(new TopicPartition("ledger", 0), new OffsetAndMetadata(number));
            producer.sendOffsetsToTransaction(offsets, reader.groupMetadata());
        }
        return producer;
    }

    static void administration() throws Exception {
        fails(TopicExistsException.class, () -> create("records", 1));
        fails(InvalidTopicException.class, () -> create("no spaces", 1));
        admin.createPartitions(Map.of("records", NewPartitions.increaseTo(2))).all().get();
        Callable<List<TopicPartitionInfo>> partitions =
                () -> admin.describeTopics(List.of("records")).allTopicNames().get().get("records").partitions();
        eventually(() -> partitions.call().size() == 2);
        var resource = new ConfigResource(ConfigResource.Type.TOPIC, "records");
        var change = new AlterConfigOp(new ConfigEntry("retention.ms", "3600000"), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(resource, List.of(change))).all().get();
        eventually(() -> admin.describeConfigs(List.of(resource)).all().get().get(resource)
                .get("retention.ms").value().equals("3600000"));
        var partition = new TopicPartition("records", 0);
        int leader = partitions.call().get(0).leader().id();
        var directory = admin.describeLogDirs(List.of(leader)).descriptions().get(leader).get().values().iterator().next();
        same(directory.replicaInfos().get(partition).size() > 1_000_000, true);
        admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(450))).all().get();
        same(values(read("records", 0, 51, "")), range(450, 501));
        admin.deleteTopics(List.of("records")).all().get();
        eventually(() -> !admin.listTopics().names().get().contains("records"));
        create("records", 1);
        same(offset(partition, OffsetSpec.latest()), 0);
        admin.deleteConsumerGroups(List.of("ledger")).all().get();
        same(admin.listGroups().all().get().stream().map(GroupListing::groupId).sorted().toList(),
                List.of("classic", "consumer", "copy"));
        same(admin.listTransactions().all().get().stream().map(TransactionListing::transactionalId).sorted().toList(),
                List.of("copy", "ledger"));
    }

    static Map<String, Object> settings(String pairs) {
        var settings = new HashMap<String, Object>();
        for (var pair : ("bootstrap.servers=" + brokers + " " + pairs).split(" ")) {
            settings.put(pair.split("=")[0], pair.split("=")[1]);
        }
        return settings;
    }

    static Producer<String, Integer> producer(String more) {
        return new KafkaProducer<>(settings(more), new StringSerializer(), new IntegerSerializer());
    }

    static Producer<String, Integer> transactional(String id) {
        var producer = producer("transactional.id=" + id);
        producer.initTransactions();
        return producer;
    }

    static Consumer<String, Integer> consumer(String more) {
        var common = "auto.offset.reset=earliest enable.auto.commit=false isolation.level=read_committed"
                + " fetch.max.wait.ms=100 ";
        return new KafkaConsumer<>(settings(common + more), new StringDeserializer(), new IntegerDeserializer());
    }

    static Consumer<String, Integer> member(String topic, String settings) {
        var member = consumer(settings);
        member.subscribe(List.of(topic));
        return member;
    }

    static void create(String topic, int partitions) throws Exception {
        admin.createTopics(List.of(new NewTopic(topic, Optional.of(partitions), Optional.empty()))).all().get();
    }

    static void send(Producer<String, Integer> producer, String topic, int partitions, List<Integer> numbers)
            throws Exception {
        var sent = numbers.stream().map(n -> producer.send(new ProducerRecord<>(topic, n % partitions, "key", n)));
        for (var future : sent.toList()) future.get();
    }

    /** Reads at least `count` records, and on to the end of the partition. */
    static List<ConsumerRecord<String, Integer>> read(String topic, int number, int count, String more)
            throws Exception {
        var records = new ArrayList<ConsumerRecord<String, Integer>>();
        var partition = new TopicPartition(topic, number);
        try (var reader = consumer(more)) {
            reader.assign(List.of(partition));
            eventually(() -> {
                reader.poll(POLL).forEach(records::add);
                return records.size() >= count && reader.currentLag(partition).orElse(1) == 0;
            });
        }
        return records;
    }

    static int offset(TopicPartition partition, OffsetSpec spec) throws Exception {
        return (int) admin.listOffsets(Map.of(partition, spec)).partitionResult(partition).get().offset();
    }

    static List<Integer> committed(String group) throws Exception {
        var offsets = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        return offsets.values().stream().map(offset -> (int) offset.offset()).toList();
    }

    static List<Integer> values(Iterable<ConsumerRecord<String, Integer>> records) {
        return StreamSupport.stream(records.spliterator(), false).map(ConsumerRecord::value).toList();
    }

    static List<Integer> range(int from, int to) {
        return IntStream.range(from, to).boxed().toList();
    }

    interface Action {
        void run() throws Exception;
    }

    static void check(String name, Action action) throws Exception {
        action.run();
        System.out.println("passed " + name);
    }

    static void same(Object got, Object want) {
        if (!got.equals(want)) throw new AssertionError("got " + got + ", want " + want);
    }

    static void fails(Class<?> want, Action action) throws Exception {
        try {
            action.run();
        } catch (Exception error) {
            if (want.isInstance(error) || want.isInstance(error.getCause())) return;
            throw error;
        }
        throw new AssertionError("succeeded, want " + want);
    }

    static void eventually(Callable<Boolean> condition) throws Exception {
        long deadline = System.currentTimeMillis() + 50_000;
        while (!condition.call()) {
            if (System.currentTimeMillis() > deadline) throw new AssertionError("timed out");
            Thread.sleep(10);
        }
    }
}
