// The RocksDB file system of file_system.rs. The C API cannot define one.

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

// The last table that this thread has linked or created.
thread_local std::string last_created;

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

struct StoreFileSystem : FileSystemWrapper {
  explicit StoreFileSystem(ReadHooks hooks) : FileSystemWrapper(FileSystem::Default()), hooks(hooks) {}

  const char* Name() const override { return "StoreFileSystem"; }

  IOStatus NewWritableFile(const std::string& path, const FileOptions& options, std::unique_ptr<FSWritableFile>* file,
                           IODebugContext* debug) override {
    if (path.ends_with(".sst")) last_created = path;
    return target()->NewWritableFile(path, options, file, debug);
  }

  // RocksDB copies the file instead only after NotSupported, and link(2) has other errors for that.
  IOStatus LinkFile(const std::string& from, const std::string& to, const IOOptions& options,
                    IODebugContext* debug) override {
    last_created = to;
    IOStatus status = target()->LinkFile(from, to, options, debug);
    return status.ok() || status.IsNoSpace() ? status : IOStatus::NotSupported(status.ToString());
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

extern "C" rocksdb_env_t* millrace_store_env(ReadHooks hooks) {
  return new rocksdb_env_t{NewCompositeEnv(std::make_shared<StoreFileSystem>(hooks)).release(), false};
}

extern "C" const char* millrace_last_created_table() { return last_created.c_str(); }
