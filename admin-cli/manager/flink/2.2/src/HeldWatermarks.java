package millrace.flink;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.Deque;
import org.apache.flink.api.common.eventtime.TimestampAssigner;
import org.apache.flink.api.common.eventtime.TimestampAssignerSupplier;
import org.apache.flink.api.common.eventtime.Watermark;
import org.apache.flink.api.common.eventtime.WatermarkAlignmentParams;
import org.apache.flink.api.common.eventtime.WatermarkGenerator;
import org.apache.flink.api.common.eventtime.WatermarkGeneratorSupplier;
import org.apache.flink.api.common.eventtime.WatermarkOutput;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.table.data.RowData;

/**
 * Holds each watermark until the source has had time to find and read a partition that existed when it was made. That
 * partition's records would otherwise be late.
 *
 * @param startup how long a new reader holds all watermarks, because partitions may have been added before it started
 */
record HeldWatermarks(WatermarkStrategy<RowData> strategy, Duration startup) implements WatermarkStrategy<RowData> {
    static final Duration DISCOVERY_INTERVAL = Duration.ofSeconds(1);
    private static final Duration HOLD = DISCOVERY_INTERVAL.multipliedBy(3);
    /** Watermarks that are due within this time are released together, which bounds the queue. */
    private static final Duration STEP = Duration.ofMillis(100);

    @Override
    public WatermarkGenerator<RowData> createWatermarkGenerator(WatermarkGeneratorSupplier.Context context) {
        return new Generator(strategy.createWatermarkGenerator(context), System.nanoTime() + startup.toNanos());
    }

    @Override
    public TimestampAssigner<RowData> createTimestampAssigner(TimestampAssignerSupplier.Context context) {
        return strategy.createTimestampAssigner(context);
    }

    @Override
    public WatermarkAlignmentParams getAlignmentParameters() {
        return strategy.getAlignmentParameters();
    }

    private record Held(Watermark watermark, long dueNanos) {}

    /** It is the output of the generator that it wraps. */
    private static final class Generator implements WatermarkGenerator<RowData>, WatermarkOutput {
        private final WatermarkGenerator<RowData> generator;
        private final long startedNanos;
        private final Deque<Held> held = new ArrayDeque<>();
        private boolean isIdle;

        Generator(WatermarkGenerator<RowData> generator, long startedNanos) {
            this.generator = generator;
            this.startedNanos = startedNanos;
        }

        @Override
        public void onEvent(RowData row, long timestamp, WatermarkOutput output) {
            // The partition holds back the others from now on, not only from its next watermark.
            if (isIdle) {
                isIdle = false;
                output.markActive();
            }
            generator.onEvent(row, timestamp, this);
        }

        @Override
        public void onPeriodicEmit(WatermarkOutput output) {
            generator.onPeriodicEmit(this);

            long now = System.nanoTime();
            while (now - startedNanos >= 0 && !held.isEmpty() && now - held.getFirst().dueNanos() >= 0) {
                output.emitWatermark(held.removeFirst().watermark());
            }
            if (isIdle && held.isEmpty()) {
                output.markIdle();
            }
        }

        @Override
        public void emitWatermark(Watermark watermark) {
            long due = System.nanoTime() + HOLD.toNanos();
            if (!held.isEmpty() && due - held.getLast().dueNanos() < STEP.toNanos()) {
                due = held.removeLast().dueNanos();
            }
            held.addLast(new Held(watermark, due));
        }

        @Override
        public void markIdle() {
            isIdle = true;
        }

        @Override
        public void markActive() {
            isIdle = false;
        }
    }
}
