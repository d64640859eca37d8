/*
 * threads.c - replaces pthreads and semaphores. Their state lives in the caller's object, in which
 * all zeros are a valid initial state, as in glibc.
 *
 * A thread yields only before it locks and after it unlocks. So no thread is ever suspended while
 * it holds an innermost mutex, and a crash cannot leave one locked that other processes share.
 */
#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <string.h>

#include "tests/whole/sched/thread.h"

struct mutex {
    struct vt_thread *owner;
    struct vt_queue waiters;
};

struct semaphore {
    unsigned value;
    struct vt_queue waiters;
};

static_assert(sizeof(struct mutex) <= sizeof(pthread_mutex_t), "it fits");
static_assert(sizeof(struct vt_queue) <= sizeof(pthread_cond_t), "it fits");
static_assert(sizeof(struct semaphore) <= sizeof(sem_t), "it fits");

/* --- threads --- */

static struct vt_thread *thread_of(pthread_t id)
{
    return (struct vt_thread *)id;
}

REPLACES(pthread_create);
int __wrap_pthread_create(pthread_t *out, const pthread_attr_t *attr, void *(*start)(void *),
                          void *arg)
{
    struct vt_thread *t = thread_new(vt_process());

    (void)attr;
    t->start = start;
    t->arg = arg;
    *out = (pthread_t)t;
    return 0;
}

REPLACES(pthread_self);
pthread_t __wrap_pthread_self(void)
{
    return (pthread_t)thread_self();
}

REPLACES(pthread_setname_np);
int __wrap_pthread_setname_np(pthread_t id, const char *name)
{
    struct vt_thread *t = thread_of(id);

    *stpncpy(t->name, name, sizeof(t->name) - 1) = '\0';
    return 0;
}

REPLACES(pthread_detach);
int __wrap_pthread_detach(pthread_t id)
{
    struct vt_thread *t = thread_of(id);

    if (t->life == THREAD_ENDED)
        thread_free(t);
    else
        t->life = THREAD_DETACHED;
    return 0;
}

static int join(struct vt_thread *t, void **result)
{
    if (t->life != THREAD_ENDED)
        (void)vt_wait(&t->joiners, VT_NEVER);
    if (result != NULL)
        *result = t->result;
    thread_free(t);
    return 0;
}

REPLACES(pthread_join);
int __wrap_pthread_join(pthread_t id, void **result)
{
    return join(thread_of(id), result);
}

REPLACES(pthread_tryjoin_np);
int __wrap_pthread_tryjoin_np(pthread_t id, void **result)
{
    return thread_of(id)->life == THREAD_ENDED ? join(thread_of(id), result) : EBUSY;
}

REPLACES(pthread_kill);
int __wrap_pthread_kill(pthread_t id, int sig)
{
    struct vt_thread *t = thread_of(id);

    sigaddset(&t->pending, sig);
    vt_wake(&t->process->signal_waiters);
    thread_interrupt(t);
    return 0;
}

/* --- mutexes --- */

static struct mutex *mutex_of(pthread_mutex_t *m)
{
    return (void *)m;
}

static void acquire(struct mutex *m)
{
    if (m->owner == thread_self())
        vt_fail("thread %s locks a mutex twice", thread_self()->name);
    while (m->owner != NULL)
        (void)vt_wait(&m->waiters, VT_NEVER);
    m->owner = thread_self();
}

static void release(struct mutex *m)
{
    if (m->owner != thread_self())
        vt_fail("thread %s unlocks a mutex that it does not hold", thread_self()->name);
    m->owner = NULL;
    vt_wake(&m->waiters);
}

REPLACES(pthread_mutex_init);
int __wrap_pthread_mutex_init(pthread_mutex_t *m, const pthread_mutexattr_t *attr)
{
    assert(attr == NULL);
    *mutex_of(m) = (struct mutex){0};
    return 0;
}

REPLACES(pthread_mutex_destroy);
int __wrap_pthread_mutex_destroy(pthread_mutex_t *m)
{
    if (mutex_of(m)->owner != NULL)
        vt_fail("thread %s destroys a mutex that is locked", thread_self()->name);
    return 0;
}

