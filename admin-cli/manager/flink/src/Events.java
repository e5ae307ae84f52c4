package millrace.flink;

import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;

/** Writes one event per line to standard output: a tag, a space and a JSON value. */
final class Events {
    private final OutputStream output = new FileOutputStream(FileDescriptor.out);

    void send(String tag, Object value) throws IOException {
        sendJson(tag, Json.MAPPER.writeValueAsString(value));
    }

    void warn(String warning) {
        try {
            send("warning", warning);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    synchronized void sendJson(String tag, String json) throws IOException {
        output.write((tag + " " + json + "\n").getBytes(StandardCharsets.UTF_8));
    }
}
