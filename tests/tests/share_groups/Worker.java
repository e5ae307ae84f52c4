import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

/**
 * Accepts the records of topic `t` in group `g` until it has seen `args[1]` of them. Fails if a record comes back after
 * the broker has confirmed its acceptance.
 */
public class Worker {
    public static void main(String[] args) {
        Map<String, Object> config = Map.of("bootstrap.servers", args[0], "group.id", "g", "max.poll.records", 7,
            "share.acknowledgement.mode", "explicit", "share.acquire.mode", "record_limit");
        Set<String> seen = new HashSet<>(), confirmed = new HashSet<>(), released = new HashSet<>();
        long deadline = System.nanoTime() + Duration.ofSeconds(200).toNanos();
        try (var consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("t"));
            while (seen.size() < Integer.parseInt(args[1])) {
                if (System.nanoTime() > deadline) throw new IllegalStateException("saw only " + seen.size());
                Map<Integer, List<String>> accepted = new HashMap<>();
                for (ConsumerRecord<String, String> record : consumer.poll(Duration.ofMillis(200))) {
                    String id = record.partition() + "@" + record.offset();
                    if (confirmed.contains(id)) throw new IllegalStateException(id + " was redelivered");
                    // Released records leave accepted ones behind the start offset.
                    if (record.offset() % 5 == 0 && released.add(id)) {
                        consumer.acknowledge(record, AcknowledgeType.RELEASE);
                        continue;
                    }
                    consumer.acknowledge(record, AcknowledgeType.ACCEPT);
                    seen.add(id);
                    accepted.computeIfAbsent(record.partition(), partition -> new ArrayList<>()).add(id);
                }
                consumer.commitSync().forEach((partition, error) -> {
                    if (error.isEmpty()) confirmed.addAll(accepted.getOrDefault(partition.partition(), List.of()));
                });
            }
        }
        System.out.println("seen " + seen.size());
    }
}
