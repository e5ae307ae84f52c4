package millrace.flink;

import java.io.BufferedReader;
import java.io.File;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.Writer;
import java.nio.charset.StandardCharsets;

/** Runs the {@link Job} in the file that the argument names, or else the one on the first line of standard input. */
public final class Main {
    private Main() {}

    public static void main(String[] args) throws IOException {
        Events events = new Events();
        System.setOut(System.err);
        int status = 0;
        try {
            if (args.length == 1) {
                new Application(Json.MAPPER.readValue(new File(args[0]), Job.class)).run();
            } else {
                runAttached(events);
            }
        } catch (Throwable error) {
            error.printStackTrace();
            events.send("error", Failure.of(error));
            status = 1;
        }
        // An orderly shutdown of the embedded cluster only takes time.
        Runtime.getRuntime().halt(status);
    }

    private static void runAttached(Events events) throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        Job job = Json.MAPPER.readValue(input.readLine(), Job.class);
        if (job.mode() == Job.Mode.PARSE) {
            Release.checkSyntax(job.sql());
            return;
        }
        LateRows lateRows = new LateRows(events::warn);
        Cluster cluster = new Cluster(job, Cluster.settings(job), lateRows);
        // Standard input closes when the parent ends, even by SIGKILL, so no job outlives it.
        new Thread(
                        () -> {
                            try {
                                input.transferTo(Writer.nullWriter());
                                cluster.cancelJobs();
                            } catch (Exception error) {
                                error.printStackTrace();
                            }
                            Runtime.getRuntime().halt(1);
                        },
                        "parent-watch")
                .start();
        try {
            Release.runSql(job, cluster, events);
        } finally {
            lateRows.report();
            cluster.cancelJobs();
        }
    }
}
