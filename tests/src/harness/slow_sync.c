// Preloaded library that adds MILLRACE_SYNC_MICROS to each fdatasync. The syncs of several processes overlap, as they
// do on separate disks.

#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

int fdatasync(int file) {
  const char *micros = getenv("MILLRACE_SYNC_MICROS");
  if (micros) usleep((useconds_t)atoi(micros));
  return (int)syscall(SYS_fdatasync, file);
}
