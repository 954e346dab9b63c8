/*
 * A library for LD_PRELOAD that gives selected files of one process a full, read-only or hanging disk.
 *
 * DISK_FAULTS names a folder. While it has the file "fault", with a mode and shell patterns on one line each, changes
 * of the matching files fail or block. Before the first of them, a file is copied into that folder.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { HEALTHY = 0, FULL = 'F', READ_ONLY = 'R', HANGING = 'H' };

static int real_open(const char *path, int flags, int mode) {
    return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
}

static int open_in_folder(const char *name, int flags) {
    char path[PATH_MAX];
    snprintf(path, sizeof path, "%s/%s", getenv("DISK_FAULTS"), name);
    return real_open(path, flags, 0600);
}

/* Copies a file unless there is a copy. The test cannot, because an earlier write may still be in progress. */
static void copy_once(const char *path) {
    int copy = open_in_folder(strrchr(path, '/') + 1, O_WRONLY | O_CREAT | O_EXCL);
    if (copy < 0) return;

    int file = real_open(path, O_RDONLY, 0);
    sendfile(copy, file, NULL, INT_MAX);
    close(file);
    close(copy);
}

/* Returns the mode of a file. NAME.new has that of NAME. */
static int mode_of(const char *path) {
    int fault = open_in_folder("fault", O_RDONLY);
    if (fault < 0) return HEALTHY;
    char lines[4096] = {0};
    ssize_t len = read(fault, lines, sizeof lines - 1);
    close(fault);
    if (len <= 0) return HEALTHY;

    char name[PATH_MAX];
    snprintf(name, sizeof name, "%s", path);
    char *ending = strrchr(name, '.');
    if (ending && strcmp(ending, ".new") == 0) *ending = 0;

    for (char *rest = lines; rest;) {
        if (fnmatch(strsep(&rest, "\n"), name, 0) == 0) {
            copy_once(name);
            return lines[0];
        }
    }
    return HEALTHY;
}

/* Blocks while the disk hangs. Then returns the error of a change, or 0. */
static int error_of(const char *path) {
    int mode;
    while ((mode = mode_of(path)) == HANGING) usleep(100000);
    return errno = mode == FULL ? ENOSPC : mode == READ_ONLY ? EROFS : 0;
}

static int error_of_open_file(int file) {
    char link[32];
    char path[PATH_MAX] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return readlink(link, path, sizeof path - 1) > 0 && path[0] == '/' ? error_of(path) : 0;
}

int open64(const char *path, int flags, ...) {
    va_list arguments;
    va_start(arguments, flags);
    int mode = va_arg(arguments, int);
    va_end(arguments);

    int is_refused = (flags & O_ACCMODE) != O_RDONLY && mode_of(path) == READ_ONLY && error_of(path);
    return is_refused ? -1 : real_open(path, flags, mode);
}

/* A full disk takes a part of the bytes, which tears the record. */
ssize_t write(int file, const void *bytes, size_t len) {
    int error = error_of_open_file(file);
    if (error == ENOSPC && len > 8) return syscall(SYS_write, file, bytes, len / 2);
    return error ? -1 : syscall(SYS_write, file, bytes, len);
}

ssize_t pwrite64(int file, const void *bytes, size_t len, off64_t offset) {
    return error_of_open_file(file) ? -1 : syscall(SYS_pwrite64, file, bytes, len, offset);
}

int fsync(int file) { return error_of_open_file(file) ? -1 : syscall(SYS_fsync, file); }

int fdatasync(int file) { return error_of_open_file(file) ? -1 : syscall(SYS_fdatasync, file); }

int ftruncate64(int file, off64_t len) {
    return error_of_open_file(file) == EROFS ? -1 : syscall(SYS_ftruncate, file, len);
}

int unlink(const char *path) { return error_of(path) == EROFS ? -1 : syscall(SYS_unlinkat, AT_FDCWD, path, 0); }
