import com.amazonaws.auth.EnvironmentVariableCredentialsProvider;
import com.amazonaws.services.kinesis.producer.KinesisProducer;
import com.amazonaws.services.kinesis.producer.KinesisProducerConfiguration;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.Future;
import java.util.stream.IntStream;

/**
 * The KPL 0.15: {@code OldProducer STREAM PORT CA_FILE COUNT}. It puts the numbers below COUNT, each as its own key, and
 * exits when its input ends.
 */
public final class OldProducer {
    private OldProducer() {}

    public static void main(String[] args) throws Exception {
        long port = Long.parseLong(args[1]);
        KinesisProducer producer = new KinesisProducer(new KinesisProducerConfiguration()
                .setRegion(System.getenv("AWS_REGION"))
                .setCredentialsProvider(new EnvironmentVariableCredentialsProvider())
                .setStsEndpoint("localhost")
                .setStsPort(port)
                .setKinesisEndpoint("localhost")
                .setKinesisPort(port)
                .setCloudwatchEndpoint("localhost")
                .setCloudwatchPort(port)
                .setCaCertPath(args[2])
                .setMetricsUploadDelay(1000)
                .setTempDirectory("."));

        var results = IntStream.range(0, Integer.parseInt(args[3]))
                .mapToObj(String::valueOf)
                .map(number -> producer.addUserRecord(args[0], number, StandardCharsets.UTF_8.encode(number)))
                .toList();
        try {
            for (Future<?> result : results) {
                result.get();
            }
            System.in.readAllBytes();
        } finally {
            producer.destroy();
        }
        System.exit(0);
    }
}
