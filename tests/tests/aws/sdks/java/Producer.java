import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;
import software.amazon.awssdk.auth.credentials.EnvironmentVariableCredentialsProvider;
import software.amazon.kinesis.producer.KinesisProducer;
import software.amazon.kinesis.producer.KinesisProducerConfiguration;
import software.amazon.kinesis.producer.UserRecordResult;

/**
 * The KPL: {@code Producer STREAM PORT CA_FILE KEYS}. For each line of input, it puts that text once under every key,
 * and prints it when all are acknowledged. The KPL keeps no order between records that are in flight together.
 */
public final class Producer {
    private Producer() {}

    public static void main(String[] args) throws Exception {
        int port = Integer.parseInt(args[1]);
        KinesisProducerConfiguration config = new KinesisProducerConfiguration()
            .setCredentialsProvider(EnvironmentVariableCredentialsProvider.create())
            .setRegion(System.getenv("AWS_REGION"))
            .setKinesisEndpoint("localhost").setKinesisPort(port)
            .setCloudwatchEndpoint("localhost").setCloudwatchPort(port)
            .setStsEndpoint("localhost").setStsPort(port)
            .setCaCertFile(args[2])
            .setRecordTtl(120_000)
            .setTempDirectory(System.getProperty("java.io.tmpdir"));
        KinesisProducer producer = new KinesisProducer(config);
        try (BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
            for (String line = input.readLine(); line != null; line = input.readLine()) {
                List<Future<UserRecordResult>> results = new ArrayList<>();
                for (int key = 0; key < Integer.parseInt(args[3]); key++) {
                    ByteBuffer data = ByteBuffer.wrap(line.getBytes(StandardCharsets.UTF_8));
                    results.add(producer.addUserRecord(args[0], "key-" + key, data));
                }
                for (Future<UserRecordResult> result : results) {
                    result.get();
                }
                System.out.println(line);
            }
        } finally {
            producer.destroy();
        }
        System.exit(0);
    }
}
