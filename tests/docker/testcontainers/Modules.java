import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.containers.GenericContainer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts each Kafka module of Testcontainers, and passes a record through a group: Modules APACHE CONFLUENT LABEL. */
public final class Modules {
    private Modules() {}

    @SuppressWarnings("deprecation")
    public static void main(String[] args) throws Exception {
        String label = args[2];
        check(new KafkaContainer(args[0]), label, KafkaContainer::getBootstrapServers);
        check(new ConfluentKafkaContainer(args[1]), label, ConfluentKafkaContainer::getBootstrapServers);
        for (boolean kraft : List.of(false, true)) {
            var legacy = new org.testcontainers.containers.KafkaContainer(DockerImageName.parse(args[1]));
            check(kraft ? legacy.withKraft() : legacy, label, container -> container.getBootstrapServers());
        }
    }

    private static <C extends GenericContainer<C>> void check(C container, String label, Function<C, String> address)
            throws Exception {
        try (container) {
            container.withLabel(label, "").start();
            String servers = address.apply(container);
            Map<String, Object> writing = Map.of("bootstrap.servers", servers);
            try (var producer = new KafkaProducer<>(writing, new StringSerializer(), new StringSerializer())) {
                producer.send(new ProducerRecord<>("greetings", "hello")).get();
            }
            Map<String, Object> reading =
                    Map.of("bootstrap.servers", servers, "group.id", "readers", "auto.offset.reset", "earliest");
            try (var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer())) {
                consumer.subscribe(List.of("greetings"));
                var records = consumer.poll(Duration.ofSeconds(60));
                if (records.count() != 1 || !records.iterator().next().value().equals("hello")) {
                    throw new AssertionError(container.getLogs());
                }
            }
            System.out.println(container.getClass().getName() + " works");
        }
    }
}
