// Records what a process has synced below $POWER_LOSS_ROOT, in the directory $POWER_LOSS_ROOT.synced.
//
// A synced file is copied there. A synced directory is stored as a list of its entries. Both are named by the
// identity of their inode, so a rename changes only a list. power_loss.rs rebuilds the tree from these records.
//
// Only fsync and fdatasync make data durable. sync_file_range does not, and O_SYNC is not supported.
//
// If the file "delay-ms" there sets a delay, each sync appends one byte to the file "delayed", and waits for that time.
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
#ifndef STATX_BTIME
#include <linux/stat.h>
#endif

constexpr int BLOCK = 65536;
constexpr int ID_LENGTH = 64;

static const char *root;
// A pattern of paths whose syncs are ignored. Used to plant a missing-sync bug.
static const char *ignored;
static char records[PATH_MAX];

// A record that is silently lost would look like a bug in the program under test.
static void require(bool is_ok, const char *what) {
    if (is_ok) return;
    fprintf(stderr, "power-loss recorder: %s: %s\n", what, strerror(errno));
    _exit(99);
}

static int open_records(void) {
    int directory = open(records, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    require(directory >= 0, records);
    return directory;
}

[[gnu::constructor]] static void start(void) {
    root = getenv("POWER_LOSS_ROOT");
    ignored = getenv("POWER_LOSS_IGNORE");
    if (!root) return;
    snprintf(records, sizeof records, "%s.synced", root);
    int directory = open_records();
    int marker = openat(directory, "loaded", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    require(marker >= 0, "loaded");
    close(marker);
    close(directory);
}

// Inode numbers are reused, so the identity includes the birth time. Returns false if the entry is gone.
static bool identify(int fd, const char *name, char id[ID_LENGTH]) {
    struct statx status;
    int flags = AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW;
    if (syscall(SYS_statx, fd, name, flags, STATX_TYPE | STATX_INO | STATX_BTIME, &status) != 0) {
        require(errno == ENOENT, "statx");
        return false;
    }
    unsigned long long born = 0;
    if (status.stx_mask & STATX_BTIME) born = status.stx_btime.tv_sec * 1000000000ULL + status.stx_btime.tv_nsec;
    snprintf(id, ID_LENGTH, "%c%llu-%llu", S_ISDIR(status.stx_mode) ? 'd' : 'f', (unsigned long long)status.stx_ino, born);
    return true;
}

// Copies the blocks that differ. A kill in between leaves a torn write, as a power loss during a sync does.
static void record_file(int source, int directory, const char *id) {
    int copy = openat(directory, id, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    char *current = malloc(2 * BLOCK);
    require(copy >= 0 && current, id);
    char *recorded = current + BLOCK;
    off_t offset = 0;
    ssize_t length;
    while ((length = pread(source, current, BLOCK, offset)) > 0) {
        if (pread(copy, recorded, length, offset) != length || memcmp(current, recorded, length) != 0)
            require(pwrite(copy, current, length, offset) == length, id);
        offset += length;
    }
    require(length == 0 && ftruncate(copy, offset) == 0, id);
    free(current);
    close(copy);
}

// Each entry is "ID NAME", ended by a zero byte. The list replaces the old one atomically.
static void record_directory(int source, int directory, const char *id) {
    DIR *entries = fdopendir(dup(source));
    int list = openat(directory, "list.new", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    require(entries && list >= 0, id);
    for (struct dirent *entry; (entry = readdir(entries));) {
        char child[ID_LENGTH];
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
        if (identify(source, entry->d_name, child)) require(dprintf(list, "%s %s%c", child, entry->d_name, 0) > 0, id);
    }
    closedir(entries);
    close(list);
    require(renameat(directory, "list.new", directory, id) == 0, id);
}

static void delay(int directory) {
    char text[16] = "";
    int file = openat(directory, "delay-ms", O_RDONLY | O_CLOEXEC);
    if (file < 0) return;
    int millis = read(file, text, sizeof text - 1) > 0 ? atoi(text) : 0;
    close(file);
    if (millis <= 0) return;
    int count = openat(directory, "delayed", O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    require(count >= 0 && write(count, ".", 1) == 1, "delayed");
    close(count);
    struct timespec left = {millis / 1000, millis % 1000 * 1000000L};
    while (nanosleep(&left, &left) != 0) require(errno == EINTR, "nanosleep");
}

static int sync_or_record(int fd, long system_call) {
    char link[32], path[PATH_MAX] = "", id[ID_LENGTH];
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    size_t length = root ? strlen(root) : 0;
    bool is_below_root = root && readlink(link, path, sizeof path - 1) > 0 && strncmp(path, root, length) == 0 &&
                         (path[length] == '/' || path[length] == 0);
    if (!is_below_root) return syscall(system_call, fd);
    if (ignored && fnmatch(ignored, path, 0) == 0) return 0;

    int directory = open_records();
    delay(directory);
    // The caller's descriptor may be write-only.
    int source = open(link, O_RDONLY | O_CLOEXEC);
    require(source >= 0 && identify(source, "", id), path);
    // Other threads and processes record too. Closing the directory releases the lock.
    while (flock(directory, LOCK_EX) != 0) require(errno == EINTR, "flock");
    (id[0] == 'd' ? record_directory : record_file)(source, directory, id);
    close(source);
    close(directory);
    return 0;
}

int fsync(int fd) { return sync_or_record(fd, SYS_fsync); }

int fdatasync(int fd) { return sync_or_record(fd, SYS_fdatasync); }
