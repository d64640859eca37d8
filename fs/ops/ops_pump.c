/* ops_pump.c - a pool of threads that grows whenever none is left to read. */
#include "fs/ops/pump.h"

#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

#include "common/base/minmax.h"

#define IDLE_THREADS_MAX 10U
#define STOP_STEP_US 1000U

struct pump_thread {
    struct list link;
    struct pump *pump;
    pthread_t id;
    enum { THREAD_WAITS, THREAD_READS, THREAD_SERVES } state;
    struct logged_request *logged; /* the cell that it reads into, or serves */
    _Alignas(8) char buffer[REQUEST_LEN_MAX];
};

struct pump {
    struct mount *mount;
    struct fuse_session *session;
    sem_t exited;

    pthread_mutex_t lock; /* guards all below, and the threads' states */
    pthread_cond_t changed;
    enum { PUMP_RUNS, PUMP_PAUSED, PUMP_STOPS } state;
    struct request_log log;
    struct list backlog; /* requests to repeat */
    struct list threads;
    unsigned n_threads, n_serving;
    int err; /* of a read */
};

static _Thread_local struct pump_thread *own_thread;

static int start_thread_locked(struct pump *p);

/* --- one thread --- */

/* If a limit such as TasksMax refuses the thread, calls must leave some of the others free. */
static void grow_locked(struct pump *p)
{
    bool has_grown = start_thread_locked(p) == 0;

    callers_set_max_threads(p->mount->callers, has_grown ? p->mount->max_threads : p->n_threads);
}

/* The cell has the beginning of the request, and the buffer has the rest. Unlocks meanwhile. */
static void serve_locked(struct pump_thread *t)
{
    struct pump *p = t->pump;
    struct fuse_in_header *head = (void *)t->buffer;
    size_t len = t->logged->cell->head.len;

    t->state = THREAD_SERVES;
    if (++p->n_serving == p->n_threads && p->n_threads < p->mount->max_threads)
        grow_locked(p);
    pthread_mutex_unlock(&p->lock);
    memcpy(t->buffer, t->logged->cell, min_u64(len, CELL_REQUEST_LEN));
    if (head->opcode == FUSE_TMPFILE) /* libfuse 3.14 lacks it; it is a CREATE of TMPFILE_NAME */
        head->opcode = FUSE_CREATE;
    if (head->opcode == FUSE_SETXATTR && p->mount->idmap == IDMAP_ON)
        idmap_shorten_setxattr(head);
    fuse_session_process_buf(p->session, &(struct fuse_buf){.mem = t->buffer, .size = head->len});
    pthread_mutex_lock(&p->lock);
    p->n_serving--;
    t->state = THREAD_WAITS;
}

static void repeat_locked(struct pump_thread *t)
{
    struct pump *p = t->pump;

    request_log_give_back(&p->log, t->logged);
    t->logged = logged_at(p->backlog.next);
    list_remove(&t->logged->link);
    request_log_renew_interrupt(&p->log, t->logged->cell);
    serve_locked(t);
}

static void read_and_serve_locked(struct pump_thread *t)
{
    struct pump *p = t->pump;
    struct request_cell *cell = t->logged->cell;
    struct iovec parts[] = {{cell, CELL_REQUEST_LEN},
                            {t->buffer + CELL_REQUEST_LEN, REQUEST_LEN_MAX - CELL_REQUEST_LEN}};
    int err;

    cell->progress = 0;
    t->state = THREAD_READS;
    pthread_mutex_unlock(&p->lock);
    err = readv(p->log.fuse_fd, parts, 2) < 0 ? -errno : 0;
    pthread_mutex_lock(&p->lock);
    t->state = THREAD_WAITS;
    if (err == 0) {
        serve_locked(t);
    } else if (err != -EINTR && err != -EAGAIN && err != -ENOENT) {
        p->err = err == -ENODEV ? p->err : err; /* that is an unmount */
        p->state = PUMP_STOPS;
        pump_exit(p);
    }
}

static void *run_thread(void *arg)
{
    struct pump_thread *t = arg;
    struct pump *p = t->pump;
    sigset_t wake;

    own_thread = t;
    sigemptyset(&wake);
    sigaddset(&wake, WAKE_SIGNAL);
    pthread_sigmask(SIG_UNBLOCK, &wake, NULL);
    pthread_mutex_lock(&p->lock);
    while (p->state != PUMP_STOPS) {
        if (p->state == PUMP_PAUSED)
            pthread_cond_wait(&p->changed, &p->lock);
        else if (!list_empty(&p->backlog))
            repeat_locked(t);
        else if (p->n_threads - p->n_serving <= IDLE_THREADS_MAX)
            read_and_serve_locked(t);
        else
            break;
    }
    request_log_give_back(&p->log, t->logged);
    list_remove(&t->link);
    free(t);
    p->n_threads--;
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->lock);
    return NULL;
}

static int start_thread_locked(struct pump *p)
{
    struct pump_thread *t = malloc(sizeof(*t)); /* most of the buffer is never touched */
    int err;

    if (t == NULL)
        return -ENOMEM;
    t->pump = p;
    t->state = THREAD_WAITS;
    t->logged = request_log_take(&p->log);
    err = t->logged != NULL ? -pthread_create(&t->id, NULL, run_thread, t) : -ENOMEM;
    if (err != 0) {
        if (t->logged != NULL)
            request_log_give_back(&p->log, t->logged);
        free(t);
        return err;
    }
    pthread_detach(t->id);
    list_insert(&p->threads, &t->link);
    p->n_threads++;
    return 0;
}

