// An LD_PRELOAD library that records what a power loss could undo below the directory FAULT_VOLUME.
// `unsynced.rs` reads the records. They are in the directory FAULT_STATE, where ID identifies an inode:
//
//   ID.undo     for each change of a file since its last sync: its size before, an offset, a length, and the
//               bytes that were there
//   ID.dir      a directory's entries at its last sync, as lines "KIND ID NAME"
//   ID          a hard link, which keeps the contents of a file whose removal may be undone
//
// The test controls faults through further files there, each with a number and a word:
//
//   cut         "N PATTERN": the process dies just before the Nth sync of a matching path, and writes `was-cut`
//   skip        "0 PATTERN": syncs of matching paths do nothing, as if the call were missing
//   unreadable  "OFFSET ID": reads of this byte fail with EIO, until it is overwritten
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

enum { WORD = 128, AT_CURSOR = -1, HALF_SYNC_MICROSECONDS = 200 };

struct file {
    struct statx stat;
    char id[64], link[32], path[PATH_MAX];
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static const char *volume;
static int state;
static _Atomic long bad_offset = -1;
static char bad_id[WORD];

static void require(bool condition, const char *what) {
    if (condition) return;
    fprintf(stderr, "disk.c: %s: %s\n", what, strerror(errno));
    abort();
}

static FILE *open_state(const char *name, int flags, const char *mode) {
    int fd = openat(state, name, flags | O_CLOEXEC, 0600);
    require(fd >= 0 || (errno == ENOENT && flags == O_RDONLY), name);
    return fd < 0 ? NULL : fdopen(fd, mode);
}

// Returns the number, or -1 if the file does not exist.
static long read_control(const char *name, char word[WORD]) {
    FILE *control = open_state(name, O_RDONLY, "r");
    if (!control) return -1;
    long number;
    require(fscanf(control, "%ld %127s", &number, word) == 2, name);
    fclose(control);
    return number;
}

__attribute__((constructor)) static void initialize(void) {
    state = open(getenv("FAULT_STATE"), O_DIRECTORY | O_CLOEXEC);
    require(state >= 0, "FAULT_STATE");
    volume = getenv("FAULT_VOLUME");
    bad_offset = read_control("unreadable", bad_id);
}

// Returns whether this is a file, directory or symbolic link of the volume.
static bool identify(int fd, struct file *file) {
    struct statx *stat = &file->stat;
    if (!volume || statx(fd, "", AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME, stat) != 0) return false;
    if (!S_ISREG(stat->stx_mode) && !S_ISDIR(stat->stx_mode) && !S_ISLNK(stat->stx_mode)) return false;
    // The time of birth distinguishes the uses of one inode number.
    long long born = stat->stx_btime.tv_sec * 1000000000LL + stat->stx_btime.tv_nsec;
    sprintf(file->id, "%llu-%lld", stat->stx_ino, stat->stx_mask & STATX_BTIME ? born : 0);
    sprintf(file->link, "/proc/self/fd/%d", fd);
    ssize_t length = readlink(file->link, file->path, PATH_MAX - 1);
    require(length >= 0, file->link);
    file->path[length] = 0;
    size_t end = strlen(volume);
    return strncmp(file->path, volume, end) == 0 && (file->path[end] == '/' || file->path[end] == 0);
}

static bool is_bad(const struct file *file, long offset, long length) {
    return offset <= bad_offset && bad_offset - offset < length && strcmp(file->id, bad_id) == 0;
}

// Saves the bytes that are about to change. Returns whether it has taken the lock.
static bool begin_change(int fd, long offset, long length) {
    struct file file;
    if (!identify(fd, &file)) return false;
    pthread_mutex_lock(&lock);
    identify(fd, &file);
    long size = file.stat.stx_size;
    if (offset == AT_CURSOR) offset = fcntl(fd, F_GETFL) & O_APPEND ? size : lseek(fd, 0, SEEK_CUR);
    if (is_bad(&file, offset, length)) {
        bad_offset = -1;
        unlinkat(state, "unreadable", 0);
    }
    if (length > size - offset) length = size > offset ? size - offset : 0;
    char name[WORD], *old = malloc(length + 1);
    int readable = open(file.link, O_RDONLY | O_CLOEXEC);
    require(old && syscall(SYS_pread64, readable, old, length, offset) == length, file.path);
    close(readable);
    sprintf(name, "%s.undo", file.id);
    FILE *undo = open_state(name, O_WRONLY | O_CREAT | O_APPEND, "a");
    int64_t header[] = {size, offset, length};
    fwrite(header, sizeof header, 1, undo);
    fwrite(old, 1, length, undo);
    require(!ferror(undo) && fclose(undo) == 0, name);
    free(old);
    return true;
}

static long end_change(bool is_locked, long result) {
    if (is_locked) pthread_mutex_unlock(&lock);
    return result;
}

// Returns false if another thread has changed the directory meanwhile.
static bool save_entries(const struct file *directory) {
    DIR *entries = opendir(directory->link);
    require(entries, directory->path);
    FILE *list = open_state("new.dir", O_WRONLY | O_CREAT | O_TRUNC, "w");
    bool is_stable = true;
    for (struct dirent *entry; is_stable && (entry = readdir(entries));) {
        if (!strcmp(entry->d_name, ".") || !strcmp(entry->d_name, "..")) continue;
        require(entry->d_type == DT_REG || entry->d_type == DT_DIR || entry->d_type == DT_LNK, "a special file");
        struct file child;
        int fd = openat(dirfd(entries), entry->d_name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
        is_stable = identify(fd, &child);
        if (is_stable && entry->d_type != DT_DIR)
            is_stable = linkat(AT_FDCWD, child.link, state, child.id, AT_SYMLINK_FOLLOW) == 0 || errno == EEXIST;
        if (is_stable) fprintf(list, "%c %s %s\n", entry->d_type == DT_DIR ? 'd' : 'f', child.id, entry->d_name);
        close(fd);
    }
    closedir(entries);
    require(fclose(list) == 0, "new.dir");
    return is_stable;
}

static void cut_if_due(const char *path) {
    static long matches;
    char pattern[WORD];
    long due = read_control("cut", pattern);
    if (due < 0 || fnmatch(pattern, path, 0) != 0 || ++matches < due) return;
    FILE *report = open_state("was-cut", O_WRONLY | O_CREAT | O_TRUNC, "w");
    fputs(path, report);
    fclose(report);
    raise(SIGKILL);
}

// The pauses let other threads act while the sync is in progress, as on a real disk.
static int record_sync(long call, int fd) {
    struct file file;
    char name[WORD];
    if (!identify(fd, &file)) return syscall(call, fd);
    const char *path = file.path + strlen(volume);
    if (read_control("skip", name) >= 0 && fnmatch(name, path, 0) == 0) return 0;
    usleep(HALF_SYNC_MICROSECONDS);
    pthread_mutex_lock(&lock);
    cut_if_due(path);
    if (S_ISDIR(file.stat.stx_mode)) {
        while (!save_entries(&file)) {}
        sprintf(name, "%s.dir", file.id);
        require(renameat(state, "new.dir", state, name) == 0, name);
    } else {
        sprintf(name, "%s.undo", file.id);
        require(unlinkat(state, name, 0) == 0 || errno == ENOENT, name);
    }
    pthread_mutex_unlock(&lock);
    usleep(HALF_SYNC_MICROSECONDS);
    return 0;
}

static bool read_fails(int fd, long offset, long length) {
    struct file file;
    if (bad_offset < 0 || !identify(fd, &file)) return false;
    if (!is_bad(&file, offset == AT_CURSOR ? lseek(fd, 0, SEEK_CUR) : offset, length)) return false;
    errno = EIO;
    return true;
}

int fsync(int fd) { return record_sync(SYS_fsync, fd); }

int fdatasync(int fd) { return record_sync(SYS_fdatasync, fd); }

ssize_t write(int fd, const void *bytes, size_t length) {
    bool is_locked = begin_change(fd, AT_CURSOR, length);
    return end_change(is_locked, syscall(SYS_write, fd, bytes, length));
}

ssize_t writev(int fd, const struct iovec *parts, int count) {
    long length = 0;
    for (int index = 0; index < count; index++) length += parts[index].iov_len;
    bool is_locked = begin_change(fd, AT_CURSOR, length);
    return end_change(is_locked, syscall(SYS_writev, fd, parts, count));
}

ssize_t pwrite64(int fd, const void *bytes, size_t length, off64_t offset) {
    bool is_locked = begin_change(fd, offset, length);
    return end_change(is_locked, syscall(SYS_pwrite64, fd, bytes, length, offset));
}

int ftruncate64(int fd, off64_t size) {
    bool is_locked = begin_change(fd, size, LONG_MAX);
    return end_change(is_locked, syscall(SYS_ftruncate, fd, size));
}

ssize_t read(int fd, void *bytes, size_t length) {
    return read_fails(fd, AT_CURSOR, length) ? -1 : syscall(SYS_read, fd, bytes, length);
}

ssize_t pread64(int fd, void *bytes, size_t length, off64_t offset) {
    return read_fails(fd, offset, length) ? -1 : syscall(SYS_pread64, fd, bytes, length, offset);
}
