// A RocksDB file system that leaves page cache decisions to page_cache.rs. The C API cannot define one.

#include <rocksdb/file_system.h>

using namespace rocksdb;

// `begin` returns a descriptor if the range is to be evicted after the read, and -1 otherwise. `end` closes it.
struct ReadHooks {
  int (*begin)(const char* path, uint64_t offset, uint64_t len);
  void (*end)(int fd, uint64_t offset, uint64_t len);
};

// Repeats the definition in RocksDB's db/c.cc, which has no header.
struct rocksdb_env_t {
  Env* rep;
  bool is_default;
};

namespace {

struct WrittenFile : FSWritableFileOwnerWrapper {
  using FSWritableFileOwnerWrapper::FSWritableFileOwnerWrapper;

  // Only SstFileWriter calls this. Ignoring it equals invalidate_page_cache=false.
  IOStatus InvalidateCache(size_t, size_t) override { return IOStatus::OK(); }
};

struct ReadFile : FSRandomAccessFileOwnerWrapper {
  ReadFile(std::unique_ptr<FSRandomAccessFile> file, std::string path, ReadHooks hooks)
      : FSRandomAccessFileOwnerWrapper(std::move(file)), path(std::move(path)), hooks(hooks) {}

  IOStatus Read(uint64_t offset, size_t len, const IOOptions& options, Slice* result, char* scratch,
                IODebugContext* debug) const override {
    int fd = hooks.begin(path.c_str(), offset, len);
    IOStatus status = target()->Read(offset, len, options, result, scratch, debug);
    if (fd >= 0) hooks.end(fd, offset, len);
    return status;
  }

  std::string path;
  ReadHooks hooks;
};

struct PageCacheFileSystem : FileSystemWrapper {
  explicit PageCacheFileSystem(ReadHooks hooks) : FileSystemWrapper(FileSystem::Default()), hooks(hooks) {}

  const char* Name() const override { return "PageCacheFileSystem"; }

  IOStatus NewWritableFile(const std::string& path, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                           IODebugContext* debug) override {
    IOStatus status = target()->NewWritableFile(path, options, file, debug);
    if (status.ok()) *file = std::make_unique<WrittenFile>(std::move(*file));
    return status;
  }

  IOStatus NewRandomAccessFile(const std::string& path, const FileOptions& options,
                               std::unique_ptr<FSRandomAccessFile>* file, IODebugContext* debug) override {
    IOStatus status = target()->NewRandomAccessFile(path, options, file, debug);
    if (status.ok()) *file = std::make_unique<ReadFile>(std::move(*file), path, hooks);
    return status;
  }

  ReadHooks hooks;
};

}  // namespace

extern "C" rocksdb_env_t* millrace_page_cache_env(ReadHooks hooks) {
  return new rocksdb_env_t{NewCompositeEnv(std::make_shared<PageCacheFileSystem>(hooks)).release(), false};
}
