import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.MapFunction;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.state.CheckpointListener;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.datastream.DataStream;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * Writes each number of `input` to `output` with the count of its key, exactly once. Resumes from the latest checkpoint
 * in the working directory. Arguments: bootstrap servers, transaction naming strategy, and a mode: `run`, `halt`,
 * `savepoint` (stop with a savepoint once the file `stop` exists) or `restore` (resume from that savepoint).
 */
public final class Count {
    private static final int KEYS = 30;

    private Count() {}

    public static void main(String[] args) throws Exception {
        Path checkpoints = Files.createDirectories(Path.of("checkpoints").toAbsolutePath());
        Configuration settings = new Configuration();
        settings.setString("execution.checkpointing.dir", checkpoints.toUri().toString());
        settings.setString("execution.checkpointing.interval", "1s");
        settings.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        settings.setString("rest.bind-address", "127.0.0.1");
        settings.setString("jobmanager.bind-host", "127.0.0.1");
        settings.setString("taskmanager.bind-host", "127.0.0.1");
        latest(checkpoints).ifPresent(path -> settings.setString("execution.state-recovery.path", path.toString()));
        Path savepoints = Path.of("savepoints").toAbsolutePath();
        if (args[2].equals("restore")) {
            try (Stream<Path> taken = Files.list(savepoints)) {
                settings.setString("execution.state-recovery.path", taken.findFirst().orElseThrow().toString());
            }
        }
        StreamExecutionEnvironment flink = StreamExecutionEnvironment.createLocalEnvironment(2, settings);

        KafkaSource<String> source = KafkaSource.<String>builder()
            .setBootstrapServers(args[0])
            .setTopics("input")
            .setGroupId("flink")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        KafkaSink<Tuple2<Long, Long>> sink = KafkaSink.<Tuple2<Long, Long>>builder()
            .setBootstrapServers(args[0])
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("flink")
            .setTransactionNamingStrategy(TransactionNamingStrategy.valueOf(args[1]))
            // Flink's default of one hour exceeds the default `transaction.max.timeout.ms`, as on Apache Kafka.
            .setProperty("transaction.timeout.ms", "900000")
            .setRecordSerializer(KafkaRecordSerializationSchema.<Tuple2<Long, Long>>builder()
                .setTopic("output")
                .setKeySerializationSchema(new Text(true))
                .setValueSerializationSchema(new Text(false))
                .build())
            .build();
        DataStream<Tuple2<Long, Long>> counts = flink.fromSource(source, WatermarkStrategy.noWatermarks(), "input")
            .map(n -> Tuple2.of(Long.parseLong(n), 1L), Types.TUPLE(Types.LONG, Types.LONG))
            .keyBy(count -> count.f0 % KEYS, Types.LONG)
            .reduce((sum, next) -> Tuple2.of(next.f0, sum.f1 + 1));
        counts.map(new HaltBeforeCommit(args[2].equals("halt")));
        counts.sinkTo(sink);
        if (args[2].equals("savepoint")) {
            stopOnRequest(flink.executeAsync(), savepoints);
        } else {
            flink.execute();
        }
    }

    private static void stopOnRequest(JobClient job, Path savepoints) throws Exception {
        while (!Files.exists(Path.of("stop"))) {
            Thread.sleep(20);
        }
        job.stopWithSavepoint(false, savepoints.toUri().toString(), SavepointFormatType.CANONICAL).get();
    }

    private static Optional<Path> latest(Path checkpoints) throws IOException {
        try (Stream<Path> files = Files.walk(checkpoints)) {
            return files.filter(file -> file.endsWith("_metadata")).map(Path::getParent)
                .max(Comparator.comparing(dir -> Long.valueOf(dir.getFileName().toString().replace("chk-", ""))));
        }
    }

    /** Flink cannot infer the type of a lambda here. */
    private static final class Text implements SerializationSchema<Tuple2<Long, Long>> {
        private static final long serialVersionUID = 1;
        private final boolean isKey;

        Text(boolean isKey) {
            this.isKey = isKey;
        }

        @Override
        public byte[] serialize(Tuple2<Long, Long> count) {
            return (isKey ? "" + count.f0 % KEYS : count.f0 + " " + count.f1).getBytes(StandardCharsets.UTF_8);
        }
    }

    /** Ends the JVM when a checkpoint with records is complete. As the first branch, it is notified before the sink. */
    private static final class HaltBeforeCommit implements MapFunction<Tuple2<Long, Long>, Long>, CheckpointListener,
            CheckpointedFunction {
        private static final long serialVersionUID = 1;
        private final boolean enabled;
        private boolean hasRecords;
        private long haltAt = Long.MAX_VALUE;

        HaltBeforeCommit(boolean enabled) {
            this.enabled = enabled;
        }

        @Override
        public Long map(Tuple2<Long, Long> count) {
            hasRecords = true;
            return count.f0;
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {}

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            if (enabled && hasRecords) {
                haltAt = Math.min(haltAt, context.getCheckpointId());
            }
        }

        @Override
        public void notifyCheckpointComplete(long checkpoint) {
            if (checkpoint >= haltAt) {
                Runtime.getRuntime().halt(1);
            }
        }
    }
}
