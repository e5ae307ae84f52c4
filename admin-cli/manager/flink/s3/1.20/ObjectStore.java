package millrace.s3;

import org.apache.flink.core.fs.FileSystem;

/** What is particular to Flink 1.20. */
abstract class ObjectStore extends FileSystem {
    @Override
    @Deprecated
    public org.apache.flink.core.fs.FileSystemKind getKind() {
        return org.apache.flink.core.fs.FileSystemKind.OBJECT_STORE;
    }
}
