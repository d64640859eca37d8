/* ops_pump.c - a pool of threads that grows whenever none is left to read. */
#include "fs/ops/pump.h"

#include <assert.h>
#include <semaphore.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

#include "common/base/minmax.h"
#include "common/base/transition.h"
#include "common/host/budgets.h"
#include "fs/ops/ops_parked.h"

#define IDLE_THREADS_MAX 10U
#define EXTRA_THREADS_MAX 64U /* see pump_outnumber_syncs() */
#define STOP_STEP_US 1000U

struct pump_thread {
    struct list link;
    struct pump *pump;
    pthread_t id;
    enum { THREAD_WAITS, THREAD_READS, THREAD_SERVES } state;
    enum { TRY_NONE, TRY_RUNS, TRY_FAILED } trial; /* of the spare; private to that thread */
    struct logged_request *logged;                 /* the cell that it reads into, or serves */
    uint32_t opcode; /* of what a pooled thread serves, since pump_defer() replaces its cell */
    alignas(8) char buffer[REQUEST_LEN_MAX];
};

struct pump {
    struct mount *mount;
    struct fuse_session *session;
    sem_t wakes_main; /* the session has exited, or a parked request is stopped */

    pthread_mutex_t lock; /* guards all below, and the threads' states */
    pthread_cond_t changed;
    enum { PUMP_RUNS, PUMP_PAUSED, PUMP_STOPS } state;
    struct request_log log;
    struct list backlog; /* requests to repeat */
    struct list parked;  /* oldest first */
    size_t parked_memory;
    struct list threads;
    unsigned n_threads, n_serving; /* without the spare, as are the next two */
    unsigned n_serving_large;      /* see request_is_large() */
    unsigned n_awaiting_pages;     /* only with checks_invariants */
    struct pump_thread *spare;
    pthread_cond_t wakes_spare;
    bool spare_sleeps; /* without a time limit */
    int err;           /* of a read */
};

static thread_local struct pump_thread *own_thread;

static int start_thread_locked(struct pump *p);

/* --- any thread --- */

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

static void wait_step_locked(struct pump *p)
{
    struct timespec until = clock_after_us(STOP_STEP_US);

    (void)pthread_cond_clockwait(&p->changed, &p->lock, CLOCK_MONOTONIC, &until);
}

/* True if the request is the interrupt of a parked one, which libfuse does not know. */
static bool interrupt_parked_locked(struct pump *p, const struct request_cell *request)
{
    struct fuse_interrupt_in args;

    if (request->head.opcode != FUSE_INTERRUPT)
        return false;
    memcpy(&args, request->body, sizeof(args));
    for (struct list *l = p->parked.next; l != &p->parked; l = l->next) {
        if (parked_at(l)->logged->cell->head.unique == args.unique) {
            parked_signalled(parked_at(l));
            return true;
        }
    }
    return false;
}

/* True if there is a request to serve. The cell has its beginning, the buffer the rest. Unlocks. */
static bool read_locked(struct pump_thread *t)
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
    if (err < 0 && err != -EINTR && err != -EAGAIN && err != -ENOENT) {
        p->err = err == -ENODEV ? p->err : err; /* that is an unmount */
        p->state = PUMP_STOPS;
        pump_exit(p);
    }
    return err == 0 && !interrupt_parked_locked(p, cell);
}

static void run_handler(struct pump_thread *t)
{
    struct pump *p = t->pump;
    struct fuse_in_header *head = (void *)t->buffer;

    memcpy(t->buffer, t->logged->cell, min_u64(t->logged->cell->head.len, CELL_REQUEST_LEN));
    if (head->opcode == FUSE_TMPFILE) /* libfuse 3.14 lacks it; it is a CREATE of TMPFILE_NAME */
        head->opcode = FUSE_CREATE;
    if (head->opcode == FUSE_SETXATTR && p->mount->has_setxattr_flags)
        idmap_shorten_setxattr(head);
    fuse_session_process_buf(p->session, &(struct fuse_buf){.mem = t->buffer, .size = head->len});
}

static struct parked_request *unpark_locked(struct pump *p, struct list *link)
{
    list_remove(link);
    p->parked_memory -= parked_at(link)->memory;
    return parked_at(link);
}

/* --- the pool --- */

