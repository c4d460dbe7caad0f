// A library for LD_PRELOAD that shifts the wall clock of a process and delays its syncs. impairments.py controls it
// through the file that IMPAIRMENTS_FILE names. Monotonic clocks are not changed.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

// A deadline before 2001 is one of the monotonic clock, which starts with the machine.
static constexpr time_t EARLIEST_WALL_SECONDS = 1'000'000'000;

struct impairments {
    int64_t clock_offset_seconds;
    int64_t sync_delay_ms;
};

// The constructors of other libraries may read the clock before `load` has run.
static const struct impairments none;
static const volatile struct impairments *current = &none;
static int (*libc_clock_gettime)(clockid_t, struct timespec *);

[[gnu::constructor]] static void load() {
    libc_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    int file = open(getenv("IMPAIRMENTS_FILE"), O_RDONLY);
    void *mapped = mmap(nullptr, sizeof none, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) {
        abort();
    }
    close(file);
    current = mapped;
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    int failed = libc_clock_gettime ? libc_clock_gettime(clock, now) : syscall(SYS_clock_gettime, clock, now);
    if (!failed && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        now->tv_sec += current->clock_offset_seconds;
    }
    return failed;
}

int gettimeofday(struct timeval *now, [[maybe_unused]] void *zone) {
    struct timespec precise;
    clock_gettime(CLOCK_REALTIME, &precise);
    TIMESPEC_TO_TIMEVAL(now, &precise);
    return 0;
}

time_t time(time_t *copy) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (copy) {
        *copy = now.tv_sec;
    }
    return now.tv_sec;
}

// RocksDB computes deadlines from the shifted clock, but the kernel waits by the real one.
int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
    if (deadline->tv_sec < EARLIEST_WALL_SECONDS) {
        return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, deadline);
    }
    struct timespec real = {deadline->tv_sec - current->clock_offset_seconds, deadline->tv_nsec};
    return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &real);
}

static void delay_sync() {
    int64_t delay_ms = current->sync_delay_ms;
    if (delay_ms > 0) {
        usleep(1000 * delay_ms);
    }
}

int fsync(int file) {
    delay_sync();
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    delay_sync();
    return syscall(SYS_fdatasync, file);
}
