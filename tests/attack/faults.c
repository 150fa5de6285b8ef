/* Injects faults into one process with LD_PRELOAD: a wall clock that jumps, or a disk that is slow or fails.
 * The test controls it through a small shared file, whose path is in OTTLA_FAULTS. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct faults {
    int64_t clock_ms;      /* added to the wall clock */
    int64_t sync_errno;    /* error of fsync and fdatasync */
    int64_t sync_delay_ms; /* delay of fsync and fdatasync */
    int64_t read_delay_ms; /* delay of reads at a position; lowering it also ends the reads that wait */
    int64_t syncs;         /* number of syncs begun; written by this library */
    int64_t reads;
    int64_t rename_errno;  /* error of rename */
    char path[208]; /* only files whose path contains this are affected */
    int64_t writes_stall;  /* while this is set, writes and syncs wait */
    int64_t stalled;       /* number of calls that had to wait; written by this library */
    int64_t sync_bytes_per_ms; /* with sync_delay_ms, a sync also takes time for the new bytes of its file */
    int64_t range_errno; /* error of sync_file_range */
};

static volatile struct faults *faults;

__attribute__((constructor)) static void begin(void) {
    const char *name = getenv("OTTLA_FAULTS");
    int file = name ? open(name, O_RDWR) : -1;
    if (file < 0) return;
    void *map = mmap(NULL, sizeof(struct faults), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    if (map != MAP_FAILED) faults = map;
}

static int meant(int file) {
    char link[64], path[4096];
    if (!faults->path[0]) return 1;
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    ssize_t size = readlink(link, path, sizeof path - 1);
    if (size < 0) return 0;
    path[size] = 0;
    return strstr(path, (const char *)faults->path) != NULL;
}

static void pause_ms(int64_t ms) {
    struct timespec time = {ms / 1000, ms % 1000 * 1000000};
    while (ms > 0 && nanosleep(&time, &time) && errno == EINTR) {}
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, time);
    if (faults && clock == CLOCK_REALTIME) {
        int64_t ms = faults->clock_ms;
        time->tv_sec += ms / 1000;
        time->tv_nsec += ms % 1000 * 1000000;
        if (time->tv_nsec < 0) time->tv_sec--, time->tv_nsec += 1000000000;
        if (time->tv_nsec >= 1000000000) time->tv_sec++, time->tv_nsec -= 1000000000;
    }
    return result;
}

static void stall(int file) {
    if (!faults || !faults->writes_stall || !meant(file)) return;
    __sync_fetch_and_add(&faults->stalled, 1);
    while (faults->writes_stall) pause_ms(20);
}

/* Appends come here only in a debug build with OTTLA_PORTABLE_IO=1; otherwise they bypass the C library. To stall a
 * release build, give it a file system of its own on a loop device, and use fsfreeze on that mount point. */
ssize_t pwrite64(int file, const void *bytes, size_t size, off64_t at) {
    stall(file);
    return syscall(SYS_pwrite64, file, bytes, size, at);
}

ssize_t write(int file, const void *bytes, size_t size) {
    stall(file);
    return syscall(SYS_write, file, bytes, size);
}

/* By how much a file has grown since its last sync, up to this position. The holes of a sparse index do not count. */
static int64_t unsynced_bytes(int file, int64_t end) {
    static int64_t synced[1 << 20];
    struct stat about;
    if (fstat(file, &about)) return 0;
    int64_t size = about.st_blocks * 512 < end ? about.st_blocks * 512 : end;
    int64_t before = __sync_lock_test_and_set(&synced[about.st_ino % (1 << 20)], size);
    return size > before ? size - before : 0;
}

static int sync_with(long call, int file) {
    stall(file);
    if (faults && (faults->sync_errno || faults->sync_delay_ms) && meant(file)) {
        int error = faults->sync_errno;
        int64_t delay_ms = faults->sync_delay_ms;
        if (faults->sync_bytes_per_ms) delay_ms += unsynced_bytes(file, INT64_MAX) / faults->sync_bytes_per_ms;
        __sync_fetch_and_add(&faults->syncs, 1);
        pause_ms(delay_ms);
        if (error) {
            errno = error;
            return -1;
        }
    }
    return syscall(call, file);
}

int fsync(int file) { return sync_with(SYS_fsync, file); }
int fdatasync(int file) { return sync_with(SYS_fdatasync, file); }

int sync_file_range(int file, off64_t at, off64_t size, unsigned flags) {
    if (!faults || !(flags & SYNC_FILE_RANGE_WAIT_AFTER) || !meant(file)) return 0;
    stall(file);
    if (faults->sync_bytes_per_ms) {
        /* Unlike a flush, this does not wait for bytes before its range. */
        int64_t bytes = unsynced_bytes(file, at + size);
        pause_ms((bytes < size ? bytes : size) / faults->sync_bytes_per_ms);
    }
    errno = faults->range_errno;
    return errno ? -1 : 0;
}

ssize_t pread64(int file, void *bytes, size_t size, off64_t at) {
    if (faults && faults->read_delay_ms && meant(file)) {
        __sync_fetch_and_add(&faults->reads, 1);
        for (int64_t ms = 0; ms < faults->read_delay_ms; ms += 10) pause_ms(10);
    }
    return syscall(SYS_pread64, file, bytes, size, at);
}

ssize_t pread(int file, void *bytes, size_t size, off_t at) { return pread64(file, bytes, size, at); }

int rename(const char *from, const char *to) {
    if (faults && faults->rename_errno && strstr(to, (const char *)faults->path)) {
        errno = faults->rename_errno;
        return -1;
    }
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}
