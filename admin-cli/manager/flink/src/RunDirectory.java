package millrace.flink;

import java.io.DataInputStream;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.stream.Stream;
import org.apache.commons.io.FileUtils;
import org.apache.flink.api.common.JobID;

/** The files of one run of an application. `analytics/run.rs` describes them, and is the other party. */
record RunDirectory(Path root) {
    private static final String METADATA = "_metadata";
    private static final String RESULT = "result.json";
    private static final String TABLES = "tables";

    enum Kind {
        SNAPSHOT,
        STOP,
        CANCEL
    }

    /** `directory` receives the snapshot. */
    record Request(Kind kind, String directory) {}

    private record Result(String savepoint, String error) {}

    Path checkpoints() {
        return root.resolve("checkpoints");
    }

    void markStarted() throws IOException {
        Json.write(root.resolve("started"), true);
    }

    void markEnded() throws IOException {
        Json.write(root.resolve("ended"), true);
    }

    void reportFailure(Failure failure) throws IOException {
        Json.write(root.resolve("failure.json"), failure);
    }

    /** The manager's request, unless it has a result. */
    Optional<Request> request() throws IOException {
        try {
            Request request = Json.MAPPER.readValue(Files.readAllBytes(root.resolve("request.json")), Request.class);
            boolean done = request.directory() != null && Files.exists(Path.of(request.directory(), RESULT));
            return done ? Optional.empty() : Optional.of(request);
        } catch (NoSuchFileException none) {
            return Optional.empty();
        }
    }

    /** `savepoint` is in the request's directory, or null if there is no state. */
    void complete(Request request, Path savepoint) throws IOException {
        copyTables(root, Path.of(request.directory()));
        String name = savepoint == null ? null : savepoint.getFileName().toString();
        Json.write(Path.of(request.directory(), RESULT), new Result(name, null));
    }

    void fail(Request request, Throwable error) throws IOException {
        Json.write(
                Path.of(request.directory(), RESULT),
                new Result(null, Failure.of(error).message()));
    }

    /** Completes a request with a copy of a checkpoint, whose files refer to each other by relative paths. */
    void completeWithCopy(Request request, Path checkpoint) throws IOException {
        Path copy = checkpoint == null ? null : Path.of(request.directory(), "checkpoint");
        if (copy != null && !copy.equals(checkpoint)) {
            Path partial = root.resolve("partial");
            FileUtils.deleteDirectory(partial.toFile());
            FileUtils.copyDirectory(checkpoint.toFile(), partial.toFile());
            FileUtils.deleteDirectory(copy.toFile());
            FileUtils.moveDirectory(partial.toFile(), copy.toFile());
        }
        complete(request, copy);
    }

    /** Takes over the inferred columns that a savepoint was made with. */
    void adoptTables(Path savepoint) throws IOException {
        copyTables(savepoint.getParent(), root);
    }

    private static void copyTables(Path from, Path to) throws IOException {
        for (Path table : children(from.resolve(TABLES))) {
            if (table.toString().endsWith(".json")) {
                Json.write(to.resolve(TABLES).resolve(table.getFileName()), Json.MAPPER.readTree(table.toFile()));
            }
        }
    }

    /**
     * The newest state whose output may have been committed. Besides checkpoints, that is the savepoint of a stop. Other
     * savepoints commit nothing.
     */
    Optional<Path> newestCheckpoint() throws IOException {
        List<Path> parents = new ArrayList<>(children(checkpoints()));
        request()
                .filter(request -> request.kind() == Kind.STOP)
                .ifPresent(stop -> parents.add(Path.of(stop.directory())));
        Path newest = null;
        for (Path parent : parents) {
            for (Path checkpoint : children(parent)) {
                if (Files.exists(checkpoint.resolve(METADATA)) && (newest == null || id(checkpoint) > id(newest))) {
                    newest = checkpoint;
                }
            }
        }
        return Optional.ofNullable(newest);
    }

    /** The metadata starts with a magic number, a version and the ID. IDs continue to grow after a restore. */
    private static long id(Path checkpoint) throws IOException {
        try (DataInputStream metadata = new DataInputStream(Files.newInputStream(checkpoint.resolve(METADATA)))) {
            metadata.skipNBytes(2 * Integer.BYTES);
            return metadata.readLong();
        }
    }

    /** Flink uses a new directory for each job. */
    void deleteOtherJobs(Path kept) throws IOException {
        for (Path job : children(checkpoints())) {
            if (kept == null || !kept.startsWith(job)) {
                FileUtils.deleteDirectory(job.toFile());
            }
        }
    }

    Optional<JobID> submittedJob() throws IOException {
        Path file = root.resolve("job-id.json");
        return Files.exists(file)
                ? Optional.of(JobID.fromHexString(Json.MAPPER.readValue(file.toFile(), String.class)))
                : Optional.empty();
    }

    /** Records the ID before the job is submitted, so that a restarted runner finds the job. */
    JobID newJob() throws IOException {
        JobID id = new JobID();
        Json.write(root.resolve("job-id.json"), id.toHexString());
        return id;
    }

    private static List<Path> children(Path directory) throws IOException {
        try (Stream<Path> children = Files.isDirectory(directory) ? Files.list(directory) : Stream.empty()) {
            return children.toList();
        }
    }
}
