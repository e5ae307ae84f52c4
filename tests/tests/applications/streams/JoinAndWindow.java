import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.TimeWindows;

/**
 * Joins each number of `input` with the number 1,000 above it, and counts the pairs by last digit and second. Writes
 * pairs and counts to `output`, exactly once. Arguments: bootstrap servers, state directory and group protocol.
 */
public final class JoinAndWindow {
    private static final Duration SECOND = Duration.ofSeconds(1);
    /** No record is late, so the output does not depend on the order in which partitions are read. */
    private static final Duration GRACE = Duration.ofHours(1);

    private JoinAndWindow() {}

    public static void main(String[] args) {
        Properties settings = new Properties();
        settings.put("application.id", "join-and-window");
        settings.put("bootstrap.servers", args[0]);
        settings.put("state.dir", args[1]);
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Every update is emitted, so the output shows a lost or repeated one.
        settings.put("statestore.cache.max.bytes", 0);
        settings.put("group.protocol", args[2]);
        if (args[2].equals("classic")) {
            // A restarted instance waits for the killed one's session to end.
            settings.put("session.timeout.ms", 6000);
        }
        // Changelogs are compacted, and repartition topics purged, during the test.
        settings.put("topic.segment.ms", 500);
        settings.put("repartition.purge.interval.ms", 1000);

        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> numbers = builder.stream("input");
        KStream<String, String> later = numbers.selectKey((key, n) -> "pair " + (Long.parseLong(n) - 1000));
        KStream<String, String> pairs = numbers.selectKey((key, n) -> "pair " + n)
            .join(later, (a, b) -> a + "+" + b, JoinWindows.ofTimeDifferenceAndGrace(SECOND, GRACE));
        pairs.to("output");
        pairs.groupBy((key, pair) -> "digit " + pair.charAt(pair.length() - 1))
            .windowedBy(TimeWindows.ofSizeAndGrace(SECOND, GRACE))
            .count()
            .toStream((digit, count) -> digit.key() + " in window " + digit.window().start() / 1000 % 1000)
            .mapValues(count -> count.toString())
            .to("output");
        new KafkaStreams(builder.build(), settings).start();
    }
}
