import com.amazonaws.auth.EnvironmentVariableCredentialsProvider;
import com.amazonaws.client.builder.AwsClientBuilder.EndpointConfiguration;
import com.amazonaws.services.cloudwatch.AmazonCloudWatchClientBuilder;
import com.amazonaws.services.dynamodbv2.AmazonDynamoDBClientBuilder;
import com.amazonaws.services.kinesis.AmazonKinesisClientBuilder;
import com.amazonaws.services.kinesis.clientlibrary.exceptions.InvalidStateException;
import com.amazonaws.services.kinesis.clientlibrary.exceptions.ShutdownException;
import com.amazonaws.services.kinesis.clientlibrary.interfaces.IRecordProcessorCheckpointer;
import com.amazonaws.services.kinesis.clientlibrary.interfaces.v2.IRecordProcessor;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.InitialPositionInStream;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.KinesisClientLibConfiguration;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.ShutdownReason;
import com.amazonaws.services.kinesis.clientlibrary.lib.worker.Worker.Builder;
import com.amazonaws.services.kinesis.clientlibrary.types.InitializationInput;
import com.amazonaws.services.kinesis.clientlibrary.types.ProcessRecordsInput;
import com.amazonaws.services.kinesis.clientlibrary.types.ShutdownInput;
import com.amazonaws.services.kinesis.clientlibrary.types.UserRecord;
import com.amazonaws.services.kinesis.model.Record;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;

/**
 * A KCL 1 worker: {@code Worker STREAM NAME URL polling FILE}. It appends a line for each record to a file that all
 * workers share, and then checkpoints. It shuts down when its input ends.
 */
public final class Worker implements IRecordProcessor {
    private final String name;
    private final FileOutputStream output;
    private String shard;

    private Worker(String name, FileOutputStream output) {
        this.name = name;
        this.output = output;
    }

    // The only constructor of the configuration that is not deprecated takes every setting.
    @SuppressWarnings("deprecation")
    public static void main(String[] args) throws Exception {
        var endpoint = new EndpointConfiguration(args[2], System.getenv("AWS_REGION"));
        var keys = new EnvironmentVariableCredentialsProvider();
        var config = new KinesisClientLibConfiguration("application", args[0], keys, args[1])
            .withInitialPositionInStream(InitialPositionInStream.TRIM_HORIZON)
            .withFailoverTimeMillis(5_000)
            .withShardSyncIntervalMillis(1_000)
            .withParentShardPollIntervalMillis(500)
            .withIdleTimeBetweenReadsInMillis(200)
            .withCleanupLeasesUponShardCompletion(false);

        FileOutputStream output = new FileOutputStream(args[4], true);
        var worker = new Builder()
            .config(config)
            .kinesisClient(AmazonKinesisClientBuilder.standard().withEndpointConfiguration(endpoint).build())
            .dynamoDBClient(AmazonDynamoDBClientBuilder.standard().withEndpointConfiguration(endpoint).build())
            .cloudWatchClient(AmazonCloudWatchClientBuilder.standard().withEndpointConfiguration(endpoint).build())
            .recordProcessorFactory(() -> new Worker(args[1], output))
            .build();
        new Thread(worker).start();

        System.in.readAllBytes();
        System.exit(worker.startGracefulShutdown().get() ? 0 : 1);
    }

    @Override
    public void initialize(InitializationInput input) {
        shard = input.getShardId();
    }

    @Override
    public void processRecords(ProcessRecordsInput input) {
        // A worker that is killed during a write leaves part of a line.
        StringBuilder lines = new StringBuilder("\n");
        for (Record record : input.getRecords()) {
            String data = StandardCharsets.UTF_8.decode(record.getData()).toString();
            boolean isAggregated = ((UserRecord) record).isAggregated();
            lines.append(String.join(" ", name, shard, record.getPartitionKey(), data, isAggregated + ";\n"));
        }

        try {
            output.write(lines.toString().getBytes(StandardCharsets.UTF_8));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        checkpoint(input.getCheckpointer());
    }

    @Override
    public void shutdown(ShutdownInput input) {
        if (input.getShutdownReason() == ShutdownReason.TERMINATE) {
            checkpoint(input.getCheckpointer());
        }
    }

    private void checkpoint(IRecordProcessorCheckpointer checkpointer) {
        try {
            checkpointer.checkpoint();
        } catch (InvalidStateException | ShutdownException error) {
            System.err.println("another worker continues " + shard + ": " + error);
        }
    }
}
