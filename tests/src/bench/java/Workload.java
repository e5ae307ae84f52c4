import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Random;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Produces keyed records and consumes them. The clients stay connected between commands, so that the JVM is warm.
 *
 * <p>Arguments: bootstrap servers, topic, number of producers, bytes of a value, and client settings as key=value.
 * Standard input has one command per line:
 *
 * <ul>
 *   <li>{@code consume} starts a consumer at the earliest offsets.
 *   <li>{@code produce RATE SECONDS} prints one line of JSON, once all records are acknowledged and consumed. A rate of
 *       0 is unlimited. Otherwise latency counts from a record's scheduled time, even if it was sent later.
 * </ul>
 */
public final class Workload {
    private static final int KEYS = 10_000;
    private static final int VALUES = 1_000;
    private static final Duration DRAIN_TIMEOUT = Duration.ofMinutes(3);

    private final Map<String, Object> settings = new HashMap<>();
    private final String topic;
    private final List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
    private final byte[][] keys = new byte[KEYS][];
    private final byte[][] values = new byte[VALUES][];
    private final Random random = new Random(1);

    private final AtomicLong received = new AtomicLong();
    private long sent;
    private boolean isConsuming;
    private volatile Step step = new Step();

    /** The measurements of one {@code produce} command. */
    private static final class Step {
        final long start = System.nanoTime();
        final Histogram acks = new Histogram();
        final Histogram endToEnd = new Histogram();
        /** When the consumer last received a record of an earlier step. */
        volatile long backlogEnd = start;
    }

    /** Counts durations in buckets that are 1% apart. */
    private static final class Histogram {
        private static final double BUCKET = Math.log(1.01);
        private final AtomicLongArray counts = new AtomicLongArray(3_000);

        void add(long nanos) {
            counts.incrementAndGet((int) (Math.log(Math.max(nanos, 1)) / BUCKET));
        }

        double millisAt(double quantile) {
            long total = 0;
            for (int bucket = 0; bucket < counts.length(); bucket++) {
                total += counts.get(bucket);
            }

            int bucket = 0;
            for (long below = counts.get(0); below < total * quantile; below += counts.get(bucket)) {
                bucket++;
            }
            return Math.exp((bucket + 0.5) * BUCKET) / 1e6;
        }

        String json() {
            return String.format(Locale.ROOT, "{\"p50\": %f, \"p99\": %f}", millisAt(0.5), millisAt(0.99));
        }
    }

    private Workload(String[] args) {
        topic = args[1];

        settings.put("bootstrap.servers", args[0]);
        for (String setting : List.of(args).subList(4, args.length)) {
            String[] pair = setting.split("=", 2);
            settings.put(pair[0], pair[1]);
        }
        for (int count = Integer.parseInt(args[2]); count > 0; count--) {
            producers.add(new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()));
        }

        for (int index = 0; index < KEYS; index++) {
            keys[index] = ("key-" + index).getBytes(StandardCharsets.UTF_8);
        }

        // The second half of a value stays zero, so that compression halves it.
        int size = Integer.parseInt(args[3]);
        byte[] half = new byte[size / 2];
        for (int index = 0; index < VALUES; index++) {
            random.nextBytes(half);
            values[index] = ByteBuffer.allocate(size).put(half).array();
        }
    }

    public static void main(String[] args) throws IOException, InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        Workload workload = new Workload(args);

        BufferedReader commands = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = commands.readLine(); line != null; line = commands.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "consume" -> workload.startConsumer();
                case "produce" -> workload.produce(Long.parseLong(words[1]), Double.parseDouble(words[2]));
                default -> throw new IllegalArgumentException("unknown command: " + line);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }

    private void startConsumer() {
        isConsuming = true;
        new Thread(this::consume).start();
    }

    private void consume() {
        settings.putAll(Map.of("group.id", "workload", "auto.offset.reset", "earliest"));
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(List.of(topic));
            while (true) {
                for (ConsumerRecord<byte[], byte[]> record : consumer.poll(Duration.ofSeconds(1))) {
                    count(ByteBuffer.wrap(record.value()).getLong());
                }
            }
        }
    }

    private void count(long due) {
        Step current = step;
        if (due < current.start) {
            current.backlogEnd = System.nanoTime();
        } else {
            current.endToEnd.add(System.nanoTime() - due);
        }
        received.incrementAndGet();
    }

    private void produce(long rate, double seconds) throws InterruptedException {
        Step current = new Step();
        step = current;

        long end = current.start + (long) (seconds * 1e9);
        long count = 0;
        for (long now = current.start; now < end; now = System.nanoTime()) {
            long due = rate == 0 ? now : current.start + count * 1_000_000_000L / rate;
            if (due > now) {
                LockSupport.parkNanos(due - now);
            } else {
                send(current, due);
                count++;
            }
        }

        producers.forEach(KafkaProducer::flush);
        double elapsed = (System.nanoTime() - current.start) / 1e9;
        awaitConsumer();

        System.out.printf(
                Locale.ROOT,
                "{\"records\": %d, \"seconds\": %f, \"ack_ms\": %s, \"end_to_end_ms\": %s, \"backlog_seconds\": %f}%n",
                count,
                elapsed,
                current.acks.json(),
                current.endToEnd.json(),
                (current.backlogEnd - current.start) / 1e9);
    }

    /** A value starts with its scheduled time. The producer copies it before {@code send} returns. */
    private void send(Step current, long due) {
        byte[] value = values[(int) (sent % VALUES)];
        ByteBuffer.wrap(value).putLong(due);

        var record = new ProducerRecord<>(topic, keys[random.nextInt(KEYS)], value);
        producers.get((int) (sent % producers.size())).send(record, (metadata, error) -> {
            if (error != null) {
                fail(error);
            }
            current.acks.add(System.nanoTime() - due);
        });
        sent++;
    }

    private void awaitConsumer() throws InterruptedException {
        long deadline = System.nanoTime() + DRAIN_TIMEOUT.toNanos();
        while (isConsuming && received.get() < sent) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("consumed only " + received + " of " + sent + " records");
            }
            TimeUnit.MILLISECONDS.sleep(10);
        }
    }
}
