package millrace.s3;

import org.apache.flink.core.fs.FileSystem;

/** What is particular to Flink 2.2: nothing. */
abstract class ObjectStore extends FileSystem {}