REPLACES(pthread_mutex_lock);
int __wrap_pthread_mutex_lock(pthread_mutex_t *m)
{
    thread_may_yield();
    acquire(mutex_of(m));
    return 0;
}

REPLACES(pthread_mutex_trylock);
int __wrap_pthread_mutex_trylock(pthread_mutex_t *m)
{
    thread_may_yield();
    if (mutex_of(m)->owner != NULL)
        return EBUSY;
    acquire(mutex_of(m));
    return 0;
}

REPLACES(pthread_mutex_unlock);
int __wrap_pthread_mutex_unlock(pthread_mutex_t *m)
{
    release(mutex_of(m));
    thread_may_yield();
    return 0;
}

/* --- condition variables --- */

static struct vt_queue *queue_of(pthread_cond_t *c)
{
    return (void *)c;
}

static int wait_unlocked(pthread_cond_t *c, pthread_mutex_t *m, uint64_t until_us)
{
    bool was_woken;

    release(mutex_of(m));
    was_woken = vt_wait(queue_of(c), until_us);
    acquire(mutex_of(m));
    return was_woken ? 0 : ETIMEDOUT;
}

REPLACES(pthread_cond_init);
int __wrap_pthread_cond_init(pthread_cond_t *c, const pthread_condattr_t *attr)
{
    assert(attr == NULL);
    *queue_of(c) = (struct vt_queue){0};
    return 0;
}

REPLACES(pthread_cond_destroy);
int __wrap_pthread_cond_destroy(pthread_cond_t *c)
{
    if (queue_of(c)->first != NULL)
        vt_fail("thread %s destroys a condition variable that has waiters", thread_self()->name);
    return 0;
}

REPLACES(pthread_cond_wait);
int __wrap_pthread_cond_wait(pthread_cond_t *c, pthread_mutex_t *m)
{
    return wait_unlocked(c, m, VT_NEVER);
}

REPLACES(pthread_cond_clockwait);
int __wrap_pthread_cond_clockwait(pthread_cond_t *c, pthread_mutex_t *m, clockid_t clock,
                                  const struct timespec *until)
{
    assert(clock == CLOCK_MONOTONIC);
    return wait_unlocked(c, m, thread_deadline(until));
}

REPLACES(pthread_cond_signal);
int __wrap_pthread_cond_signal(pthread_cond_t *c)
{
    vt_wake_one(queue_of(c));
    return 0;
}

REPLACES(pthread_cond_broadcast);
int __wrap_pthread_cond_broadcast(pthread_cond_t *c)
{
    vt_wake(queue_of(c));
    return 0;
}

/* --- semaphores --- */

static struct semaphore *semaphore_of(sem_t *sem)
{
    return (void *)sem;
}

static int take(struct semaphore *s, uint64_t until_us)
{
    thread_may_yield();
    while (s->value == 0) {
        if (!vt_wait(&s->waiters, until_us) && s->value == 0) {
            errno = ETIMEDOUT;
            return -1;
        }
    }
    s->value--;
    return 0;
}

REPLACES(sem_init);
int __wrap_sem_init(sem_t *sem, int is_shared, unsigned value)
{
    assert(!is_shared);
    *semaphore_of(sem) = (struct semaphore){.value = value};
    return 0;
}

REPLACES(sem_destroy);
int __wrap_sem_destroy(sem_t *sem)
{
    if (semaphore_of(sem)->waiters.first != NULL)
        vt_fail("thread %s destroys a semaphore that has waiters", thread_self()->name);
    return 0;
}

REPLACES(sem_wait);
int __wrap_sem_wait(sem_t *sem)
{
    return take(semaphore_of(sem), VT_NEVER);
}

REPLACES(sem_clockwait);
int __wrap_sem_clockwait(sem_t *sem, clockid_t clock, const struct timespec *until)
{
    assert(clock == CLOCK_MONOTONIC);
    return take(semaphore_of(sem), thread_deadline(until));
}

REPLACES(sem_post);
int __wrap_sem_post(sem_t *sem)
{
    semaphore_of(sem)->value++;
    vt_wake(&semaphore_of(sem)->waiters);
    thread_may_yield();
    return 0;
}

REPLACES(sem_getvalue);
int __wrap_sem_getvalue(sem_t *sem, int *out)
{
    *out = (int)semaphore_of(sem)->value;
    return 0;
}
