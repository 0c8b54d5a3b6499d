/* Loaded into a process before all else (LD_PRELOAD): its disk hangs or is full, or its wall clock is another, as a file says that the test
   writes. */

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

struct orders {
    long hang; /* the process whose syncs do not end while this stands */
    long shift; /* the process whose wall clock is set forward … */
    long seconds; /* … by so much */
    long full; /* the process whose disk is full */
};

static volatile struct orders *orders;

__attribute__((constructor)) static void listen_to_the_test(void) {
    const char *path = getenv("SABOTEUR_ORDERS");
    int file = path ? open(path, O_RDONLY) : -1;
    if (file < 0)
        return;
    void *page = mmap(0, sizeof(struct orders), PROT_READ, MAP_SHARED, file, 0);
    close(file);
    if (page != MAP_FAILED)
        orders = page;
}

static void hang(void) {
    while (orders && orders->hang == getpid())
        usleep(10000);
}

int fdatasync(int file) {
    hang();
    return syscall(SYS_fdatasync, file);
}

int fsync(int file) {
    hang();
    return syscall(SYS_fsync, file);
}

/* A full disk still takes what fits into the blocks that a file has. */
ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t at) {
    struct stat status;
    if (orders && orders->full == getpid() && !fstat(file, &status) && S_ISREG(status.st_mode) &&
        at + (off64_t)count > (off64_t)status.st_blocks * 512) {
        errno = ENOSPC;
        return -1;
    }
    return syscall(SYS_pwrite64, file, bytes, count, at);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME && orders && orders->shift == getpid())
        time->tv_sec += orders->seconds;
    return result;
}
