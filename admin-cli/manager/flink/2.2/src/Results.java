package millrace.flink;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.Arrays;
import java.util.Iterator;
import org.apache.flink.formats.common.TimestampFormat;
import org.apache.flink.formats.json.JsonFormatOptions.MapNullKeyMode;
import org.apache.flink.formats.json.JsonRowDataSerializationSchema;
import org.apache.flink.table.api.internal.TableEnvironmentInternal;
import org.apache.flink.table.api.internal.TableResultInternal;
import org.apache.flink.table.catalog.ResolvedSchema;
import org.apache.flink.table.data.RowData;
import org.apache.flink.table.types.logical.RowType;
import org.apache.flink.table.utils.print.RowDataToStringConverter;

/** Sends a result as a `columns` event, one event per row tagged `+I`, `-U`, `+U` or `-D`, and an `end` event. */
final class Results {
    private final Job job;
    private final Events events;

    Results(Job job, Events events) {
        this.job = job;
        this.events = events;
    }

    void print(TableResultInternal result) throws Exception {
        boolean updates = !job.bounded() && result.getJobClient().isPresent();
        print(result.getResolvedSchema(), updates, result.collectInternal(), result.getRowDataToStringConverter());
    }

    void printFinal(FinalRows rows, TableEnvironmentInternal tables) throws Exception {
        TableResultInternal result = tables.executeInternal(rows.query);
        print(
                rows.original.getResolvedSchema(),
                false,
                rows.apply(result.collectInternal()),
                result.getRowDataToStringConverter());
    }

    void printPlan(String plan) throws IOException {
        events.send("plan", plan);
    }

    private record Columns(Iterable<String> names, boolean changelog) {}

    private void print(ResolvedSchema schema, boolean changelog, Iterator<RowData> rows, RowDataToStringConverter text)
            throws Exception {
        events.send("columns", new Columns(schema.getColumnNames(), changelog));
        JsonRowDataSerializationSchema json = null;
        if (job.mode() == Job.Mode.JSON) {
            RowType type = (RowType) schema.toSourceRowDataType().getLogicalType();
            json = new JsonRowDataSerializationSchema(
                    type, TimestampFormat.ISO_8601, MapNullKeyMode.LITERAL, "null", true, false);
            json.open(null);
        }
        while (rows.hasNext()) {
            RowData row = rows.next();
            String tag = row.getRowKind().shortString();
            if (json == null) {
                events.send(tag, Arrays.copyOf(text.convert(row), schema.getColumnCount()));
            } else {
                events.sendJson(tag, new String(json.serialize(row), StandardCharsets.UTF_8));
            }
        }
        events.send("end", null);
    }
}
