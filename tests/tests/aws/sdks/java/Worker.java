import java.io.FileOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.URI;
import java.nio.charset.StandardCharsets;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.kinesis.common.ConfigsBuilder;
import software.amazon.kinesis.common.InitialPositionInStream;
import software.amazon.kinesis.common.InitialPositionInStreamExtended;
import software.amazon.kinesis.common.KinesisClientUtil;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.exceptions.InvalidStateException;
import software.amazon.kinesis.exceptions.ShutdownException;
import software.amazon.kinesis.leases.LeaseAssignmentStrategy;
import software.amazon.kinesis.leases.LeaseManagementConfig;
import software.amazon.kinesis.lifecycle.events.InitializationInput;
import software.amazon.kinesis.lifecycle.events.LeaseLostInput;
import software.amazon.kinesis.lifecycle.events.ProcessRecordsInput;
import software.amazon.kinesis.lifecycle.events.ShardEndedInput;
import software.amazon.kinesis.lifecycle.events.ShutdownRequestedInput;
import software.amazon.kinesis.metrics.NullMetricsFactory;
import software.amazon.kinesis.processor.RecordProcessorCheckpointer;
import software.amazon.kinesis.processor.ShardRecordProcessor;
import software.amazon.kinesis.processor.SingleStreamTracker;
import software.amazon.kinesis.retrieval.KinesisClientRecord;
import software.amazon.kinesis.retrieval.RetrievalConfig;
import software.amazon.kinesis.retrieval.polling.PollingConfig;

/**
 * A KCL worker: {@code Worker STREAM NAME KINESIS_URL DYNAMODB_URL polling|fan-out FILE}. It appends a line for each
 * record to the file, which all workers share, and then checkpoints. It shuts down when its input ends.
 */
public final class Worker implements ShardRecordProcessor {
    private final String name;
    private final FileOutputStream output;
    private String shard;

    private Worker(String name, FileOutputStream output) {
        this.name = name;
        this.output = output;
    }

    public static void main(String[] args) throws Exception {
        var kinesis = KinesisClientUtil.createKinesisAsyncClient(
            KinesisAsyncClient.builder().endpointOverride(URI.create(args[2])));
        var dynamo = DynamoDbAsyncClient.builder().endpointOverride(URI.create(args[3])).build();
        var cloudWatch = CloudWatchAsyncClient.builder().endpointOverride(URI.create(args[3])).build();
        var start = InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        FileOutputStream output = new FileOutputStream(args[5], true);
        ConfigsBuilder configs = new ConfigsBuilder(new SingleStreamTracker(args[0], start), "application", kinesis,
            dynamo, cloudWatch, args[1], () -> new Worker(args[1], output));

        LeaseManagementConfig leases = configs.leaseManagementConfig()
            .failoverTimeMillis(10_000)
            // The first worker idles this long after it creates the leases; by default a minute.
            .shardSyncIntervalMillis(1_000)
            .leaseAssignmentIntervalMillis(1_000L)
            .leaseAssignmentStrategy(LeaseAssignmentStrategy.LEASE_COUNT_BASED)
            .cleanupLeasesUponShardCompletion(false)
            .dynamoDbLockBasedLeaderLeaseDurationInMillis(10_000)
            .dynamoDbLockBasedLeaderHeartbeatPeriodInMillis(2_000);
        // Worker metrics would ask the instance metadata address.
        leases.workerUtilizationAwareAssignmentConfig().disableWorkerMetrics(true).workerMetricsReporterFreqInMillis(3_000);
        RetrievalConfig retrieval = configs.retrievalConfig();
        if (args[4].equals("polling")) {
            retrieval.retrievalSpecificConfig(new PollingConfig(args[0], kinesis).idleTimeBetweenReadsInMillis(200));
        }
        var coordinator = configs.coordinatorConfig()
            .parentShardPollIntervalMillis(500)
            .shardConsumerDispatchPollIntervalMillis(200);
        Scheduler scheduler = new Scheduler(configs.checkpointConfig(), coordinator, leases, configs.lifecycleConfig(),
            configs.metricsConfig().metricsFactory(new NullMetricsFactory()), configs.processorConfig(), retrieval);
        new Thread(scheduler).start();
        System.in.readAllBytes();
        System.exit(scheduler.startGracefulShutdown().get() ? 0 : 1);
    }

    @Override
    public void initialize(InitializationInput input) {
        shard = input.shardId();
    }

    @Override
    public void processRecords(ProcessRecordsInput input) {
        StringBuilder lines = new StringBuilder();
        for (KinesisClientRecord record : input.records()) {
            String data = StandardCharsets.UTF_8.decode(record.data()).toString();
            lines.append(String.join(" ", name, shard, record.partitionKey(), data, "" + record.aggregated())).append('\n');
        }
        try {
            output.write(lines.toString().getBytes(StandardCharsets.UTF_8));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        checkpoint(input.checkpointer());
    }

    @Override
    public void leaseLost(LeaseLostInput input) {}

    @Override
    public void shardEnded(ShardEndedInput input) {
        checkpoint(input.checkpointer());
    }

    @Override
    public void shutdownRequested(ShutdownRequestedInput input) {
        checkpoint(input.checkpointer());
    }

    private void checkpoint(RecordProcessorCheckpointer checkpointer) {
        try {
            checkpointer.checkpoint();
        } catch (InvalidStateException | ShutdownException error) {
            System.err.println("another worker continues " + shard + ": " + error);
        }
    }
}
