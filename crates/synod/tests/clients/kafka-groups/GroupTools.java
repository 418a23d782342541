// Runs every form of kafka-consumer-groups and kafka-groups, on an idle, a classic, a KIP-848 and a mixed
// group. It prints each command and its sorted output, without what a broker may choose.

import java.io.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.internals.Exit;
import org.apache.kafka.tools.GroupsCommand;
import org.apache.kafka.tools.consumer.group.ConsumerGroupCommand;

public class GroupTools {
    static final PrintStream OUT = System.out, ERR = System.err;
    static final List<Consumer<String, String>> MEMBERS = new ArrayList<>();
    static String broker;

    public static void main(String[] arguments) throws Exception {
        broker = arguments[0];
        Exit.setExitProcedure((status, message) -> System.out.println("exit " + status));
        createGroups();
        for (var filter : List.of("", "--consumer", "--share", "--streams", "--protocol consumer",
                "--group-type classic", "--group-type consumer")) {
            run(GroupsCommand::main, "--list " + filter);
        }
        groups("--list", "", "--state", "--state stable", "--state empty --type", "--type consumer");
        for (var which : List.of("--all-groups", "--group idle --group mixed", "--group missing")) {
            groups("--describe " + which, "", "--offsets --verbose", "--members", "--members --verbose",
                "--state", "--state --verbose");
        }
        Files.writeString(Path.of("offsets.csv"), "t,0,2\n");
        groups("--reset-offsets --group idle --all-topics --execute", "--to-earliest", "--to-latest",
            "--shift-by -3", "--to-current", "--to-offset 99", "--by-duration PT0S",
            "--to-datetime 2020-01-01T00:00:00.000");
        groups("--reset-offsets", "--group idle --from-file offsets.csv --execute",
            "--group idle --topic t:0 --to-latest --dry-run --export",
            "--all-groups --topic t --to-current --dry-run", "--group new --topic t --to-offset 5 --execute");
        groups("--delete-offsets --group", "classic --topic t", "consumer --topic t", "mixed --topic u:0",
            "idle --topic t:0", "idle --topic missing", "missing --topic t");
        groups("--validate-regex", "t.*");
        groups("--delete", "--group idle", "--group missing", "--group mixed", "--all-groups");
        groups("--list", "");
        System.exit(0);
    }

    static void createGroups() throws Exception {
        Map<String, Object> config = Map.of("bootstrap.servers", broker);
        var admin = Admin.create(config);
        admin.createTopics(List.of(new NewTopic("t", 1, (short) 1), new NewTopic("u", 1, (short) 1))).all().get();
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int i = 0; i < 10; i++) producer.send(new ProducerRecord<>("t", "value")).get();
        }
        for (var group : List.of("idle", "classic", "consumer", "mixed")) {
            var offsets = Map.of(new TopicPartition("t", 0), new OffsetAndMetadata(4));
            admin.alterConsumerGroupOffsets(group, offsets).all().get();
        }
        join("classic", "classic", "t");
        join("consumer", "consumer", "t");
        join("mixed", "consumer", "u");
        join("mixed", "classic", "t");
        var mixed = List.of("mixed");
        while (admin.describeConsumerGroups(mixed).all().get().get("mixed").groupState() != GroupState.STABLE) poll();
    }

    static void join(String group, String protocol, String topic) {
        Map<String, Object> config = Map.of("bootstrap.servers", broker, "group.id", group, "client.id", "client",
            "group.protocol", protocol, "enable.auto.commit", false);
        var member = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        member.subscribe(List.of(topic));
        MEMBERS.add(member);
        while (member.assignment().isEmpty()) poll();
    }

    static void poll() {
        MEMBERS.forEach(member -> member.poll(Duration.ofMillis(100)));
    }

    static void groups(String start, String... endings) {
        for (var ending : endings) run(ConsumerGroupCommand::main, start + " " + ending);
    }

    static void run(java.util.function.Consumer<String[]> tool, String arguments) {
        var output = new ByteArrayOutputStream();
        System.setOut(new PrintStream(output));
        System.setErr(System.out);
        try {
            tool.accept(("--bootstrap-server " + broker + " " + arguments).split(" "));
        } finally {
            System.setErr(ERR);
        }
        OUT.println("$ " + arguments);
        // The stack trace of the error varies.
        if (arguments.startsWith("--describe --group missing")) {
            OUT.println("not found: " + output.toString().matches("(?s).*GroupIdNotFound.*"));
            return;
        }
        var hasEpochs = arguments.matches(".*(members|state) --verbose");
        output.toString().lines()
            .filter(line -> !line.isBlank() && !line.startsWith("\t") && !line.startsWith("["))
            .map(line -> line.trim().replaceAll(" +", " ").replaceAll("\\S+ /127", "ID /127"))
            .map(line -> line.replaceAll(broker + " \\(\\d+\\)", "BROKER").replaceAll("(Exception): [A-Z].*", "$1"))
            .map(line -> hasEpochs ? line.replaceAll(" \\d+(?= )", " N") : line)
            .sorted().forEach(OUT::println);
    }
}
