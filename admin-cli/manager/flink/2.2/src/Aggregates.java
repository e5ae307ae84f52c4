package millrace.flink;

import java.io.IOException;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import org.apache.kafka.shaded.com.google.protobuf.ByteString;
import org.apache.kafka.shaded.com.google.protobuf.UnknownFieldSet;

/** Unpacks the aggregates of the Kinesis Producer Library. Firehose's `kpl.rs` has the layout. */
final class Aggregates {
    private static final byte[] MAGIC = {(byte) 0xF3, (byte) 0x89, (byte) 0x9A, (byte) 0xC2};
    private static final int DIGEST_BYTES = 16;
    private static final int RECORDS_FIELD = 3;
    private static final int DATA_FIELD = 3;

    private Aggregates() {}

    /** The user records of an intact aggregate. Any other value, null included, is its own only record. */
    static List<byte[]> unpack(byte[] value) {
        List<byte[]> ordinary = Collections.singletonList(value);
        if (value == null
                || value.length < MAGIC.length + DIGEST_BYTES
                || !Arrays.equals(value, 0, MAGIC.length, MAGIC, 0, MAGIC.length)) {
            return ordinary;
        }

        int end = value.length - DIGEST_BYTES;
        byte[] message = Arrays.copyOfRange(value, MAGIC.length, end);
        if (!Arrays.equals(md5(message), Arrays.copyOfRange(value, end, value.length))) {
            return ordinary;
        }

        try {
            List<byte[]> records = new ArrayList<>();
            for (ByteString record : field(ByteString.copyFrom(message), RECORDS_FIELD)) {
                List<ByteString> data = field(record, DATA_FIELD);
                if (data.size() != 1) {
                    return ordinary;
                }
                records.add(data.get(0).toByteArray());
            }
            return records.isEmpty() ? ordinary : records;
        } catch (IOException malformed) {
            return ordinary;
        }
    }

    private static List<ByteString> field(ByteString message, int number) throws IOException {
        return UnknownFieldSet.parseFrom(message).getField(number).getLengthDelimitedList();
    }

    private static byte[] md5(byte[] message) {
        try {
            return MessageDigest.getInstance("MD5").digest(message);
        } catch (NoSuchAlgorithmException error) {
            throw new IllegalStateException("this JVM lacks MD5", error);
        }
    }
}
