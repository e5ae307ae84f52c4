package millrace.connect;

import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.connect.cli.ConnectDistributed;
import org.apache.kafka.connect.connector.policy.ConnectorClientConfigOverridePolicy;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.runtime.Worker;
import org.apache.kafka.connect.runtime.distributed.DistributedConfig;
import org.apache.kafka.connect.runtime.distributed.DistributedHerder;
import org.apache.kafka.connect.runtime.isolation.Plugins;
import org.apache.kafka.connect.runtime.rest.RestClient;
import org.apache.kafka.connect.runtime.rest.RestServer;
import org.apache.kafka.connect.storage.Converter;
import org.apache.kafka.connect.storage.KafkaConfigBackingStore;
import org.apache.kafka.connect.storage.KafkaOffsetBackingStore;
import org.apache.kafka.connect.storage.KafkaStatusBackingStore;
import org.apache.kafka.connect.util.ConnectUtils;
import org.apache.kafka.connect.util.SharedTopicAdmin;

/**
 * A worker that uses the internal listener for its control topics and its group, and a client listener for its tasks.
 *
 * <p>Connect's own {@code producer.bootstrap.servers} cannot do that. The worker would assume a second cluster, and copy
 * the offsets of exactly-once tasks outside their transactions. Admin clients of tasks would also inherit the node's key.
 */
public final class ManagedWorker extends ConnectDistributed {
    private static final String CONTROL_PREFIX = "millrace.control.";

    private ManagedWorker(String[] args) {
        super(args);
    }

    public static void main(String[] args) {
        new ManagedWorker(args).run();
    }

    @Override
    protected DistributedHerder createHerder(DistributedConfig tasks, String id, Plugins plugins,
            ConnectorClientConfigOverridePolicy policy, RestServer server, RestClient client) {
        DistributedConfig control = controlSettings(tasks);
        String clientId = ConnectUtils.clientIdBase(control);
        SharedTopicAdmin admin = new SharedTopicAdmin(control.originals(Map.of("client.id", clientId + "shared-admin")));

        Converter keys = plugins.newInternalConverter(true, JsonConverter.class.getName(), Map.of("schemas.enable", "false"));
        KafkaOffsetBackingStore offsets = new KafkaOffsetBackingStore(admin, () -> clientId, keys);
        offsets.configure(control);
        Worker worker = new Worker(id, Time.SYSTEM, plugins, tasks, offsets, policy);

        Converter values = worker.getInternalValueConverter();
        KafkaConfigBackingStore configs = new KafkaConfigBackingStore(values, control, worker.configTransformer(), admin, clientId);
        KafkaStatusBackingStore statuses = new KafkaStatusBackingStore(Time.SYSTEM, values, admin, clientId);
        statuses.configure(control);

        String url = server.advertisedUrl().toString();
        return new DistributedHerder(
                control, Time.SYSTEM, worker, control.kafkaClusterId(), statuses, configs, url, client, policy, List.of(), admin);
    }

    private static DistributedConfig controlSettings(DistributedConfig tasks) {
        Map<String, String> settings = new HashMap<>(tasks.originalsStrings());
        settings.keySet().removeIf(key -> key.startsWith("ssl.") || key.startsWith("sasl."));
        tasks.originalsWithPrefix(CONTROL_PREFIX).forEach((key, value) -> settings.put(key, value.toString()));
        return new DistributedConfig(settings);
    }
}
