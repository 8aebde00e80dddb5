/* Makes calls on files fail or wait when it is loaded before the other libraries. See faulty_disk.py. */
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define REAL(name) ({ static __typeof__(name) *real; real ? real : (real = dlsym(RTLD_NEXT, #name)); })

static int read_link(const char *link, char *target, size_t size) {
    ssize_t length = readlink(link, target, size - 1);
    target[length < 0 ? 0 : length] = 0;
    return length >= 0;
}

/* Wait until the rule is gone. Meanwhile a link in $FAULTY_RULES names the thread, this call and the file. */
static void hold(const char *rules, const char *link, const char *rule, const char *path) {
    static int calls;
    char held[1024], current[1024];
    snprintf(held, sizeof held, "%s/%d.%d.held", rules, gettid(), __sync_add_and_fetch(&calls, 1));
    if (symlink(path, held)) abort();
    while (read_link(link, current, sizeof current) && !strcmp(current, rule)) usleep(2000);
    unlink(held);
}

/* The rules are the links 0, 1, ... in $FAULTY_RULES. Links take no descriptor, and are made in one step. */
static int fails(const char *call, int fd, const char *path) {
    const char *rules = getenv("FAULTY_RULES");
    char link[1024], rule[1024], opened[1024], faulty[16], pattern[1024];
    int before = errno, number, lasts;
    for (int index = 0; rules; index++) {
        snprintf(link, sizeof link, "%s/%d", rules, index);
        if (!read_link(link, rule, sizeof rule)) break;
        sscanf(rule, "%d %d %15s %1023[^\n]", &number, &lasts, faulty, pattern);
        if (strcmp(faulty, call)) continue;
        if (!path) {
            snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
            read_link(link, opened, sizeof opened);
            path = opened;
        }
        if (fnmatch(pattern, path, 0)) continue;
        if (!number) {
            snprintf(link, sizeof link, "%s/%d", rules, index);
            hold(rules, link, rule, path);
            break;
        }
        snprintf(link, sizeof link, "%s/%d.met", rules, index);
        if (symlink(path, link) == 0 || lasts) {
            errno = number;
            return 1;
        }
    }
    errno = before;
    return 0;
}

int open(const char *path, int flags, ...) {
    va_list more;
    va_start(more, flags);
    int mode = va_arg(more, int);
    va_end(more);
    const char *call = (flags & O_ACCMODE) == O_RDONLY ? "open" : "create";
    return fails(call, -1, path) ? -1 : REAL(open)(path, flags, mode);
}

int open64(const char *path, int flags, ...) __attribute__((alias("open")));

FILE *fopen(const char *path, const char *mode) {
    return fails(*mode == 'r' ? "open" : "create", -1, path) ? NULL : REAL(fopen)(path, mode);
}

DIR *opendir(const char *path) { return fails("list", -1, path) ? NULL : REAL(opendir)(path); }

int fsync(int fd) { return fails("sync", fd, NULL) ? -1 : REAL(fsync)(fd); }

int fdatasync(int fd) { return fails("sync", fd, NULL) ? -1 : REAL(fdatasync)(fd); }

ssize_t write(int fd, const void *data, size_t size) {
    return fails("write", fd, NULL) ? -1 : REAL(write)(fd, data, size);
}

ssize_t pwrite64(int fd, const void *data, size_t size, off64_t offset) {
    return fails("write", fd, NULL) ? -1 : REAL(pwrite64)(fd, data, size, offset);
}

ssize_t read(int fd, void *buffer, size_t size) {
    return fails("read", fd, NULL) ? -1 : REAL(read)(fd, buffer, size);
}

ssize_t pread(int fd, void *buffer, size_t size, off_t offset) {
    return fails("read", fd, NULL) ? -1 : REAL(pread)(fd, buffer, size, offset);
}

ssize_t pread64(int fd, void *buffer, size_t size, off64_t offset) {
    return pread(fd, buffer, size, offset);
}
