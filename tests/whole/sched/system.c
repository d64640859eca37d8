/* system.c - replaces clocks, sleeps, randomness, identity, signals and the calls that exit. */
#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "common/base/minmax.h"
#include "tests/whole/sched/thread.h"

#define THREAD_ID_FIRST 1000000 /* above all process ids */

/* --- time --- */

static uint64_t us_of(const struct timespec *ts)
{
    return (uint64_t)ts->tv_sec * VT_S + ((uint64_t)ts->tv_nsec + 999) / 1000;
}

REPLACES(clock_gettime);
int __wrap_clock_gettime(clockid_t clock, struct timespec *out)
{
    const struct vt_machine *m = vt_process()->machine;
    uint64_t us = thread_tick();

    us += clock == CLOCK_REALTIME ? VT_EPOCH_US + (uint64_t)m->wall_offset_us
                                  : (uint64_t)m->uptime_offset_us;
    *out = (struct timespec){(time_t)(us / VT_S), (long)(us % VT_S * 1000)};
    return 0;
}

REPLACES(time);
time_t __wrap_time(time_t *out)
{
    struct timespec now;

    assert(out == NULL);
    (void)__wrap_clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec;
}

REPLACES(nanosleep);
int __wrap_nanosleep(const struct timespec *duration, struct timespec *left)
{
    (void)left;
    vt_sleep(us_of(duration));
    return 0;
}

REPLACES(clock_nanosleep);
int __wrap_clock_nanosleep(clockid_t clock, int flags, const struct timespec *until,
                           struct timespec *left)
{
    (void)left;
    assert(clock == CLOCK_MONOTONIC && flags == TIMER_ABSTIME);
    (void)vt_wait(NULL, thread_deadline(until));
    return 0;
}

/* --- randomness and identity --- */

REPLACES(getrandom);
ssize_t __wrap_getrandom(void *out, size_t len, unsigned flags)
{
    (void)flags;
    for (size_t done = 0; done < len; done += sizeof(uint64_t)) {
        uint64_t word = rng_next(&vt_rng);

        memcpy((uint8_t *)out + done, &word, min_u64(len - done, sizeof(word)));
    }
    return (ssize_t)len;
}

REPLACES(getentropy);
int __wrap_getentropy(void *out, size_t len)
{
    return __wrap_getrandom(out, len, 0) < 0 ? -1 : 0;
}

/* The runtime of a coverage build asks before main(). */
REPLACES(getpid);
pid_t __wrap_getpid(void)
{
    return thread_self() != NULL ? vt_process()->pid : __real_getpid();
}

REPLACES(gettid);
pid_t __wrap_gettid(void)
{
    return THREAD_ID_FIRST + (pid_t)thread_self()->id;
}

REPLACES(getuid);
uid_t __wrap_getuid(void)
{
    return 0;
}

REPLACES(geteuid);
uid_t __wrap_geteuid(void)
{
    return 0;
}

REPLACES(getgid);
gid_t __wrap_getgid(void)
{
    return 0;
}

REPLACES(gethostname);
int __wrap_gethostname(char *out, size_t cap)
{
    (void)snprintf(out, cap, "%s", vt_process()->machine->name);
    return 0;
}

/* Machines have two or four processors, and so one or two I/O threads for each client. */
REPLACES(sysconf);
long __wrap_sysconf(int name)
{
    if (name == _SC_NPROCESSORS_ONLN)
        return vt_process()->machine->uptime_offset_us % 4 == 0 ? 4 : 2;
    return __real_sysconf(name);
}

/* --- signals: all of them are blocked, and wait for sigwait() --- */

static int take_signal(sigset_t *pending, const sigset_t *wanted)
{
    for (int sig = 1; sig < SIGSYS; sig++) {
        if (sigismember(pending, sig) == 1 && sigismember(wanted, sig) == 1) {
            sigdelset(pending, sig);
            return sig;
        }
    }
    return 0;
}

REPLACES(sigtimedwait);
int __wrap_sigtimedwait(const sigset_t *set, siginfo_t *info, const struct timespec *timeout)
{
    uint64_t until_us = timeout != NULL ? vt_now() + us_of(timeout) : VT_NEVER;
    struct vt_process *p = vt_process();

    assert(info == NULL);
    do {
        int sig = take_signal(&thread_self()->pending, set);

        if (sig != 0 || (sig = take_signal(&p->pending, set)) != 0)
            return sig;
    } while (vt_wait(&p->signal_waiters, until_us));
    errno = EAGAIN;
    return -1;
}

REPLACES(sigwait);
int __wrap_sigwait(const sigset_t *set, int *out)
{
    *out = __wrap_sigtimedwait(set, NULL, NULL);
    return 0;
}

REPLACES(sigpending);
int __wrap_sigpending(sigset_t *out)
{
    *out = vt_process()->pending;
    return 0;
}

REPLACES(kill);
int __wrap_kill(pid_t pid, int sig)
{
    assert(pid == vt_process()->pid);
    vt_signal(vt_process(), sig);
    return 0;
}

/* This and the next keep the real process open to Ctrl-C. */
REPLACES(pthread_sigmask);
int __wrap_pthread_sigmask(int how, const sigset_t *set, sigset_t *before)
{
    (void)how, (void)set;
    return before != NULL ? sigemptyset(before) : 0;
}

REPLACES(signal);
sighandler_t __wrap_signal(int sig, sighandler_t handler)
{
    (void)sig, (void)handler;
    return SIG_DFL;
}

REPLACES(_exit);
void __wrap__exit(int code)
{
    vt_end(vt_process(), code);
    unreachable();
}

/* --- calls that would block the real thread, or leave the simulation --- */

[[noreturn]] static void refuse(const char *call)
{
    vt_fail("thread %s calls %s(), which is not simulated", thread_self()->name, call);
}

REPLACES(poll);
int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms)
{
    (void)fds, (void)n, (void)timeout_ms;
    refuse("poll");
}

REPLACES(socket);
int __wrap_socket(int domain, int type, int protocol)
{
    (void)domain, (void)type, (void)protocol;
    refuse("socket");
}

REPLACES(execv);
int __wrap_execv(const char *path, char *const argv[])
{
    (void)path, (void)argv;
    refuse("execv");
}

REPLACES(pthread_rwlock_rdlock);
int __wrap_pthread_rwlock_rdlock(pthread_rwlock_t *lock)
{
    (void)lock;
    refuse("pthread_rwlock_rdlock");
}

REPLACES(pthread_rwlock_wrlock);
int __wrap_pthread_rwlock_wrlock(pthread_rwlock_t *lock)
{
    (void)lock;
    refuse("pthread_rwlock_wrlock");
}
