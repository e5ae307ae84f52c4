package millrace.flink;

import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.TreeMap;
import java.util.function.UnaryOperator;
import millrace.flink.RunDirectory.Sources;
import org.apache.commons.lang3.reflect.FieldUtils;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.DeserializationSchema;
import org.apache.flink.connector.kafka.lineage.DefaultKafkaDatasetIdentifier;
import org.apache.flink.connector.kafka.lineage.KafkaDatasetIdentifierProvider;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.jobgraph.OperatorID;
import org.apache.flink.streaming.api.graph.StreamGraph;
import org.apache.flink.streaming.api.graph.StreamGraphHasherV2;
import org.apache.flink.streaming.api.graph.StreamNode;
import org.apache.flink.streaming.api.operators.SourceOperatorFactory;
import org.apache.flink.streaming.connectors.kafka.table.KafkaDynamicSource;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.table.connector.ChangelogMode;
import org.apache.flink.table.connector.format.DecodingFormat;
import org.apache.flink.table.connector.source.DynamicTableSource;
import org.apache.flink.table.connector.source.ScanTableSource;
import org.apache.flink.table.connector.source.abilities.SupportsReadingMetadata;
import org.apache.flink.table.connector.source.abilities.SupportsWatermarkPushDown;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.types.DataType;

/** Flink's Kafka source, with {@link HeldWatermarks} unless the job is bounded. */
record TopicSource(KafkaDynamicSource source, Job job)
        implements ScanTableSource, SupportsReadingMetadata, SupportsWatermarkPushDown {
    static final String KEY_FORMAT = "keyDecodingFormat";
    static final String VALUE_FORMAT = "valueDecodingFormat";
    /** A restored reader continues with its old partitions while the search for new ones is still starting. */
    private static final Duration APPLICATION_STARTUP = Duration.ofSeconds(10);

    /** Wraps {@link #KEY_FORMAT} or {@link #VALUE_FORMAT}, for which the connector has no other way. */
    @SuppressWarnings("unchecked")
    void wrapFormat(String field, UnaryOperator<DecodingFormat<DeserializationSchema<RowData>>> wrap) {
        try {
            var format = (DecodingFormat<DeserializationSchema<RowData>>) FieldUtils.readField(source, field, true);
            FieldUtils.writeField(source, field, wrap.apply(format), true);
        } catch (IllegalAccessException error) {
            throw new IllegalStateException("failed to wrap the Kafka connector's format", error);
        }
    }

    @Override
    public void applyWatermark(WatermarkStrategy<RowData> strategy) {
        Duration startup = job.mode() == Job.Mode.APPLICATION ? APPLICATION_STARTUP : Duration.ZERO;
        // A bounded job may run in streaming mode, where a watermark before the end of its input would drop rows.
        source.applyWatermark(
                job.bounded()
                        ? WatermarkStrategy.<RowData>noWatermarks().withTimestampAssigner(strategy)
                        : new HeldWatermarks(strategy, startup));
    }

    @Override
    public ChangelogMode getChangelogMode() {
        return source.getChangelogMode();
    }

    @Override
    public ScanRuntimeProvider getScanRuntimeProvider(ScanContext context) {
        return source.getScanRuntimeProvider(context);
    }

    @Override
    public Map<String, DataType> listReadableMetadata() {
        return source.listReadableMetadata();
    }

    @Override
    public void applyReadableMetadata(List<String> keys, DataType producedType) {
        source.applyReadableMetadata(keys, producedType);
    }

    @Override
    public boolean supportsMetadataProjection() {
        return source.supportsMetadataProjection();
    }

    @Override
    public DynamicTableSource copy() {
        return new TopicSource((KafkaDynamicSource) source.copy(), job);
    }

    @Override
    public String asSummaryString() {
        return source.asSummaryString();
    }

    /** The generated one would print the job's credentials. */
    @Override
    public String toString() {
        return asSummaryString();
    }

    /**
     * What a planned source reads. Flink restores its offsets by operator ID and topic name, whatever the source now
     * subscribes to.
     *
     * @param clusterIds the ID of each topic of the source's cluster
     */
    record Subscription(DefaultKafkaDatasetIdentifier topics, Map<String, String> clusterIds) {
        /** Refuses state with the offsets of other topics. Returns the {@link Sources#topicIds} of the job's state. */
        static Map<String, Map<String, String>> checkAll(StreamGraph graph, Sources restored)
                throws IllegalAccessException {
            Map<Integer, byte[]> hashes = new StreamGraphHasherV2().traverseStreamGraphAndGenerateHashes(graph);
            // Hashing caches operators in the graph, where an existing cluster could not deserialize them.
            ((Map<?, ?>) FieldUtils.readField(graph, "nodeToHeadOperatorCache", true)).clear();

            Map<String, Map<String, String>> topicIds = new TreeMap<>();
            for (StreamNode node : graph.getStreamNodes()) {
                if (node.getOperatorFactory() instanceof SourceOperatorFactory<?> factory
                        && FieldUtils.readField(factory, "source", true) instanceof KafkaSource<?> kafka) {
                    String operator = new OperatorID(hashes.get(node.getId())).toHexString();
                    Map<String, String> saved = restored.topicIds().getOrDefault(operator, Map.of());
                    Subscription subscription = of(kafka);
                    saved.forEach((topic, id) -> subscription.check(topic, id, restored.file()));
                    topicIds.put(operator, subscription.addTo(saved));
                }
            }
            return topicIds;
        }

        private static Subscription of(KafkaSource<?> kafka) throws IllegalAccessException {
            var subscriber = (KafkaDatasetIdentifierProvider) FieldUtils.readField(kafka, "subscriber", true);
            var properties = (Properties) FieldUtils.readField(kafka, "props", true);
            Map<String, String> settings = new TreeMap<>();
            properties.stringPropertyNames().forEach(key -> settings.put(key, properties.getProperty(key)));
            return new Subscription(subscriber.getDatasetIdentifier().orElseThrow(), Topics.ids(settings));
        }

        private boolean includes(String topic) {
            return topics.getTopics() == null
                    ? topics.getTopicPattern().matcher(topic).matches()
                    : topics.getTopics().contains(topic);
        }

        private void check(String topic, String savedId, Path file) {
            String remedy = "start or update with SKIP_RESTORE_FROM_SNAPSHOT, which drops the state";
            if (!includes(topic)) {
                throw new ValidationException("the state has offsets of the topic " + topic
                        + ", so a table that no longer names it would keep reading it; name it again, or " + remedy);
            }

            String id = clusterIds.get(topic);
            if (savedId != null && id != null && !id.equals(savedId)) {
                throw new ValidationException("the topic " + topic + " was recreated or is on another cluster:"
                        + " its ID is " + id + ", and the state's offsets for " + savedId + " could skip records; "
                        + remedy + ", or delete " + file + " if the offsets are valid");
            }
        }

        /** The state keeps the offsets of a deleted topic, so its ID stays too. */
        private Map<String, String> addTo(Map<String, String> saved) {
            Map<String, String> ids = new TreeMap<>(saved);
            if (topics.getTopics() != null) {
                topics.getTopics().forEach(topic -> ids.putIfAbsent(topic, null));
            }
            clusterIds.keySet().stream().filter(this::includes).forEach(topic -> ids.put(topic, clusterIds.get(topic)));
            return ids;
        }
    }
}
