// An LD_PRELOAD library that delays fsync and fdatasync. The file at the path CONTROL holds the delay in
// milliseconds and the path prefix that it applies to. A waiting sync reads the file again and again.
#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { STEP_MS = 20 };

static long delay_ms(int fd) {
    FILE *control = fopen(CONTROL, "re");
    if (!control) return 0;
    long delay;
    char prefix[1024], link[64], path[1024] = {0};
    int fields = fscanf(control, "%ld %1023[^\n]", &delay, prefix);
    fclose(control);
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (fields != 2 || readlink(link, path, sizeof path - 1) < 0) return 0;
    return strncmp(path, prefix, strlen(prefix)) == 0 ? delay : 0;
}

static int delayed(long call, int fd) {
    for (long waited = 0; waited < delay_ms(fd); waited += STEP_MS) usleep(STEP_MS * 1000);
    return syscall(call, fd);
}

int fsync(int fd) { return delayed(SYS_fsync, fd); }

int fdatasync(int fd) { return delayed(SYS_fdatasync, fd); }
