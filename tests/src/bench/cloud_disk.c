// A FUSE file system with one file, `disk`, that is held in memory and has the latencies of a cloud volume.
// Usage: cloud_disk MOUNT_POINT; DISK_BYTES, READ_MICROS and SYNC_MICROS are defined by the compiler's command line.

#define FUSE_USE_VERSION 312
#include <errno.h>
#include <fuse.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

static char *disk;

static void *init(struct fuse_conn_info *connection, struct fuse_config *config) {
  (void)config;
  connection->max_background = 64;
  connection->congestion_threshold = 64;
  return NULL;
}

static int get_attributes(const char *path, struct stat *attributes, struct fuse_file_info *file) {
  (void)file;
  if (strcmp(path, "/") == 0) {
    *attributes = (struct stat){.st_mode = S_IFDIR | 0700, .st_nlink = 2};
    return 0;
  }

  *attributes = (struct stat){.st_mode = S_IFREG | 0600, .st_nlink = 1, .st_size = DISK_BYTES};
  return strcmp(path, "/disk") == 0 ? 0 : -ENOENT;
}

static int read_disk(const char *path, char *bytes, size_t len, off_t position, struct fuse_file_info *file) {
  (void)path, (void)file;
  if (position + (off_t)len > DISK_BYTES) return -EINVAL;

  usleep(READ_MICROS);
  memcpy(bytes, disk + position, len);
  return (int)len;
}

static int write_disk(const char *path, const char *bytes, size_t len, off_t position, struct fuse_file_info *file) {
  (void)path, (void)file;
  if (position + (off_t)len > DISK_BYTES) return -EINVAL;

  memcpy(disk + position, bytes, len);
  return (int)len;
}

static int sync_disk(const char *path, int data_only, struct fuse_file_info *file) {
  (void)path, (void)data_only, (void)file;
  return usleep(SYNC_MICROS);
}

int main(int count, char **arguments) {
  if (count != 2) return 2;
  disk = mmap(NULL, DISK_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
  if (disk == MAP_FAILED) return 1;

  const struct fuse_operations operations = {
      .init = init, .getattr = get_attributes, .read = read_disk, .write = write_disk, .fsync = sync_disk};
  char *options[] = {arguments[0], "-f", "-o", "max_threads=64,max_idle_threads=64", arguments[1]};
  return fuse_main(5, options, &operations, NULL);
}
