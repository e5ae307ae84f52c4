package millrace.flink;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import org.apache.flink.api.common.operators.ProcessingTimeService;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.api.connector.sink2.Sink;
import org.apache.flink.api.connector.sink2.SinkWriter;
import org.apache.flink.api.connector.sink2.WriterInitContext;
import org.apache.flink.table.data.RowData;

/** Sends rows as Kinesis Data Analytics sends its output. A checkpoint waits until the function has accepted all. */
record LambdaSink(LambdaClient.Function function, SerializationSchema<RowData> encoder, Duration retryTimeout)
        implements Sink<RowData> {
    private static final int MAX_RECORDS = 1000;
    /** In base64 and with the other fields, this stays below Lambda's limit of 6 MB. */
    private static final int MAX_BYTES = 4_000_000;

    private static final long MAX_WAIT_MS = 1000;
    private static final long FIRST_BACKOFF_MS = 100;
    private static final long MAX_BACKOFF_MS = 5000;

    record Event(String invocationId, String applicationArn, List<Output> records) {}

    record Output(String recordId, Metadata lambdaDeliveryRecordMetadata, byte[] data) {}

    record Metadata(int retryHint) {}

    @Override
    public SinkWriter<RowData> createWriter(WriterInitContext context) throws IOException {
        try {
            encoder.open(context.asSerializationSchemaInitializationContext());
        } catch (Exception error) {
            throw new IOException("failed to open the format", error);
        }
        return new Writer(context);
    }

    private final class Writer implements SinkWriter<RowData> {
        private final LambdaClient client = new LambdaClient(function);
        private final ProcessingTimeService time;
        private final String application;
        /** By record ID. */
        private final Map<String, byte[]> pending = new LinkedHashMap<>();

        private int pendingBytes;

        Writer(WriterInitContext context) {
            time = context.getProcessingTimeService();
            application = "arn:aws:kinesisanalytics:%s:000000000000:application/%s"
                    .formatted(function.region(), context.getJobInfo().getJobId());
        }

        @Override
        public void write(RowData row, Context context) throws IOException, InterruptedException {
            byte[] data = encoder.serialize(row);
            if (data.length > MAX_BYTES) {
                throw new IOException("a row of %d bytes exceeds the %d that a function takes; select less"
                        .formatted(data.length, MAX_BYTES));
            }
            if (pending.size() == MAX_RECORDS || pendingBytes + data.length > MAX_BYTES) {
                flush(false);
            }

            if (pending.isEmpty()) {
                time.registerTimer(time.getCurrentProcessingTime() + MAX_WAIT_MS, due -> flush(false));
            }
            pending.put(UUID.randomUUID().toString(), data);
            pendingBytes += data.length;
        }

        @Override
        public void flush(boolean isEnd) throws IOException, InterruptedException {
            long deadline = System.nanoTime() + retryTimeout.toNanos();
            long backoffMs = FIRST_BACKOFF_MS;
            for (int retries = 0; !pending.isEmpty(); retries++) {
                String problem = deliver(retries);
                if (pending.isEmpty()) {
                    break;
                }
                if (System.nanoTime() - deadline >= 0) {
                    throw new IOException("the function %s did not accept %d row(s) within sink.retry.timeout: %s"
                            .formatted(function.name(), pending.size(), problem));
                }

                Thread.sleep(backoffMs);
                backoffMs = Math.min(2 * backoffMs, MAX_BACKOFF_MS);
            }
            pendingBytes = 0;
        }

        /** Removes the rows that the function accepts, and returns why others remain. */
        private String deliver(int retries) throws InterruptedException {
            List<Output> records = pending.entrySet().stream()
                    .map(entry -> new Output(entry.getKey(), new Metadata(retries), entry.getValue()))
                    .toList();
            Event event = new Event(UUID.randomUUID().toString(), application, records);

            try {
                JsonNode response = Json.MAPPER.readTree(client.invoke(Json.MAPPER.writeValueAsBytes(event)));
                for (JsonNode record : response.path("records")) {
                    if (record.path("result").asText().equals("Ok")) {
                        pending.remove(record.path("recordId").asText());
                    }
                }
                return "it did not return {\"records\": [{\"recordId\": …, \"result\": \"Ok\"}]} for them";
            } catch (IOException error) {
                return error.getMessage() == null ? error.toString() : error.getMessage();
            }
        }

        @Override
        public void close() {}
    }
}
