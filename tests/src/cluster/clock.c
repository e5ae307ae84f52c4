/* Preloaded library that shifts a process's wall clock by the seconds stored, as a 64-bit integer, in
 * the file that MILLRACE_CLOCK names. The monotonic clock is unchanged. It avoids dlsym and malloc, because an allocator reads the
 * time before it is initialized. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

static const volatile long long *offset;

__attribute__((constructor)) static void begin(void) {
    const char *path = getenv("MILLRACE_CLOCK");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0) return;
    void *page = mmap(NULL, sizeof *offset, PROT_READ, MAP_SHARED, file, 0);
    close(file);
    if (page != MAP_FAILED) offset = page;
}

int clock_gettime(clockid_t id, struct timespec *now) {
    int result = (int)syscall(SYS_clock_gettime, id, now);
    if (result == 0 && offset && (id == CLOCK_REALTIME || id == CLOCK_REALTIME_COARSE)) now->tv_sec += *offset;
    return result;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone) {
    struct timespec precise;
    (void)zone;
    if (clock_gettime(CLOCK_REALTIME, &precise)) return -1;
    now->tv_sec = precise.tv_sec;
    now->tv_usec = precise.tv_nsec / 1000;
    return 0;
}

time_t time(time_t *out) {
    struct timespec precise;
    if (clock_gettime(CLOCK_REALTIME, &precise)) return (time_t)-1;
    if (out) *out = precise.tv_sec;
    return precise.tv_sec;
}

/* The kernel's clock is not shifted, so a deadline on the wall clock must be shifted back. Otherwise, with a negative
 * offset, jemalloc's and RocksDB's threads would spin. A deadline on the monotonic clock is far smaller. */
int pthread_cond_timedwait(pthread_cond_t *restrict condition, pthread_mutex_t *restrict mutex,
                           const struct timespec *restrict deadline) {
    const long long year_1990 = 631152000, never = 1LL << 40;
    if (deadline->tv_sec < year_1990) return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, deadline);

    struct timespec real = *deadline;
    if (offset && real.tv_sec < never) real.tv_sec -= *offset;
    return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &real);
}
