package millrace.s3;

import java.io.BufferedInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import org.apache.flink.core.fs.FSDataInputStream;
import org.apache.flink.util.function.FunctionWithException;
import software.amazon.awssdk.core.ResponseInputStream;

/** Reads an object. A seek that is not short and forward starts a new request. */
final class S3Input extends FSDataInputStream {
    private static final long MAX_SKIP_BYTES = 1 << 20;

    private final long length;
    private final FunctionWithException<Long, ResponseInputStream<?>, IOException> request;
    private long position;
    /** Null until the next read. */
    private ResponseInputStream<?> response;

    private InputStream buffered;

    S3Input(long length, FunctionWithException<Long, ResponseInputStream<?>, IOException> request) {
        this.length = length;
        this.request = request;
    }

    @Override
    public long getPos() {
        return position;
    }

    @Override
    public void seek(long target) throws IOException {
        if (response != null && target >= position && target - position <= MAX_SKIP_BYTES && target < length) {
            buffered.skipNBytes(target - position);
        } else {
            close();
        }
        position = target;
    }

    @Override
    public int read() throws IOException {
        byte[] one = new byte[1];
        return read(one, 0, 1) < 0 ? -1 : one[0] & 0xff;
    }

    @Override
    public int read(byte[] target, int offset, int count) throws IOException {
        if (position >= length) {
            return count == 0 ? 0 : -1;
        }
        if (response == null) {
            response = request.apply(position);
            buffered = new BufferedInputStream(response);
        }

        int read = buffered.read(target, offset, count);
        if (read < 0) {
            throw new EOFException("S3's response ended at byte " + position + " of " + length);
        }
        position += read;
        return read;
    }

    @Override
    public void close() throws IOException {
        if (response != null && position < length) {
            response.abort();
        } else if (response != null) {
            response.close();
        }
        response = null;
    }
}
