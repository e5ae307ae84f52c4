package millrace.flink;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.runtime.dispatcher.DispatcherGateway;
import org.apache.flink.runtime.dispatcher.DispatcherRestEndpoint;
import org.apache.flink.runtime.dispatcher.SessionDispatcherFactory;
import org.apache.flink.runtime.dispatcher.runner.DefaultDispatcherRunnerFactory;
import org.apache.flink.runtime.entrypoint.component.DefaultDispatcherResourceManagerComponentFactory;
import org.apache.flink.runtime.entrypoint.component.DispatcherResourceManagerComponentFactory;
import org.apache.flink.runtime.metrics.MetricRegistryConfiguration;
import org.apache.flink.runtime.metrics.MetricRegistryImpl;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterConfiguration;
import org.apache.flink.runtime.resourcemanager.StandaloneResourceManagerFactory;
import org.apache.flink.runtime.rest.RestEndpointFactory;
import org.apache.flink.runtime.rest.handler.RestHandlerConfiguration;
import org.apache.flink.runtime.rest.handler.RestHandlerSpecification;
import org.apache.flink.shaded.netty4.io.netty.channel.ChannelInboundHandler;

/** Flink in this process. Its REST API has no routes, because any local user could submit code through them. */
@SuppressWarnings("try") // Flink declares that close() throws Exception.
final class EmbeddedCluster extends MiniCluster {
    /** The highest parallelism. An unused slot costs nothing. */
    private static final int SLOTS = 64;

    private final LateRows lateRows;

    EmbeddedCluster(Configuration settings, LateRows lateRows) {
        super(new MiniClusterConfiguration.Builder()
                .setConfiguration(settings)
                .setCommonBindAddress("127.0.0.1")
                .setNumSlotsPerTaskManager(SLOTS)
                .withRandomPorts()
                .build());
        this.lateRows = lateRows;
    }

    @Override
    protected MetricRegistryImpl createMetricRegistry(Configuration settings, long maxMessageBytes) {
        return Release.metricRegistry(
                MetricRegistryConfiguration.fromConfiguration(settings, maxMessageBytes), settings, lateRows);
    }

    @Override
    protected DispatcherResourceManagerComponentFactory createDispatcherResourceManagerComponentFactory() {
        RestEndpointFactory<DispatcherGateway> rest =
                (settings, dispatcher, resources, blobs, executor, metrics, election, fatal) -> {
                    RestHandlerConfiguration handlers = RestHandlerConfiguration.fromConfiguration(settings);
                    return new DispatcherRestEndpoint(
                            dispatcher,
                            settings,
                            handlers,
                            resources,
                            blobs,
                            executor,
                            metrics,
                            election,
                            RestEndpointFactory.createExecutionGraphCache(handlers),
                            fatal) {
                        @Override
                        protected List<Tuple2<RestHandlerSpecification, ChannelInboundHandler>> initializeHandlers(
                                CompletableFuture<String> address) {
                            return new ArrayList<>();
                        }
                    };
                };
        return new DefaultDispatcherResourceManagerComponentFactory(
                DefaultDispatcherRunnerFactory.createSessionRunner(SessionDispatcherFactory.INSTANCE),
                StandaloneResourceManagerFactory.getInstance(),
                rest);
    }
}
