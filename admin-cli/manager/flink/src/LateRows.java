package millrace.flink;

import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import org.apache.flink.metrics.Counter;
import org.apache.flink.metrics.Metric;

/** Reports the rows that operators of the embedded cluster dropped because the watermark had passed them. */
final class LateRows {
    /** Joins put `left` or `right` before it. */
    private static final String METRIC_SUFFIX = "umLateRecordsDropped";

    private static final int REPORT_INTERVAL_SECONDS = 5;

    private final List<Counter> counters = new CopyOnWriteArrayList<>();
    private final Consumer<String> warn;
    private long reported;

    LateRows(Consumer<String> warn) {
        this.warn = warn;
    }

    void start() {
        Executors.newSingleThreadScheduledExecutor()
                .scheduleWithFixedDelay(this::report, 0, REPORT_INTERVAL_SECONDS, TimeUnit.SECONDS);
    }

    void register(Metric metric, String name) {
        if (metric instanceof Counter counter && name.endsWith(METRIC_SUFFIX)) {
            counters.add(counter);
        }
    }

    /** Warns if the total has grown. Flink counts rows that it has already aggregated as one. */
    synchronized void report() {
        long total = counters.stream().mapToLong(Counter::getCount).sum();
        if (total > reported) {
            reported = total;
            warn.accept("at least " + total + " late row(s) were dropped so far, "
                    + "because the watermark had passed them. "
                    + "Declare the table with a longer WATERMARK delay to keep such rows.");
        }
    }
}
