/*
 * slow_clock.c - a library to preload (LD_PRELOAD), which all but stops a process's clocks, and so
 * all its timers. The file that KVTEST_SLOW_CLOCK names holds an int64: the time of CLOCK_MONOTONIC
 * at which that begins, in nanoseconds, or 0. It may be set to a time in the future, and back to 0,
 * at which the clocks jump to the true time.
 */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NS 1000000000LL
/* The shortest pauses of the client, 0.2 ms, must still end. */
#define SLOWDOWN 5000

static const int64_t *start_ns;
static int (*true_gettime)(clockid_t, struct timespec *);
static int (*true_clockwait)(pthread_cond_t *, pthread_mutex_t *, clockid_t,
                             const struct timespec *);
static int (*true_sem_clockwait)(sem_t *, clockid_t, const struct timespec *);

__attribute__((constructor)) static void attach(void)
{
    const char *path = getenv("KVTEST_SLOW_CLOCK");
    int fd = path != NULL ? open(path, O_RDONLY | O_CLOEXEC) : -1;

    *(void **)&true_gettime = dlsym(RTLD_NEXT, "clock_gettime");
    *(void **)&true_clockwait = dlsym(RTLD_NEXT, "pthread_cond_clockwait");
    *(void **)&true_sem_clockwait = dlsym(RTLD_NEXT, "sem_clockwait");
    start_ns = mmap(NULL, sizeof(*start_ns), PROT_READ, MAP_SHARED, fd, 0);
    if (start_ns == MAP_FAILED) {
        fprintf(stderr, "slow_clock: KVTEST_SLOW_CLOCK names no file that can be mapped\n");
        _exit(126);
    }
    close(fd);
}

static int64_t to_ns(const struct timespec *ts)
{
    return ts->tv_sec * NS + ts->tv_nsec;
}

static struct timespec from_ns(int64_t ns)
{
    return (struct timespec){.tv_sec = ns / NS, .tv_nsec = ns % NS};
}

static int64_t true_ns(clockid_t id)
{
    struct timespec ts = {0};

    true_gettime(id, &ts);
    return to_ns(&ts);
}

/* Returns a clock's lead over CLOCK_MONOTONIC. It is read once, or the clock would jitter. */
static int64_t lead_ns(clockid_t id)
{
    static int64_t leads[CLOCK_TAI + 1];
    int64_t lead = __atomic_load_n(&leads[id], __ATOMIC_RELAXED), unknown = 0;

    if (lead != 0 || id == CLOCK_MONOTONIC)
        return lead;
    lead = -true_ns(CLOCK_MONOTONIC);
    lead = (lead + true_ns(id)) | 1;
    __atomic_compare_exchange_n(&leads[id], &unknown, lead, 0, __ATOMIC_RELAXED, __ATOMIC_RELAXED);
    return unknown != 0 ? unknown : lead;
}

static int64_t slow_ns(clockid_t id)
{
    int64_t start = __atomic_load_n(start_ns, __ATOMIC_RELAXED), now = true_ns(CLOCK_MONOTONIC);

    return lead_ns(id) + (start != 0 && now > start ? start + (now - start) / SLOWDOWN : now);
}

int clock_gettime(clockid_t id, struct timespec *ts)
{
    /* TSan's allocator asks before the constructor has run, and would deadlock in attach(). */
    if (start_ns == NULL)
        return (int)syscall(SYS_clock_gettime, id, ts);
    if (id != CLOCK_MONOTONIC && id != CLOCK_BOOTTIME && id != CLOCK_REALTIME)
        return true_gettime(id, ts);
    *ts = from_ns(slow_ns(id));
    return 0;
}

/* Waits as long as the caller meant to, and reports a spurious wake-up if the clock is behind. */
int pthread_cond_clockwait(pthread_cond_t *cond, pthread_mutex_t *lock, clockid_t id,
                           const struct timespec *due)
{
    struct timespec until = from_ns(true_ns(id) + to_ns(due) - slow_ns(id));
    int err = true_clockwait(cond, lock, id, &until);

    return err == ETIMEDOUT && slow_ns(id) < to_ns(due) ? 0 : err;
}

int sem_clockwait(sem_t *sem, clockid_t id, const struct timespec *due)
{
    int ret;

    do {
        struct timespec until = from_ns(true_ns(id) + to_ns(due) - slow_ns(id));

        ret = true_sem_clockwait(sem, id, &until);
    } while (ret < 0 && errno == ETIMEDOUT && slow_ns(id) < to_ns(due));
    return ret;
}
