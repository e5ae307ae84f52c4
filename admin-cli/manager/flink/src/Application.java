package millrace.flink;

import java.io.File;
import java.net.URL;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import millrace.flink.RunDirectory.Kind;
import millrace.flink.RunDirectory.Request;
import millrace.flink.RunDirectory.Sources;
import org.apache.flink.api.common.JobID;
import org.apache.flink.api.common.JobStatus;
import org.apache.flink.client.ClientUtils;
import org.apache.flink.client.program.PackagedProgram;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.configuration.PipelineOptions;
import org.apache.flink.configuration.PipelineOptionsInternal;
import org.apache.flink.configuration.StateRecoveryOptions;
import org.apache.flink.core.execution.JobClient;
import org.apache.flink.core.execution.SavepointFormatType;
import org.apache.flink.core.fs.FileSystem;
import org.apache.flink.core.fs.Path;
import org.apache.flink.core.plugin.PluginUtils;
import org.apache.flink.runtime.checkpoint.CheckpointFailureReason;
import org.apache.flink.runtime.jobgraph.SavepointRestoreSettings;
import org.apache.flink.table.api.ValidationException;
import org.apache.flink.util.ExceptionUtils;

/** Runs one job from its newest checkpoint, and serves the manager's requests. A failure ends the process. */
final class Application {
    private static final int POLL_MS = 200;
    private static final int END_TIMEOUT_SECONDS = 5;
    private static final int CANCEL_TIMEOUT_SECONDS = 15;

    private final Job job;
    private final RunDirectory run;
    private final Checkpoints checkpoints;
    private final Configuration settings;
    private final Cluster cluster;
    private volatile JobClient running;

    Application(Job job) {
        this.job = job;
        run = new RunDirectory(java.nio.file.Path.of(job.directory()));
        checkpoints = new Checkpoints(job);
        settings = Cluster.settings(job);
        if (job.stateUrl() != null) {
            FileSystem.initialize(settings, PluginUtils.createPluginManagerFromRootFolder(settings));
        }
        settings.addAll(checkpoints.settings());
        // No log level hides it.
        LateRows lateRows = new LateRows(warning -> System.err.println(Instant.now() + " WARN " + warning));
        cluster = new Cluster(job, settings, lateRows);
    }

    void run() throws Exception {
        try {
            running = findSubmitted().orElse(null);
            // A forced stop must also interrupt planning and savepoints, so those have their own thread.
            FutureTask<Void> work = new FutureTask<>(this::work);
            if (!isCancelled()) {
                new Thread(work, "application").start();
            }
            while (!work.isDone() && !isCancelled()) {
                Thread.sleep(POLL_MS);
            }
            if (isCancelled()) {
                cancel();
            } else {
                work.get();
            }
            run.markEnded();
        } catch (Exception | LinkageError error) {
            run.reportFailure(Failure.of(error));
            throw error;
        }
    }

    private Optional<JobClient> findSubmitted() throws Exception {
        Optional<JobID> id = run.submittedJob();
        return id.isPresent() ? cluster.find(id.get()) : Optional.empty();
    }

    private boolean isCancelled() throws Exception {
        return run.request().filter(request -> request.kind() == Kind.CANCEL).isPresent();
    }

    /** Waits for the tasks to close, because a sink then aborts its open transaction. */
    private void cancel() throws Exception {
        JobClient client = running == null ? findSubmitted().orElse(null) : running;
        if (client != null) {
            client.cancel()
                    .thenCompose(sent -> client.getJobExecutionResult())
                    .exceptionally(cancelled -> null)
                    .get(CANCEL_TIMEOUT_SECONDS, TimeUnit.SECONDS);
        }
    }

    private Void work() throws Exception {
        try {
            follow();
        } catch (Exception error) {
            // The request would wait for every restart, and block the update that repairs the job.
            Optional<Request> snapshot = run.request().filter(request -> request.kind() == Kind.SNAPSHOT);
            if (snapshot.isPresent()) {
                run.fail(snapshot.get(), error);
            }

            // A failing job takes no savepoint, but it must be possible to update it without losing its state.
            Optional<Request> stop = run.request().filter(request -> request.kind() == Kind.STOP);
            if (stop.isEmpty() || findSubmitted().isPresent()) {
                throw error;
            }
            error.printStackTrace();
            completeWithCopy(stop.get(), restorePoint());
        }
        return null;
    }