/* --- pausing --- */

/* Returns the number of readers. Call it again: a signal just before the read has no effect. */
static unsigned interrupt_readers_locked(struct pump *p)
{
    unsigned n = 0;

    for (struct list *l = p->threads.next; l != &p->threads; l = l->next) {
        const struct pump_thread *t = container_of(l, struct pump_thread, link);

        if (t->state == THREAD_READS) {
            pthread_kill(t->id, WAKE_SIGNAL);
            n++;
        }
    }
    return n;
}

bool pump_pause(struct pump *p)
{
    bool is_idle;

    pthread_mutex_lock(&p->lock);
    if (p->state == PUMP_RUNS)
        p->state = PUMP_PAUSED;
    is_idle = interrupt_readers_locked(p) == 0 && p->n_serving == 0 && p->state == PUMP_PAUSED;
    pthread_mutex_unlock(&p->lock);
    return is_idle;
}

void pump_resume(struct pump *p)
{
    pthread_mutex_lock(&p->lock);
    if (p->state == PUMP_PAUSED)
        p->state = PUMP_RUNS;
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->lock);
}

/* --- for handlers --- */

struct request_cell *pump_request(void)
{
    return own_thread->logged->cell;
}

struct logged_request *pump_defer(struct pump *p)
{
    struct logged_request *deferred = own_thread->logged, *spare;

    pthread_mutex_lock(&p->lock);
    spare = request_log_take(&p->log);
    pthread_mutex_unlock(&p->lock);
    if (spare == NULL)
        return NULL;
    own_thread->logged = spare;
    return deferred;
}

void pump_finish(struct pump *p, struct logged_request *r)
{
    pthread_mutex_lock(&p->lock);
    request_log_give_back(&p->log, r);
    pthread_mutex_unlock(&p->lock);
}

bool pump_requeue(struct pump *p, struct logged_request *r)
{
    bool is_requeued;

    pthread_mutex_lock(&p->lock);
    /* Unless the pump is paused, its threads are all reading or busy. */
    is_requeued = p->state == PUMP_PAUSED || (p->state == PUMP_RUNS && start_thread_locked(p) == 0);
    if (is_requeued)
        list_insert(&p->backlog, &r->link);
    pthread_mutex_unlock(&p->lock);
    return is_requeued;
}

/* --- lifetime --- */

int pump_new(struct mount *m, struct fuse_session *session, int log_fd)
{
    struct pump *p = malloc(sizeof(*p));

    if (p == NULL)
        return -ENOMEM;
    *p = (struct pump){.mount = m, .session = session};
    sem_init(&p->exited, 0, 0);
    pthread_mutex_init(&p->lock, NULL);
    pthread_cond_init(&p->changed, NULL);
    list_init(&p->backlog);
    list_init(&p->threads);
    m->pump = p;
    return request_log_open(&p->log, log_fd);
}

int pump_connect(struct pump *p)
{
    return request_log_load(&p->log, fuse_session_fd(p->session), &p->backlog);
}

void pump_sift(struct pump *p, bool (*may_repeat)(struct mount *m, struct request_cell *request))
{
    for (struct list *l = p->backlog.next, *next; l != &p->backlog; l = next) {
        struct logged_request *r = logged_at(l);

        next = l->next;
        if (!may_repeat(p->mount, r->cell) || r->cell->head.len > CELL_REQUEST_LEN) {
            request_log_fail(&p->log, r->cell, EIO);
            request_log_give_back(&p->log, r);
        }
    }
}

static void on_wake(int sig)
{
    (void)sig; /* its only purpose is to interrupt a read */
}

int pump_run(struct pump *p)
{
    int err;

    sigaction(WAKE_SIGNAL, &(struct sigaction){.sa_handler = on_wake}, NULL); /* no SA_RESTART */
    pthread_mutex_lock(&p->lock);
    err = start_thread_locked(p);
    pthread_mutex_unlock(&p->lock);
    while (err == 0 && !pump_has_exited(p))
        (void)sem_wait(&p->exited);
    pthread_mutex_lock(&p->lock);
    p->state = PUMP_STOPS;
    pthread_cond_broadcast(&p->changed);
    while (p->n_threads > 0) {
        struct timespec until = clock_after_us(STOP_STEP_US);

        (void)interrupt_readers_locked(p);
        (void)pthread_cond_clockwait(&p->changed, &p->lock, CLOCK_MONOTONIC, &until);
    }
    pthread_mutex_unlock(&p->lock);
    return err < 0 ? err : p->err;
}

void pump_exit(struct pump *p)
{
    fuse_session_exit(p->session);
    sem_post(&p->exited);
}

bool pump_has_exited(const struct pump *p)
{
    return fuse_session_exited(p->session);
}

void pump_free(struct pump *p)
{
    if (p == NULL)
        return;
    while (!list_empty(&p->backlog))
        request_log_give_back(&p->log, logged_at(p->backlog.next));
    request_log_close(&p->log);
    pthread_cond_destroy(&p->changed);
    pthread_mutex_destroy(&p->lock);
    sem_destroy(&p->exited);
    free(p);
}
