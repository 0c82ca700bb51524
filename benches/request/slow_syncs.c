/* A library for LD_PRELOAD that makes each sync 2 ms slower. slow_syncs.rs builds it. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int file) {
    usleep(2000);
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    usleep(2000);
    return syscall(SYS_fdatasync, file);
}
