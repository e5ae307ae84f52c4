package millrace.flink;

import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import org.apache.kafka.clients.producer.Partitioner;
import org.apache.kafka.common.Cluster;
import org.apache.kafka.common.utils.Utils;

/** Avoids the partitions that a merge of shards has closed. A later merge ends the job, which is then planned again. */
public final class OpenShards implements Partitioner {
    private static final String CLOSED = "millrace.closed.partitions";
    /** Records without a key stay with one partition for this long, so that they fill its batches. */
    private static final int RECORDS_PER_TURN = 64;

    private final AtomicLong records = new AtomicLong();
    private Set<Integer> closed = Set.of();
    private volatile int[] open = {};

    /** Kafka's producer creates it by its name. */
    public OpenShards() {}

    /** Leaves the options of a topic without closed partitions as they are. */
    static void avoid(List<Integer> closed, Map<String, String> options) {
        if (!closed.isEmpty()) {
            options.putIfAbsent("properties.partitioner.class", OpenShards.class.getName());
            options.put("properties." + CLOSED, closed.stream().map(String::valueOf).collect(Collectors.joining(",")));
        }
    }

    @Override
    public void configure(Map<String, ?> settings) {
        String[] listed = settings.get(CLOSED).toString().split(",");
        closed = Arrays.stream(listed).map(Integer::valueOf).collect(Collectors.toSet());
    }

    @Override
    public int partition(String topic, Object key, byte[] keyBytes, Object value, byte[] valueBytes, Cluster cluster) {
        int count = cluster.partitionsForTopic(topic).size();
        int[] known = open;
        if (known.length + closed.size() != count) {
            known = IntStream.range(0, count).filter(it -> !closed.contains(it)).toArray();
            open = known;
        }

        if (keyBytes == null) {
            return known[Math.floorMod(records.getAndIncrement() / RECORDS_PER_TURN, known.length)];
        }
        return known[Utils.toPositive(Utils.murmur2(keyBytes)) % known.length];
    }

    @Override
    public void close() {}
}
