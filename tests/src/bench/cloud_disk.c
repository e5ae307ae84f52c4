// A FUSE file system with one file, `disk`, that is held in memory and has the latencies of a cloud volume.
// Usage: cloud_disk MOUNT_POINT; DISK_BYTES, READ_MICROS, SYNC_MICROS and MB_PER_SECOND (0 for no limit) are defined by
// the compiler's command line.

#define FUSE_USE_VERSION 312
#include <errno.h>
#include <fuse.h>
#include <pthread.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#define NANOS 1000000000L
// An idle disk saves up this much time, so that it can make up for late wakeups.
#define BURST_NANOS 2000000L

static char *disk;
static long mb_per_second = MB_PER_SECOND;
static pthread_mutex_t transfers = PTHREAD_MUTEX_INITIALIZER;
// When the transfers so far are complete.
static long busy_until;

// Reads and writes share the bandwidth, in the order of their arrival.
static void transfer(size_t len) {
  if (mb_per_second == 0) return;

  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  const long now = time.tv_sec * NANOS + time.tv_nsec;

  pthread_mutex_lock(&transfers);
  if (busy_until < now - BURST_NANOS) busy_until = now - BURST_NANOS;
  busy_until += (long)len * 1000 / mb_per_second;
  const long done = busy_until;
  pthread_mutex_unlock(&transfers);

  if (done > now) usleep((useconds_t)((done - now) / 1000));
}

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

  transfer(len);
  usleep(READ_MICROS);
  memcpy(bytes, disk + position, len);
  return (int)len;
}

static int write_disk(const char *path, const char *bytes, size_t len, off_t position, struct fuse_file_info *file) {
  (void)path, (void)file;
  if (position + (off_t)len > DISK_BYTES) return -EINVAL;

  transfer(len);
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
