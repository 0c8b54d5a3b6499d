/* LD_PRELOAD library that injects a stalled, slow or full disk, or a clock jump. The test selects faults in a control file. */

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct control {
    long sync_delay_ms;
    long clock_offset_seconds;
    long is_full;
    /* Written by this library, for the test. */
    long has_delayed_a_sync;
};

static volatile struct control *control;

__attribute__((constructor)) static void map_control_file(void) {
    const char *path = getenv("SABOTEUR_CONTROL");
    int file = path ? open(path, O_RDWR) : -1;
    if (file < 0)
        return;
    void *page = mmap(0, sizeof(struct control), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    if (page != MAP_FAILED)
        control = page;
}

static void hang(void) {
    for (long waited_ms = 0; control && waited_ms < control->sync_delay_ms; waited_ms += 10) {
        control->has_delayed_a_sync = 1;
        usleep(10000);
    }
}

int fdatasync(int file) {
    hang();
    return syscall(SYS_fdatasync, file);
}

int fsync(int file) {
    hang();
    return syscall(SYS_fsync, file);
}

/* A full disk still accepts writes within a file's allocated blocks. */
ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t at) {
    struct stat status;
    if (control && control->is_full && !fstat(file, &status) && S_ISREG(status.st_mode) &&
        at + (off64_t)count > (off64_t)status.st_blocks * 512) {
        errno = ENOSPC;
        return -1;
    }
    return syscall(SYS_pwrite64, file, bytes, count, at);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME && control)
        time->tv_sec += control->clock_offset_seconds;
    return result;
}
