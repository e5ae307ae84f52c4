package millrace.s3;

import java.io.FileNotFoundException;
import java.io.IOException;
import java.net.URI;
import java.nio.file.FileAlreadyExistsException;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Supplier;
import org.apache.flink.core.fs.BlockLocation;
import org.apache.flink.core.fs.FSDataInputStream;
import org.apache.flink.core.fs.FSDataOutputStream;
import org.apache.flink.core.fs.FileStatus;
import org.apache.flink.core.fs.Path;
import software.amazon.awssdk.core.exception.SdkException;
import software.amazon.awssdk.core.sync.RequestBody;
import software.amazon.awssdk.services.s3.S3Client;
import software.amazon.awssdk.services.s3.model.CommonPrefix;
import software.amazon.awssdk.services.s3.model.ListObjectsV2Response;
import software.amazon.awssdk.services.s3.model.S3Exception;
import software.amazon.awssdk.services.s3.model.S3Object;

/** One bucket. A directory exists while it has objects, and a file appears whole when its stream is closed. */
final class S3FileSystem extends ObjectStore {
    private static final int NOT_FOUND = 404;

    private final S3Client s3;
    private final String bucket;

    private record Status(Path getPath, long getLen, boolean isDir) implements FileStatus {
        @Override
        public long getBlockSize() {
            return getLen;
        }

        @Override
        public short getReplication() {
            return 1;
        }

        @Override
        public long getModificationTime() {
            return 0;
        }

        @Override
        public long getAccessTime() {
            return 0;
        }
    }

    S3FileSystem(S3Client s3, String bucket) {
        this.s3 = s3;
        this.bucket = bucket;
    }

    @Override
    public URI getUri() {
        return URI.create("s3://" + bucket);
    }

    @Override
    public Path getWorkingDirectory() {
        return path("");
    }

    @Override
    public Path getHomeDirectory() {
        return path("");
    }

    @Override
    public boolean isDistributedFS() {
        return true;
    }

    @Override
    public BlockLocation[] getFileBlockLocations(FileStatus file, long start, long length) {
        return new BlockLocation[0];
    }

    @Override
    public boolean mkdirs(Path path) {
        return true;
    }

    @Override
    public FileStatus getFileStatus(Path path) throws IOException {
        try {
            return new Status(path, length(path), false);
        } catch (FileNotFoundException notAFile) {
            if (!call(path, () -> s3.listObjectsV2(it -> it.bucket(bucket).prefix(key(path) + "/").maxKeys(1)))
                    .contents()
                    .isEmpty()) {
                return new Status(path, 0, true);
            }
            throw notAFile;
        }
    }

    @Override
    public FileStatus[] listStatus(Path path) throws IOException {
        return call(path, () -> {
            List<FileStatus> found = new ArrayList<>();
            for (ListObjectsV2Response page : s3.listObjectsV2Paginator(
                    it -> it.bucket(bucket).prefix(key(path) + "/").delimiter("/"))) {
                for (CommonPrefix directory : page.commonPrefixes()) {
                    found.add(new Status(path(directory.prefix()), 0, true));
                }
                for (S3Object file : page.contents()) {
                    if (!file.key().endsWith("/")) {
                        found.add(new Status(path(file.key()), file.size(), false));
                    }
                }
            }
            return found.toArray(FileStatus[]::new);
        });
    }

    @Override
    public FSDataInputStream open(Path path, int bufferSize) throws IOException {
        return open(path);
    }

    @Override
    public FSDataInputStream open(Path path) throws IOException {
        return new S3Input(
                length(path),
                from -> call(path, () -> s3.getObject(it -> it.bucket(bucket).key(key(path)).range("bytes=" + from + "-"))));
    }

    @Override
    public FSDataOutputStream create(Path path, WriteMode mode) throws IOException {
        if (mode == WriteMode.NO_OVERWRITE && exists(path)) {
            throw new FileAlreadyExistsException(path.toString());
        }
        return new S3Output(file -> call(path, () -> s3.putObject(it -> it.bucket(bucket).key(key(path)), RequestBody.fromFile(file))));
    }

    /** Only for files. */
    @Override
    public boolean rename(Path from, Path to) throws IOException {
        call(from, () -> s3.copyObject(it -> it.sourceBucket(bucket).sourceKey(key(from)).destinationBucket(bucket).destinationKey(key(to))));
        return delete(from, false);
    }

    @Override
    public boolean delete(Path path, boolean recursive) throws IOException {
        for (FileStatus child : recursive ? listStatus(path) : new FileStatus[0]) {
            delete(child.getPath(), child.isDir());
        }

        try {
            // Some servers have real directories, and delete their contents with them.
            length(path);
        } catch (FileNotFoundException notAFile) {
            return true;
        }
        call(path, () -> s3.deleteObject(it -> it.bucket(bucket).key(key(path))));
        return true;
    }

    private long length(Path path) throws IOException {
        return call(path, () -> s3.headObject(it -> it.bucket(bucket).key(key(path)))).contentLength();
    }

    private Path path(String key) {
        return new Path("s3", bucket, "/" + key);
    }

    private static String key(Path path) {
        return path.getPath().replaceFirst("^/", "");
    }

    private static <T> T call(Path path, Supplier<T> request) throws IOException {
        try {
            return request.get();
        } catch (SdkException error) {
            if (error instanceof S3Exception refusal && refusal.statusCode() == NOT_FOUND) {
                throw new FileNotFoundException(path + " does not exist");
            }
            throw new IOException("failed to access " + path + ": " + error.getMessage(), error);
        }
    }
}
