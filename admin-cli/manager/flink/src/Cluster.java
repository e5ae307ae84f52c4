package millrace.flink;

import java.net.SocketException;
import java.net.UnknownHostException;
import java.nio.file.Path;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.apache.commons.lang3.exception.ExceptionUtils;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.JobStatus;
import org.apache.flink.api.dag.Pipeline;
import org.apache.flink.client.ClientUtils;
import org.apache.flink.client.deployment.ClusterClientJobClientAdapter;
import org.apache.flink.client.deployment.StandaloneClusterDescriptor;
import org.apache.flink.client.deployment.StandaloneClusterId;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.PipelineOptions;
import org.apache.flink.configuration.RestOptions;
import org.apache.flink.core.execution.CheckpointType;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.PipelineExecutor;
import org.apache.flink.core.execution.PipelineExecutorFactory;
import org.apache.flink.core.execution.PipelineExecutorServiceLoader;
import org.apache.flink.runtime.minicluster.MiniCluster;
import org.apache.flink.runtime.minicluster.MiniClusterJobClient;
import org.apache.flink.streaming.api.graph.StreamGraph;
import org.apache.flink.table.api.ValidationException;

/** Submits jobs to the embedded cluster or to an existing one, and remembers them. */
final class Cluster implements PipelineExecutorServiceLoader, PipelineExecutorFactory, PipelineExecutor {
    private static final String NAME = "millrace";
    private static final int CANCEL_TIMEOUT_SECONDS = 5;

    final Configuration settings;
    final List<JobClient> jobs = new CopyOnWriteArrayList<>();
    /** Null for an existing cluster. It starts while the SQL is planned. */
    private final FutureTask<MiniCluster> embedded;

    private Preparation preparation = (graph, jobSettings) -> {};

    /** Changes or refuses a job that is planned and not yet submitted. */
    interface Preparation {
        void apply(StreamGraph graph, Configuration jobSettings) throws Exception;
    }

    Cluster(Job job, Configuration settings, LateRows lateRows) {
        this.settings = settings;
        if (settings.contains(RestOptions.ADDRESS) || job.mode() == Job.Mode.DRY_RUN) {
            embedded = null;
            return;
        }
        Configuration copy = new Configuration(settings);
        embedded = new FutureTask<>(() -> {
            MiniCluster cluster = new EmbeddedCluster(copy, lateRows);
            cluster.start();
            return cluster;
        });
        new Thread(embedded, "embedded-start").start();
        lateRows.start();
    }

    /** Our defaults, overridden by the job's settings. */
    static Configuration settings(Job job) {
        Configuration settings = new Configuration();
        settings.setString("execution.target", NAME);
        settings.setString("execution.attached", "false");
        settings.setString("parallelism.default", "1");
        // The manager restarts a failed application, and reports why it failed.
        settings.setString("restart-strategy.type", "none");
        settings.setString("table.local-time-zone", "UTC");
        settings.setString("table.column-expansion-strategy", "EXCLUDE_ALIASED_VIRTUAL_METADATA_COLUMNS");
        if (!job.bounded()) {
            // A partition without records would keep every window open.
            settings.setString("table.exec.source.idle-timeout", "10 s");
        }
        if (job.flink().containsKey(RestOptions.ADDRESS.key())) {
            settings.setString("rest.retry.max-attempts", "2");
            settings.setString("rest.retry.delay", "1 s");
            settings.set(
                    PipelineOptions.JARS,
                    job.shippedJars().stream()
                            .map(jar -> Path.of(jar).toUri().toString())
                            .toList());
        } else {
            for (String host :
                    List.of("rest.bind-address", "jobmanager.bind-host", "taskmanager.bind-host", "taskmanager.host")) {
                settings.setString(host, "127.0.0.1");
            }
            settings.setString("security.delegation.tokens.enabled", "false");
            // Flink loads our Kafka connector even if a jar has its own, so the client must be ours too.
            // A jar's own copy of AWS's runtime library would not find the properties.
            settings.setString(
                    "classloader.parent-first-patterns.additional",
                    "org.apache.kafka.;com.amazonaws.services.kinesisanalytics.runtime.");
            // Each slot gets 128 MB to sort and join in batch mode. It is allocated only on use.
            settings.setString("taskmanager.memory.managed.size", "8 gb");
        }
        job.flink().forEach(settings::setString);
        return settings;
    }