static void resume(struct pump_thread *t, struct parked_request *r)
{
    struct pump *p = t->pump;

    if (parked_is_stopped(r)) {
        parked_fail(p->mount, &p->log, r);
        parked_free(r);
        return;
    }
    parked_restore(r, t->buffer);
    parked_free(r);
    request_log_renew_interrupt(&p->log, t->logged->cell);
    run_handler(t);
}

/* Serves the thread's request, which was parked unless that is NULL. Unlocks meanwhile. */
static void serve_locked(struct pump_thread *t, struct parked_request *parked)
{
    struct pump *p = t->pump;
    bool is_large = request_is_large(t->logged->cell);

    p->n_serving_large += is_large;
    t->state = THREAD_SERVES;
    t->opcode = t->logged->cell->head.opcode;
    if (++p->n_serving == p->n_threads && p->n_threads < p->mount->max_threads)
        (void)start_thread_locked(p); /* a limit such as TasksMax acts like max_threads */
    if (p->n_serving == p->n_threads && p->spare_sleeps)
        pthread_cond_signal(&p->wakes_spare);
    pthread_mutex_unlock(&p->lock);
    if (parked != NULL)
        resume(t, parked);
    else
        run_handler(t);
    pthread_mutex_lock(&p->lock);
    p->n_serving--;
    p->n_serving_large -= is_large;
    t->state = THREAD_WAITS;
}

static void repeat_locked(struct pump_thread *t)
{
    struct pump *p = t->pump;

    request_log_give_back(&p->log, t->logged);
    t->logged = logged_at(p->backlog.next);
    list_remove(&t->logged->link);
    request_log_renew_interrupt(&p->log, t->logged->cell);
    serve_locked(t, NULL);
}

static void serve_parked_locked(struct pump_thread *t, struct list *link)
{
    struct pump *p = t->pump;
    struct parked_request *r = unpark_locked(p, link);

    request_log_give_back(&p->log, t->logged);
    t->logged = r->logged;
    serve_locked(t, r);
}

static bool has_surplus_locked(const struct pump *p)
{
    return p->n_threads > p->mount->max_threads && p->n_threads > p->mount->fs->n_syncing + 1;
}

/* Returns the oldest parked request that a surplus thread may serve in a pool of n, or NULL. */
static struct list *find_for_surplus_locked(const struct pump *p, unsigned n)
{
    bool takes_large = p->n_serving_large < p->mount->max_threads;

    if (n > p->mount->max_outage_threads)
        return NULL;
    for (struct list *l = p->parked.next; l != &p->parked; l = l->next) {
        if (takes_large || !request_is_large(parked_at(l)->logged->cell))
            return l;
    }
    return NULL;
}

static void run_pooled_locked(struct pump_thread *t)
{
    struct pump *p = t->pump;

    while (p->state != PUMP_STOPS) {
        struct list *next = p->parked.next;

        if (has_surplus_locked(p) && (next = find_for_surplus_locked(p, p->n_threads)) == NULL)
            break;
        if (next != &p->parked) /* also in a pause: the next worker would lack their data */
            serve_parked_locked(t, next);
        else if (p->state == PUMP_PAUSED)
            pthread_cond_wait(&p->changed, &p->lock);
        else if (!list_empty(&p->backlog))
            repeat_locked(t);
        else if (p->n_threads - p->n_serving > IDLE_THREADS_MAX)
            break;
        else if (read_locked(t))
            serve_locked(t, NULL);
    }
    if (--p->n_threads == p->n_serving && p->spare_sleeps)
        pthread_cond_signal(&p->wakes_spare);
}

/* --- the spare thread --- */

/* False if the request has to wait for the pool. */
static bool try_serving(struct pump_thread *t, bool is_pool_stuck)
{
    struct mount *m = t->pump->mount;
    uint32_t opcode = t->logged->cell->head.opcode;
    bool is_served;

    if (opcode != FUSE_INTERRUPT && opcode != FUSE_FORGET && opcode != FUSE_BATCH_FORGET &&
        !(is_pool_stuck && request_may_be_local(m, t->logged->cell)))
        return false;
    t->trial = TRY_RUNS;
    run_handler(t);
    is_served = t->trial == TRY_RUNS;
    t->trial = TRY_NONE;
    return is_served;
}

