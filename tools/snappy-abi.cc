// conda-forge's RocksDB calls an overload that Snappy 1.2.2 has and the copy in librocksdb-sys lacks.
#include "snappy/snappy.h"

namespace snappy {
size_t Compress(Source* reader, Sink* writer) { return Compress(reader, writer, CompressionOptions{}); }
}  // namespace snappy