    void prepareJobsWith(Preparation preparation) {
        this.preparation = preparation;
    }

    @Override
    public CompletableFuture<JobClient> execute(Pipeline pipeline, Configuration jobSettings, ClassLoader loader)
            throws Exception {
        preparation.apply((StreamGraph) pipeline, jobSettings);

        JobClient job;
        if (embedded == null) {
            job = await(Release.remoteExecutor(jobSettings).execute(pipeline, jobSettings, loader));
        } else {
            MiniCluster cluster = embedded.get();
            JobID id = Release.submit(cluster, pipeline, jobSettings, loader).get().getJobID();
            ClientUtils.waitUntilJobInitializationFinished(
                    () -> cluster.getJobStatus(id).get(),
                    () -> cluster.requestJobResult(id).get(),
                    loader);
            job = new MiniClusterJobClient(id, cluster, loader, MiniClusterJobClient.JobFinalizationBehavior.NOTHING);
        }
        jobs.add(job);
        return CompletableFuture.completedFuture(job);
    }

    /** The job `id`, if an existing cluster runs it or has finished it. */
    Optional<JobClient> find(JobID id) throws Exception {
        if (embedded != null) {
            return Optional.empty();
        }
        var provider = new StandaloneClusterDescriptor(settings).retrieve(StandaloneClusterId.getInstance());
        try (var client = provider.getClusterClient()) {
            return await(client.listJobs()).stream()
                    .filter(job -> job.getJobId().equals(id))
                    .filter(job -> job.getJobState() == JobStatus.FINISHED
                            || !job.getJobState().isGloballyTerminalState())
                    .findAny()
                    .map(job -> new ClusterClientJobClientAdapter<>(provider, id, Cluster.class.getClassLoader()));
        }
    }

    /** Returns when a new checkpoint of the job is complete. */
    void checkpoint(JobID id) throws Exception {
        if (embedded != null) {
            embedded.get().triggerCheckpoint(id).get();
            return;
        }
        var provider = new StandaloneClusterDescriptor(settings).retrieve(StandaloneClusterId.getInstance());
        try (var client = provider.getClusterClient()) {
            await(client.triggerCheckpoint(id, CheckpointType.CONFIGURED));
        }
    }

    private <T> T await(CompletableFuture<T> response) throws Exception {
        try {
            return response.get();
        } catch (ExecutionException error) {
            Throwable root = ExceptionUtils.getRootCause(error);
            if (root instanceof SocketException || root instanceof UnknownHostException) {
                throw new ValidationException("cannot reach Flink at " + settings.get(RestOptions.ADDRESS) + ":"
                        + settings.get(RestOptions.PORT) + ": " + root.getMessage());
            }
            throw error;
        }
    }

    /** Cancels the jobs on an existing cluster. Embedded jobs end with the process. */
    void cancelJobs() throws Exception {
        for (JobClient job : embedded == null ? jobs : List.<JobClient>of()) {
            // Cancelling a job that has ended fails.
            job.cancel().exceptionally(ended -> null).get(CANCEL_TIMEOUT_SECONDS, TimeUnit.SECONDS);
        }
    }

    @Override
    public PipelineExecutorFactory getExecutorFactory(Configuration ignored) {
        return this;
    }

    @Override
    public Stream<String> getExecutorNames() {
        return Stream.of(NAME);
    }

    @Override
    public String getName() {
        return NAME;
    }

    @Override
    public boolean isCompatibleWith(Configuration ignored) {
        return true;
    }

    @Override
    public PipelineExecutor getExecutor(Configuration ignored) {
        return this;
    }
}