/* False: there is no memory or no cell. */
static bool park(struct pump_thread *t, bool may_spool)
{
    struct pump *p = t->pump;
    struct logged_request *logged = pump_defer(p);
    struct parked_request *r;

    if (logged == NULL)
        return false;
    r = parked_new(p->mount, logged, t->buffer, may_spool);
    if (r == NULL) {
        pump_finish(p, t->logged);
        t->logged = logged;
        return false;
    }
    pthread_mutex_lock(&p->lock);
    list_insert(&p->parked, &r->link);
    p->parked_memory += r->memory;
    parked_begin(p->mount, r, &p->wakes_main);
    pthread_cond_broadcast(&p->changed);
    while (!list_empty(&p->parked) && interrupt_readers_locked(p) > 0)
        wait_step_locked(p);
    pthread_mutex_unlock(&p->lock);
    return true;
}

/* The second half of the budget is for requests that cannot go to a temporary file. Unlocks. */
static void serve_or_park_locked(struct pump_thread *t)
{
    struct pump *p = t->pump;
    bool may_spool = p->parked_memory >= memory_budget(MEMORY_PARKED) / 2;
    /*
     * The outage may have ended during the read. While it lasts, a free thread does not count: that
     * may just be reading a request that will block it.
     */
    bool is_pool_stuck = callers_lack_quorum(p->mount->callers);

    t->state = THREAD_SERVES;
    pthread_mutex_unlock(&p->lock);
    if (!try_serving(t, is_pool_stuck) && !park(t, may_spool)) {
        callers_poll_signals(p->mount->callers);
        run_handler(t);
    }
    pthread_mutex_lock(&p->lock);
    t->state = THREAD_WAITS;
}

static void run_spare_locked(struct pump_thread *t)
{
    struct pump *p = t->pump;

    while (p->state != PUMP_STOPS) {
        if (p->n_serving < p->n_threads) {
            p->spare_sleeps = true;
            pthread_cond_wait(&p->wakes_spare, &p->lock);
            p->spare_sleeps = false;
        } else if (p->state == PUMP_PAUSED || !callers_lack_quorum(p->mount->callers)) {
            caller_wait_step(&p->wakes_spare, &p->lock);
        } else if (find_for_surplus_locked(p, p->n_threads + 1) != NULL &&
                   start_thread_locked(p) == 0) {
            continue;
        } else if (p->parked_memory >= memory_budget(MEMORY_PARKED)) {
            callers_poll_signals(p->mount->callers);
            caller_wait_step(&p->wakes_spare, &p->lock);
        } else if (read_locked(t)) {
            serve_or_park_locked(t);
        }
    }
    p->spare = NULL;
}

/* --- starting threads --- */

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
    if (t == p->spare)
        run_spare_locked(t);
    else
        run_pooled_locked(t);
    request_log_give_back(&p->log, t->logged);
    list_remove(&t->link);
    free(t);
    pthread_cond_broadcast(&p->changed);
    pthread_mutex_unlock(&p->lock);
    return NULL;
}

static int spawn_locked(struct pump *p, struct pump_thread **out)
{
    struct pump_thread *t = malloc(sizeof(*t)); /* most of the buffer is never touched */
    int err;

    if (t == NULL)
        return -ENOMEM;
    t->pump = p;
    t->state = THREAD_WAITS;
    t->trial = TRY_NONE;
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
    *out = t;
    return 0;
}

static int start_thread_locked(struct pump *p)
{
    struct pump_thread *t;
    int err = spawn_locked(p, &t);

    p->n_threads += err == 0;
    return err;
}

/* --- pausing --- */

