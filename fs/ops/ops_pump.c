/* ops_pump.c - a pool of threads that grows whenever none is left to read. */
#include "fs/ops/pump.h"

#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

#include "common/base/minmax.h"

#define BUFFER_LEN (FILE_WRITE_MAX + 4096U) /* the largest write, with its headers */
#define STOP_STEP_US 1000U

struct pump_thread {
    struct list link;
    struct pump *pump;
    pthread_t id;
    enum { THREAD_WAITS, THREAD_READS, THREAD_SERVES } state;
    struct logged_request *logged; /* into which it reads */
    _Alignas(8) char buffer[BUFFER_LEN];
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

static _Thread_local _Atomic uint64_t *own_progress;

static int start_thread_locked(struct pump *p);

/* --- one thread --- */

_Atomic uint64_t *pump_progress(void)
{
    return own_progress;
}

static bool is_lock_request(const struct fuse_in_header *head)
{
    return head->opcode == FUSE_SETLK || head->opcode == FUSE_SETLKW;
}

static void process(struct pump *p, void *request, size_t len)
{
    ops_adapt_request(request, len);
    fuse_session_process_buf(p->session, &(struct fuse_buf){.mem = request, .size = len});
}

/* The buffer has the rest of the request. Unlocks. */
static void serve_locked(struct pump_thread *t, struct request_cell *cell)
{
    struct pump *p = t->pump;
    size_t len = cell->head.len;

    memcpy(t->buffer, cell, min_u64(len, CELL_REQUEST_LEN));
    own_progress = &cell->progress;
    t->state = THREAD_SERVES;
    if (++p->n_serving == p->n_threads && p->n_threads < p->mount->max_threads)
        (void)start_thread_locked(p); /* otherwise requests wait for one that is free */
    pthread_mutex_unlock(&p->lock);
    process(p, t->buffer, len);
    pthread_mutex_lock(&p->lock);
    p->n_serving--;
    t->state = THREAD_WAITS;
}

static void repeat_locked(struct pump_thread *t)
{
    struct pump *p = t->pump;
    struct logged_request *r = logged_at(p->backlog.next);

    list_remove(&r->link);
    list_insert(&p->log.lent, &r->link);
    request_log_renew_interrupt(&p->log, r->cell);
    serve_locked(t, r->cell);
}

/* A call waits for a lock without a thread, so it keeps its cell. False: there is no other. */
static bool lend_cell_locked(struct pump_thread *t)
{
    struct logged_request *spare = request_log_take(&t->pump->log);

    if (spare == NULL)
        return false;
    list_insert(&t->pump->log.lent, &t->logged->link);
    t->logged = spare;
    return true;
}

static void read_and_serve_locked(struct pump_thread *t)
{
    struct pump *p = t->pump;
    struct request_cell *cell = t->logged->cell;
    struct iovec parts[] = {{cell, CELL_REQUEST_LEN},
                            {t->buffer + CELL_REQUEST_LEN, BUFFER_LEN - CELL_REQUEST_LEN}};
    int err;

    cell->progress = 0;
    t->state = THREAD_READS;
    pthread_mutex_unlock(&p->lock);
    err = readv(p->log.fuse_fd, parts, 2) < 0 ? -errno : 0;
    pthread_mutex_lock(&p->lock);
    t->state = THREAD_WAITS;
    if (err == 0 && is_lock_request(&cell->head) && !lend_cell_locked(t)) {
        request_log_fail(&p->log, cell, ENOLCK);
    } else if (err == 0) {
        serve_locked(t, cell);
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

    session_unblock_wake_signal();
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

/* Returns how many there were. A signal that comes just before the read has no effect. */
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

bool pump_requeue(struct pump *p, uint64_t unique)
{
    struct list *l;
    bool is_requeued;

    pthread_mutex_lock(&p->lock);
    l = p->log.lent.next;
    while (l != &p->log.lent && logged_at(l)->cell->head.unique != unique)
        l = l->next;
    /* Unless the pump is paused, its threads are all reading or busy. */
    is_requeued =
        l != &p->log.lent && is_lock_request(&logged_at(l)->cell->head) &&
        (p->state == PUMP_PAUSED || (p->state == PUMP_RUNS && start_thread_locked(p) == 0));
    if (is_requeued) {
        list_remove(l);
        list_insert(&p->backlog, l);
    }
    pthread_mutex_unlock(&p->lock);
    return is_requeued;
}

/* --- lifetime --- */

int pump_new(struct mount *m, struct fuse_session *session, int fuse_fd, int log_fd)
{
    struct pump *p = malloc(sizeof(*p));
    int err;

    if (p == NULL)
        return -ENOMEM;
    *p = (struct pump){.mount = m, .session = session};
    sem_init(&p->exited, 0, 0);
    pthread_mutex_init(&p->lock, NULL);
    pthread_cond_init(&p->changed, NULL);
    list_init(&p->backlog);
    list_init(&p->threads);
    m->pump = p;
    err = request_log_open(&p->log, log_fd, fuse_fd, &p->backlog);
    return err < 0 ? err : ops_init_io(session, fuse_fd);
}

static int read_init(struct pump *p, struct buf *init)
{
    struct state_slot slot = {0};
    struct buf record = {0};
    ssize_t len;

    if (buf_reserve(init, BUFFER_LEN) == NULL)
        return -ENOMEM;
    len = TEMP_FAILURE_RETRY(read(p->log.fuse_fd, init->data, BUFFER_LEN));
    if (len < 0)
        return -errno;
    init->len = (size_t)len;
    buf_add_span(&record, buf_span(init));
    state_put(p->mount->fs->state, &slot, STATE_INIT, &record);
    return 0;
}

/* The kernel ignores the second answer to a request. */
int pump_greet(struct pump *p)
{
    struct state_slot slot = {0};
    struct buf init = {0};
    int err = state_restore_one(p->mount->fs->state, STATE_INIT, &slot, &init);

    if (err == 0 && slot.offset == 0)
        err = read_init(p, &init);
    if (err == 0)
        process(p, init.data, init.len);
    buf_fini(&init);
    return err == 0 && pump_has_exited(p) ? -EPROTO : err;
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

int pump_run(struct pump *p)
{
    int err;

    session_unblock_wake_signal();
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
