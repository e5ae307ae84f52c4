import java.io.FileOutputStream;
import java.net.URI;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.kinesis.common.ConfigsBuilder;
import software.amazon.kinesis.common.InitialPositionInStream;
import software.amazon.kinesis.common.InitialPositionInStreamExtended;
import software.amazon.kinesis.common.KinesisClientUtil;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.leases.LeaseAssignmentStrategy;
import software.amazon.kinesis.leases.LeaseManagementConfig;
import software.amazon.kinesis.processor.SingleStreamTracker;
import software.amazon.kinesis.retrieval.RetrievalConfig;
import software.amazon.kinesis.retrieval.polling.PollingConfig;

/** A KCL 3 worker: {@code Worker STREAM NAME URL polling|fan-out FILE}. It shuts down when its input ends. */
public final class Worker {
    private Worker() {}

    public static void main(String[] args) throws Exception {
        URI endpoint = URI.create(args[2]);
        var kinesis = KinesisClientUtil.createKinesisAsyncClient(KinesisAsyncClient.builder().endpointOverride(endpoint));
        var dynamo = DynamoDbAsyncClient.builder().endpointOverride(endpoint).build();
        var cloudWatch = CloudWatchAsyncClient.builder().endpointOverride(endpoint).build();
        var start = InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        FileOutputStream output = new FileOutputStream(args[4], true);
        ConfigsBuilder configs = new ConfigsBuilder(new SingleStreamTracker(args[0], start), "application", kinesis,
            dynamo, cloudWatch, args[1], () -> new Processor(args[1], output));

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
        if (args[3].equals("polling")) {
            retrieval.retrievalSpecificConfig(new PollingConfig(args[0], kinesis).idleTimeBetweenReadsInMillis(200));
        }
        var coordinator = configs.coordinatorConfig()
            .parentShardPollIntervalMillis(500)
            .shardConsumerDispatchPollIntervalMillis(200);
        Scheduler scheduler = new Scheduler(configs.checkpointConfig(), coordinator, leases, configs.lifecycleConfig(),
            configs.metricsConfig(), configs.processorConfig(), retrieval);
        new Thread(scheduler).start();
        System.in.readAllBytes();
        System.exit(scheduler.startGracefulShutdown().get() ? 0 : 1);
    }
}
