import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Runs one transaction for each input line, and prints its outcome. A line is `commit` or `abort`, followed by
 * `key=bytes` for each value and `key` for each tombstone. Arguments: bootstrap servers, topic, number of partitions,
 * transactional id, request timeout in ms.
 */
public class TableWriter {
    public static void main(String[] args) throws Exception {
        int timeoutMs = Integer.parseInt(args[4]);
        Map<String, Object> config = Map.of(
                "bootstrap.servers", args[0],
                "transactional.id", args[3],
                "transaction.timeout.ms", 3 * timeoutMs,
                "request.timeout.ms", timeoutMs,
                "delivery.timeout.ms", 3 * timeoutMs,
                "max.block.ms", 15 * timeoutMs / 2);
        var input = new BufferedReader(new InputStreamReader(System.in));
        KafkaProducer<String, byte[]> producer = null;

        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            String outcome = "aborted";
            try {
                if (producer == null) {
                    producer = new KafkaProducer<>(config, new StringSerializer(), new ByteArraySerializer());
                    producer.initTransactions();
                }
                write(producer, args[1], Integer.parseInt(args[2]), words);

                if (words[0].equals("commit")) {
                    outcome = "unknown";
                    producer.commitTransaction();
                    outcome = "committed";
                } else {
                    producer.abortTransaction();
                }
            } catch (RuntimeException error) {
                System.err.println(args[3] + ": " + error);
                producer.close(Duration.ZERO);
                producer = null;
            }
            System.out.println("outcome " + outcome);
        }
    }

    static void write(KafkaProducer<String, byte[]> producer, String topic, int partitions, String[] words) {
        producer.beginTransaction();
        for (int word = 1; word < words.length; word++) {
            String[] parts = words[word].split("=");
            byte[] value = parts.length == 1 ? null : new byte[Integer.parseInt(parts[1])];
            for (int partition = 0; partition < partitions; partition++) {
                producer.send(new ProducerRecord<>(topic, partition, parts[0], value));
            }
        }
        // Without this, an abort would discard the records in the client.
        producer.flush();
    }
}
