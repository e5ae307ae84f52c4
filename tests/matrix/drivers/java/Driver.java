import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** Drives Kafka's Java client. The matrix's README describes the protocol. */
public final class Driver {

    private final Map<String, KafkaProducer<String, String>> producers = new ConcurrentHashMap<>();
    private final Set<String> consumers = ConcurrentHashMap.newKeySet();

    public static void main(String[] arguments) throws IOException {
        var driver = new Driver();
        try (var input = new BufferedReader(new InputStreamReader(System.in))) {
            input.lines().forEach(line -> new Thread(() -> driver.respond(List.of(line.split(" ")))).start());
        }
        System.exit(0);
    }

    private static void report(String name, String kind, Object text) {
        System.out.println(name + " " + kind + " " + text.toString().replace('\n', ' '));
    }

    private void respond(List<String> words) {
        String name = words.get(0);
        try {
            execute(name, words.get(1), words.subList(2, words.size()));
            report(name, "ok", "");
        } catch (ExecutionException | InterruptedException | RuntimeException error) {
            report(name, "error", error);
        }
    }

    private void execute(String name, String command, List<String> arguments)
            throws ExecutionException, InterruptedException {
        var producer = producers.get(name);
        switch (command) {
            case "idempotent", "transactional" -> openProducer(name, command, arguments.get(0), arguments.get(1));
            case "send" -> producer.send(new ProducerRecord<>(name, arguments.get(0), arguments.get(1))).get();
            case "begin" -> producer.beginTransaction();
            case "offset" -> sendOffset(name, Long.parseLong(arguments.get(0)));
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            case "close" -> producers.remove(name).close(Duration.ZERO);
            case "consume" -> consume(name, arguments);
            case "leave" -> consumers.remove(name);
            default -> throw new IllegalArgumentException("unknown command " + command);
        }
    }

    private void openProducer(String name, String role, String metadataAgeMs, String brokers) {
        Map<String, Object> config = new HashMap<>();
        config.put("bootstrap.servers", brokers);
        config.put("client.id", name);
        config.put("metadata.max.age.ms", metadataAgeMs);
        boolean transactional = role.equals("transactional");
        if (transactional) {
            config.put("transactional.id", name);
            config.put("transaction.timeout.ms", 600_000);
        }

        producers.put(name, new KafkaProducer<>(config, new StringSerializer(), new StringSerializer()));
        if (transactional) {
            producers.get(name).initTransactions();
        }
    }

    // The group has no member whose metadata could replace the constructor.
    @SuppressWarnings("removal")
    private void sendOffset(String name, long offset) {
        var offsets = Map.of(new TopicPartition(name, 0), new OffsetAndMetadata(offset));
        producers.get(name).sendOffsetsToTransaction(offsets, new ConsumerGroupMetadata(name));
    }

    private void consume(String name, List<String> arguments) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", arguments.get(1),
                "client.id", name,
                "metadata.max.age.ms", arguments.get(0),
                "group.id", name,
                "auto.offset.reset", "earliest",
                "auto.commit.interval.ms", 250,
                "isolation.level", "read_committed",
                "max.partition.fetch.bytes", 4096);

        consumers.add(name);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(arguments.subList(2, arguments.size()));
            while (consumers.contains(name)) {
                try {
                    consumer.poll(Duration.ofMillis(250)).forEach(record -> report(name, "record", record.value()));
                } catch (KafkaException error) {
                    report(name, "error", error);
                }
            }
        }
    }
}
