package millrace.s3;

import java.io.BufferedOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.flink.core.fs.FSDataOutputStream;
import org.apache.flink.util.function.ThrowingConsumer;

/** Collects an object in a temporary file, and uploads it when it is closed. */
final class S3Output extends FSDataOutputStream {
    private final ThrowingConsumer<Path, IOException> upload;
    private final Path file = Files.createTempFile("upload", null);
    private final OutputStream output = new BufferedOutputStream(Files.newOutputStream(file));
    private long position;
    private boolean isClosed;

    S3Output(ThrowingConsumer<Path, IOException> upload) throws IOException {
        this.upload = upload;
    }

    @Override
    public long getPos() {
        return position;
    }

    @Override
    public void write(int value) throws IOException {
        position++;
        output.write(value);
    }

    @Override
    public void write(byte[] bytes, int offset, int count) throws IOException {
        position += count;
        output.write(bytes, offset, count);
    }

    @Override
    public void flush() {}

    /** Flink closes each file of a checkpoint before it relies on it. */
    @Override
    public void sync() {}

    @Override
    public synchronized void close() throws IOException {
        if (isClosed) {
            return;
        }
        isClosed = true;

        try {
            output.close();
            // Flink also closes a file that it has failed to write.
            if (Files.size(file) != position) {
                throw new IOException("failed to write " + file);
            }
            upload.accept(file);
        } finally {
            Files.deleteIfExists(file);
        }
    }
}