    /** Returns when the job has finished or stopped. */
    private void follow() throws Exception {
        if (running == null) {
            running = submit();
        }
        run.markStarted();
        CompletableFuture<?> result = running.getJobExecutionResult();
        while (!result.isDone()) {
            Optional<Request> request = run.request().filter(asked -> asked.kind() != Kind.CANCEL);
            if (request.isPresent()
                    && running.getJobStatus().get() == JobStatus.RUNNING
                    && serve(request.get(), result)) {
                return;
            }
            Thread.sleep(POLL_MS);
        }
        result.get();
        // On an existing cluster, the savepoint of a stop can complete while no runner waits for it.
        Optional<Request> stop = run.request().filter(request -> request.kind() == Kind.STOP);
        if (stop.isPresent()) {
            completeWithCopy(stop.get(), newestCheckpoint().orElse(null));
        }
    }

    /** `checkpoint` is null if there is no state. */
    private void completeWithCopy(Request request, Path checkpoint) throws Exception {
        run.complete(request, checkpoint == null ? null : checkpoints.copy(checkpoint, request.directory()));
    }

    private Optional<Path> newestCheckpoint() throws Exception {
        return checkpoints.newest(
                run.request().filter(request -> request.kind() == Kind.STOP).map(Request::directory));
    }

    /** Returns whether the job has stopped. */
    private boolean serve(Request request, CompletableFuture<?> result) throws Exception {
        String target = checkpoints.locate(request.directory()).toString();
        boolean stops = request.kind() == Kind.STOP;
        try {
            String location = stops
                    ? running.stopWithSavepoint(false, target, SavepointFormatType.NATIVE)
                            .get()
                    : running.triggerSavepoint(target, SavepointFormatType.NATIVE)
                            .get();
            if (!stops) {
                commitOutput();
            }
            run.complete(request, new Path(location).getName());
            return stops;
        } catch (ExecutionException error) {
            boolean tooEarly = ExceptionUtils.stringifyException(error)
                    .contains(CheckpointFailureReason.NOT_ALL_REQUIRED_TASKS_RUNNING.message());
            // A task that fails declines the savepoint before its job ends.
            if (!tooEarly && !endsSoon(result) && running.getJobStatus().get() == JobStatus.RUNNING) {
                run.fail(request, error);
            }
            return false;
        }
    }

    /**
     * A savepoint leaves its transactions open, and a restore after their timeout would lose their output. Sinks commit
     * them when told that a later checkpoint is complete, and the second checkpoint follows that message.
     */
    private void commitOutput() throws Exception {
        cluster.checkpoint(running.getJobID());
        cluster.checkpoint(running.getJobID());
    }

    private static boolean endsSoon(CompletableFuture<?> result) {
        return result.handle((value, error) -> true)
                .completeOnTimeout(false, END_TIMEOUT_SECONDS, TimeUnit.SECONDS)
                .join();
    }

    /** Null if the application starts without state. */
    private Path restorePoint() throws Exception {
        return newestCheckpoint().orElse(job.snapshot() == null ? null : checkpoints.locate(job.snapshot()));
    }

    private JobClient submit() throws Exception {
        Path restored = restorePoint();
        checkpoints.deleteOtherJobs(restored);
        if (restored != null) {
            settings.set(StateRecoveryOptions.SAVEPOINT_PATH, restored.toString());
        }
        if (job.snapshot() != null) {
            run.adoptTables(java.nio.file.Path.of(job.snapshot()));
        }
        settings.set(PipelineOptionsInternal.PIPELINE_FIXED_JOB_ID, run.newJob().toHexString());
        cluster.prepareJobsWith((graph, jobSettings) -> {
            checkpoints.enforce(graph, jobSettings, restored);
            if (job.sql() != null) {
                run.saveSources(Release.checkSources(graph, restoredSources(restored)));
            }
        });
        if (job.sql() == null) {
            runJar();
        } else {
            Release.runSql(job, cluster, null);
        }
        if (cluster.jobs.isEmpty()) {
            throw new ValidationException(
                    job.sql() == null ? "the jar's main method started no job" : "the SQL has no INSERT INTO");
        }
        return cluster.jobs.get(0);
    }

    private Sources restoredSources(Path restored) throws Exception {
        if (restored == null) {
            return Sources.NONE;
        }
        boolean isSnapshot = job.snapshot() != null && restored.equals(checkpoints.locate(job.snapshot()));
        return Sources.read(isSnapshot ? java.nio.file.Path.of(job.snapshot()).getParent() : run.root());
    }

    private void runJar() throws Exception {
        PackagedProgram program = PackagedProgram.newBuilder()
                .setJarFile(new File(job.jar()))
                .setArguments(job.arguments().toArray(String[]::new))
                .setConfiguration(settings)
                .setSavepointRestoreSettings(SavepointRestoreSettings.fromConfiguration(settings))
                .build();
        Stream<String> own = program.getJobJarAndDependencies().stream().map(URL::toString);
        settings.set(
                PipelineOptions.JARS,
                Stream.concat(own, settings.getOptional(PipelineOptions.JARS).orElse(List.of()).stream())
                        .toList());
        ClientUtils.executeProgram(cluster, settings, program, true, false);
    }
}
