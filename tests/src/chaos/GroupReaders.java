import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.errors.StreamsUncaughtExceptionHandler.StreamThreadExceptionResponse;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.Record;

/**
 * Reads a topic in a consumer, a share and a streams group until standard input ends. Prints `read GROUP PARTITION
 * OFFSET` for each record, and `redelivered PARTITION OFFSET` if the share group receives one whose acceptance was
 * confirmed. Arguments: bootstrap servers, topic, state directory.
 */
public class GroupReaders {
    static final Duration POLL = Duration.ofMillis(200);
    static final ByteArrayDeserializer BYTES = new ByteArrayDeserializer();
    /** Each new member resumes from the group's stored progress. */
    static final long MEMBER_NANOS = Duration.ofSeconds(20).toNanos();

    public static void main(String[] args) throws Exception {
        Map<String, Object> common = Map.of("bootstrap.servers", args[0], "request.timeout.ms", 5000);
        Set<String> confirmed = new HashSet<>();
        repeat(() -> consume(new HashMap<>(common), args[1]));
        repeat(() -> share(new HashMap<>(common), args[1], confirmed));
        stream(new HashMap<>(common), args[1], args[2]);

        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }

    static void repeat(Runnable member) {
        new Thread(() -> {
            while (true) {
                try {
                    member.run();
                } catch (KafkaException error) {
                    System.out.println("a member failed: " + error);
                }
            }
        }).start();
    }

    static void consume(Map<String, Object> config, String topic) {
        config.put("group.id", "consumer");
        config.put("group.protocol", "consumer");
        config.put("auto.offset.reset", "earliest");
        // A poll that fails may have advanced positions without returning their records.
        config.put("enable.auto.commit", false);
        config.put("isolation.level", "read_committed");

        long begin = System.nanoTime();
        try (var consumer = new KafkaConsumer<>(config, BYTES, BYTES)) {
            consumer.subscribe(List.of(topic));
            while (System.nanoTime() - begin < MEMBER_NANOS) {
                var records = consumer.poll(POLL);
                for (var record : records) {
                    System.out.println("read consumer " + record.partition() + " " + record.offset());
                }
                if (!records.isEmpty()) {
                    consumer.commitAsync(records.nextOffsets(), null);
                }
            }
        } catch (IllegalStateException error) {
            // After a leader change, the client's background thread can invalidate the position that poll advances.
            if (!String.valueOf(error.getMessage()).contains("without a valid current position")) {
                throw error;
            }
            throw new KafkaException(error);
        }
    }

    static void share(Map<String, Object> config, String topic, Set<String> confirmed) {
        config.put("group.id", "share");

        long begin = System.nanoTime();
        try (var consumer = new KafkaShareConsumer<>(config, BYTES, BYTES)) {
            consumer.subscribe(List.of(topic));
            while (System.nanoTime() - begin < MEMBER_NANOS) {
                Map<Integer, List<String>> accepted = new HashMap<>();
                for (var record : consumer.poll(POLL)) {
                    String position = record.partition() + " " + record.offset();
                    System.out.println((confirmed.contains(position) ? "redelivered " : "read share ") + position);
                    accepted.computeIfAbsent(record.partition(), partition -> new ArrayList<>()).add(position);
                }

                consumer.commitSync(Duration.ofSeconds(10)).forEach((partition, error) -> {
                    if (error.isEmpty()) {
                        confirmed.addAll(accepted.getOrDefault(partition.partition(), List.of()));
                    }
                });
            }
        }
    }

    static void stream(Map<String, Object> config, String topic, String stateDir) {
        config.put("application.id", "streams");
        config.put("group.protocol", "streams");
        config.put("isolation.level", "read_committed");
        config.put("commit.interval.ms", 1000);
        config.put("state.dir", stateDir);

        var builder = new StreamsBuilder();
        builder.stream(topic, Consumed.with(Serdes.ByteArray(), Serdes.ByteArray())).process(Printer::new);
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(config));
        streams.setUncaughtExceptionHandler(error -> StreamThreadExceptionResponse.REPLACE_THREAD);
        streams.start();
    }

    static class Printer extends ContextualProcessor<byte[], byte[], Void, Void> {
        @Override
        public void process(Record<byte[], byte[]> record) {
            var source = context().recordMetadata().orElseThrow();
            System.out.println("read streams " + source.partition() + " " + source.offset());
        }
    }
}
