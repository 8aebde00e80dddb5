/* Records the turns of a process's event loop, for LD_PRELOAD. turns.py builds it, and reads what it writes.
 *
 * A turn is what the main thread does between two calls of epoll_pwait, so no socket is looked at meanwhile.
 * This is C because a callback in Python would make the loop wait for the interpreter's lock once more in each turn.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define WRITTEN_FROM_S 0.001 /* shorter turns are only counted */
#define SILENT_S_MAX 0.02    /* but one is written this often, since its line has the count */
#define SAMPLE_US 1000

static int file = -1, is_sampling;
static long number;
static double began, began_cpu, written;

static double seconds(clockid_t clock) {
    struct timespec now;
    clock_gettime(clock, &now);
    return now.tv_sec + now.tv_nsec / 1e9;
}

/* sitecustomize.py handles the signal. */
static void sample_every(long us) {
    if (is_sampling) setitimer(ITIMER_REAL, &(struct itimerval){{0, us}, {0, us}}, NULL);
}

static void open_file(void) {
    char *path;
    if (asprintf(&path, "%s/%d.turns", getenv("RECORDED_TURNS"), getpid()) < 0) abort();
    if ((file = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600)) < 0) abort();
    free(path);
    is_sampling = getenv("RECORDED_STACKS") != NULL;
}

static void end_turn(void) {
    sample_every(0);
    double now = seconds(CLOCK_MONOTONIC);
    number++;
    if (now - began < WRITTEN_FROM_S && now - written < SILENT_S_MAX) return;
    dprintf(file, "%ld %f %f %f %f\n", number, began, now, began_cpu, seconds(CLOCK_THREAD_CPUTIME_ID));
    written = now;
}

int epoll_pwait(int poll, struct epoll_event *events, int count, int timeout, const sigset_t *signals) {
    static __typeof__(epoll_pwait) *real;
    static __thread int is_main = -1;
    if (!real) real = dlsym(RTLD_NEXT, "epoll_pwait");
    if (is_main < 0) is_main = gettid() == getpid();
    if (!is_main) return real(poll, events, count, timeout, signals);

    file < 0 ? open_file() : end_turn();
    int result = real(poll, events, count, timeout, signals), error = errno;
    began = seconds(CLOCK_MONOTONIC);
    began_cpu = seconds(CLOCK_THREAD_CPUTIME_ID);
    sample_every(SAMPLE_US);
    errno = error;
    return result;
}