bool pump_pause(struct pump *p)
{
    bool is_idle;

    pthread_mutex_lock(&p->lock);
    if (p->state == PUMP_RUNS)
        p->state = PUMP_PAUSED;
    is_idle = interrupt_readers_locked(p) == 0 && p->n_serving == 0 && p->state == PUMP_PAUSED &&
              list_empty(&p->parked) && (p->spare == NULL || p->spare->state == THREAD_WAITS);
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

bool pump_outnumber_syncs(struct pump *p)
{
    unsigned n_syncing = p->mount->fs->n_syncing;
    /* The spare must not wait. */
    bool can = !pump_is_trying() && n_syncing < p->mount->max_threads + EXTRA_THREADS_MAX;

    if (own_thread == NULL) /* it serves no requests */
        return true;
    pthread_mutex_lock(&p->lock);
    while (can && p->n_threads <= n_syncing)
        can = p->state != PUMP_STOPS && start_thread_locked(p) == 0;
    pthread_mutex_unlock(&p->lock);
    return can;
}

void pump_check_page_wait(struct pump *p, bool begins)
{
    if (!checks_invariants || own_thread == NULL)
        return;
    pthread_mutex_lock(&p->lock);
    if (own_thread != p->spare)
        p->n_awaiting_pages += begins ? 1 : -1;
    assert(IMPLIES(begins && p->state != PUMP_STOPS, p->n_awaiting_pages < p->n_threads));
    pthread_mutex_unlock(&p->lock);
}

static bool serves_lower_read_locked(const struct pump *p, const struct request_cell *own)
{
    struct fuse_read_in ours, theirs;

    memcpy(&ours, own->body, sizeof(ours));
    for (struct list *l = p->threads.next; l != &p->threads; l = l->next) {
        const struct pump_thread *t = container_of(l, struct pump_thread, link);

        if (t == p->spare || t->state != THREAD_SERVES || t->opcode != FUSE_READ)
            continue;
        memcpy(&theirs, t->logged->cell->body, sizeof(theirs));
        if (t->logged->cell->head.nodeid == own->head.nodeid && theirs.offset < ours.offset)
            return true;
    }
    return false;
}

void pump_await_lower_reads(struct pump *p)
{
    pthread_mutex_lock(&p->lock);
    while (own_thread != p->spare && serves_lower_read_locked(p, own_thread->logged->cell))
        wait_step_locked(p);
    pthread_mutex_unlock(&p->lock);
}

struct request_cell *pump_request(void)
{
    return own_thread->logged->cell;
}

bool pump_is_trying(void)
{
    return own_thread != NULL && own_thread->trial == TRY_RUNS;
}

void pump_try_later(void)
{
    assert(pump_is_trying());
    own_thread->trial = TRY_FAILED;
}

struct logged_request *pump_defer(struct pump *p)
{
    struct logged_request *deferred = own_thread->logged, *next;

    pthread_mutex_lock(&p->lock);
    next = request_log_take(&p->log);
    pthread_mutex_unlock(&p->lock);
    if (next == NULL)
        return NULL;
    own_thread->logged = next;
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
    sem_init(&p->wakes_main, 0, 0);
    pthread_mutex_init(&p->lock, NULL);
    pthread_cond_init(&p->changed, NULL);
    pthread_cond_init(&p->wakes_spare, NULL);
    list_init(&p->backlog);
    list_init(&p->parked);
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

/* Fails the parked requests that are stopped. `all` also drops the others, as an unmount would. */
static void end_parked(struct pump *p, bool all)
{
    struct list ended;

    list_init(&ended);
    pthread_mutex_lock(&p->lock);
    for (struct list *l = p->parked.next, *next; l != &p->parked; l = next) {
        next = l->next;
        if (all || parked_is_stopped(parked_at(l)))
            list_insert(&ended, &unpark_locked(p, l)->link);
    }
    pthread_mutex_unlock(&p->lock);
    for (struct list *l = ended.next, *next; l != &ended; l = next) {
        struct parked_request *r = parked_at(l);

        next = l->next;
        if (parked_is_stopped(r))
            parked_fail(p->mount, &p->log, r);
        pump_finish(p, r->logged);
        parked_free(r);
    }
}

int pump_run(struct pump *p)
{
    int err;

    sigaction(WAKE_SIGNAL, &(struct sigaction){.sa_handler = on_wake}, NULL); /* no SA_RESTART */
    pthread_mutex_lock(&p->lock);
    err = start_thread_locked(p);
    if (err == 0)
        err = spawn_locked(p, &p->spare);
    pthread_mutex_unlock(&p->lock);
    while (err == 0 && !pump_has_exited(p)) {
        (void)sem_wait(&p->wakes_main);
        end_parked(p, false);
    }
    pthread_mutex_lock(&p->lock);
    p->state = PUMP_STOPS;
    pthread_cond_broadcast(&p->changed);
    pthread_cond_signal(&p->wakes_spare);
    while (!list_empty(&p->threads)) {
        (void)interrupt_readers_locked(p);
        wait_step_locked(p);
    }
    pthread_mutex_unlock(&p->lock);
    end_parked(p, true);
    return err < 0 ? err : p->err;
}

void pump_exit(struct pump *p)
{
    fuse_session_exit(p->session);
    sem_post(&p->wakes_main);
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
    pthread_cond_destroy(&p->wakes_spare);
    pthread_cond_destroy(&p->changed);
    pthread_mutex_destroy(&p->lock);
    sem_destroy(&p->wakes_main);
    free(p);
}
