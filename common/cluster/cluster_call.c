/* cluster_call.c - calls to the cluster: tasks for its I/O threads, and callers that wait. */
#include "common/cluster/io.h"

#include <assert.h>
#include <errno.h>
#include <semaphore.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "common/client/names/parents.h"
#include "common/cluster/token_table.h"
#include "common/transport/transport_http.h"

#define CLOSING "the connection to the cluster is being closed"

/* --- tasks ------------------------------------------------------------------------------------ */

void io_stop_if_drained(struct io *io)
{
    struct cluster *c = io->c;

    bool idle = list_empty(&io->active) && io->guest_idle;

    if (io == &c->ios[0])
        idle = idle && prober_idle(c->prober);
    if (io->draining && idle)
        transport_http_stop(io->transport);
}

/*
 * Called before done(). An operation that cluster_stop() cancelled ends with -EINTR; the caller
 * gets -EHOSTDOWN instead.
 */
static void task_ended(struct task *task, int *err, struct err *why)
{
    task->op = NULL;
    list_remove(&task->link);
    if (*err == -EHOSTDOWN && !task->of_one_node)
        health_count_quorum_failure(task->io->c->health);
    if (*err == -EINTR && task->io->draining && !task->interrupted)
        *err = err_set(why, -EHOSTDOWN, CLOSING);
}

/* Called after done(). */
static void task_release(struct task *task)
{
    struct io *io = task->io;

    task->release(task);
    io_stop_if_drained(io);
}

static void task_start(struct loop_job *job)
{
    struct task *task = container_of(job, struct task, start);
    struct err why = {""};
    int err = -ENOMEM;

    list_insert(&task->io->active, &task->link);
    task->op = task->begin(task);
    if (task->op != NULL)
        return;
    task_ended(task, &err, &why);
    task->fail(task, err, &why);
    task_release(task);
}

/* Writes of one key go to one client, which makes them take turns; all else goes round robin. */
static unsigned io_for(struct cluster *c, const struct task *task)
{
    if (c->storer != NULL && (task->via_cache || task->writes != NULL))
        return 0;
    if (task->writes != NULL)
        return (unsigned)(hash_fnv1a(*task->writes) % c->n_ios);
    return task->on_first_io ? 0 : atomic_fetch_add(&c->next_io, task->rides ? 0 : 1) % c->n_ios;
}

/*
 * Hands the task to an I/O thread. Returns 0, or -EHOSTDOWN if the cluster is closing: the task is
 * then still the caller's.
 */
static int task_submit(struct cluster *c, struct task *task)
{
    struct io *io = &c->ios[io_for(c, task)];
    int err = 0;

    task->io = io;
    task->start.fn = task_start;
    list_init(&task->link);
    pthread_mutex_lock(&io->lock);
    if (!io->accepting)
        err = -EHOSTDOWN;
    else if (task->rides)
        transport_http_post_quietly(io->transport, &task->start);
    else
        transport_http_post(io->transport, &task->start);
    pthread_mutex_unlock(&io->lock);
    return err;
}

static void task_free(struct task *task)
{
    free(task);
}

static int task_submit_copy(struct cluster *c, struct task from)
{
    struct task *task = malloc(sizeof(*task));
    int err;

    if (task == NULL)
        return -ENOMEM;
    *task = from;
    task->release = task_free;
    err = task_submit(c, task);
    if (err < 0)
        free(task);
    return err;
}

/* --- waiting ---------------------------------------------------------------------------------- */

struct waiter {
    pthread_mutex_t lock;
    bool interrupted;     /* guarded by lock, like the next */
    struct wait *current; /* the call under way; NULL once its operation has ended */
};

/*
 * A blocking call, on its caller's stack. Two things on the I/O thread may still refer to it: the
 * end of its task, and a cancel that waiter_interrupt() posted. Each posts `came` as the last thing
 * it does, and the caller waits for both. No cancel is posted after the task's end, which takes the
 * call out of the waiter before it posts.
 */
struct wait {
    struct task task;
    struct waiter *waiter; /* or NULL */
    struct loop_job cancel;
    bool cancelling; /* a cancel was posted; guarded by waiter->lock until the task has ended */
    sem_t came;
};

static void wait_ended(struct task *task)
{
    struct wait *wait = container_of(task, struct wait, task);
    struct waiter *w = wait->waiter;

    if (w != NULL) {
        pthread_mutex_lock(&w->lock);
        w->current = NULL;
        pthread_mutex_unlock(&w->lock);
    }
    sem_post(&wait->came);
}

static void wait_cancel(struct loop_job *job)
{
    struct wait *wait = container_of(job, struct wait, cancel);

    if (wait->task.op != NULL) {
        wait->task.interrupted = true;
        op_cancel(wait->task.op);
    }
    sem_post(&wait->came);
}

static int wait_submit(struct cluster *c, struct wait *wait, struct waiter *w)
{
    int err;

    if (w == NULL)
        return task_submit(c, &wait->task);
    pthread_mutex_lock(&w->lock);
    assert(w->current == NULL); /* one call at a time */
    err = w->interrupted ? -EINTR : task_submit(c, &wait->task);
    if (err == 0)
        w->current = wait; /* still locked, so that a cancel is posted after the start */
    pthread_mutex_unlock(&w->lock);
    return err;
}

static void await(sem_t *sem)
{
    while (sem_wait(sem) < 0)
        assert(errno == EINTR); /* a signal handler has run: keep waiting */
}

/* Submits the task and waits until its done() has been called. */
static void task_await(struct cluster *c, struct task task, struct waiter *w)
{
    struct wait wait = {.task = task, .waiter = w, .cancel.fn = wait_cancel};
    struct err why;
    int err;

    wait.task.release = wait_ended;
    sem_init(&wait.came, 0, 0);
    err = wait_submit(c, &wait, w);
    if (err == 0) {
        await(&wait.came);
        if (wait.cancelling)
            await(&wait.came);
    } else {
        err_set(&why, err, err == -EINTR ? "interrupted" : CLOSING);
        task.fail(&task, err, &why);
    }
    sem_destroy(&wait.came);
}

int waiter_new(struct waiter **out)
{
    struct waiter *w = calloc(1, sizeof(*w));

    if (w == NULL)
        return -ENOMEM;
    pthread_mutex_init(&w->lock, NULL);
    *out = w;
    return 0;
}

void waiter_free(struct waiter *w)
{
    if (w == NULL)
        return;
    assert(w->current == NULL);
    pthread_mutex_destroy(&w->lock);
    free(w);
}

void waiter_interrupt(struct waiter *w)
{
    pthread_mutex_lock(&w->lock);
    w->interrupted = true;
    if (w->current != NULL && !w->current->cancelling) {
        w->current->cancelling = true;
        transport_http_post(w->current->task.io->transport, &w->current->cancel);
    }
    pthread_mutex_unlock(&w->lock);
}

/* --- the kinds of result ---------------------------------------------------------------------- */

/* Defines how a task ends with a struct KIND_result. The rest: further fields of a failure. */
#define RESULT(kind, ...)                                                                          \
    static void on_##kind(void *arg, struct kind##_result *res)                                    \
    {                                                                                              \
        struct task *task = arg;                                                                   \
                                                                                                   \
        task_ended(task, &res->err, &res->why);                                                    \
        task->done.kind(task->arg, res);                                                           \
        task_release(task);                                                                        \
    }                                                                                              \
    static void fail_##kind(struct task *task, int err, const struct err *why)                     \
    {                                                                                              \
        task->done.kind(task->arg, &(struct kind##_result){.err = err, .why = *why, __VA_ARGS__}); \
    }

RESULT(ask, )
RESULT(get, )
RESULT(read, )
RESULT(write, .certain = !task->in_doubt)
RESULT(fetch, )
RESULT(stage, )
RESULT(list, )

/* The same for an op_done_fn. */
static void on_op(void *arg, int err, const struct err *why)
{
    struct task *task = arg;
    struct err reason = *why;

    task_ended(task, &err, &reason);
    task->done.op(task->arg, err, &reason);
    task_release(task);
}

static void fail_op(struct task *task, int err, const struct err *why)
{
    task->done.op(task->arg, err, why);
}

/* These are the done() of blocking calls, and move the result to *out. */
#define KEEP(kind)                                                                                 \
    static void keep_##kind(void *out, struct kind##_result *res)                                  \
    {                                                                                              \
        *(struct kind##_result *)out = *res;                                                       \
        *res = (struct kind##_result){0};                                                          \
    }

KEEP(read)
KEEP(fetch)
KEEP(stage)
KEEP(list)

static void keep_write(void *out, struct write_result *res)
{
    *(struct write_result *)out = (struct write_result){0};
    write_result_take(out, res);
}

struct op_result {
    int err;
    struct err *why; /* may be NULL */
};

static void keep_op(void *arg, int err, const struct err *why)
{
    struct op_result *out = arg;

    out->err = err < 0 ? err_set(out->why, err, "%s", why->msg) : 0;
}

/* --- the calls -------------------------------------------------------------------------------- */

/* Three operations in the shape of the others. */
static struct op *client_run(struct client *c, const struct run_args *args, op_done_fn *done,
                             void *arg)
{
    return args->start(c, args->ctx, done, arg);
}

static struct op *client_refresh(struct client *c, const void *args, op_done_fn *done, void *arg)
{
    (void)args;
    return client_refresh_layout(c, done, arg);
}

static struct op *client_parents(struct client *c, const struct read_args *args, op_done_fn *done,
                                 void *arg)
{
    return parents_store(c, args->key, 0, done, arg);
}

/* Defines NAME_task(), which makes a task of begin_NAME(). The rest: further fields of it. */
#define MAKE_TASK(name, args_type, kind, ...)                                                      \
    static struct task name##_task(const args_type *args, kind##_done_fn *done, void *arg)         \
    {                                                                                              \
        return (struct task){.begin = begin_##name,                                                \
                             .fail = fail_##kind,                                                  \
                             .args = args,                                                         \
                             .done.kind = done,                                                    \
                             .arg = arg,                                                           \
                             __VA_ARGS__};                                                         \
    }

/* A task of client_NAME(). */
#define TASK(name, args_type, kind, ...)                                                           \
    static struct op *begin_##name(struct task *task)                                              \
    {                                                                                              \
        return client_##name(task->io->client, task->args, on_##kind, task);                       \
    }                                                                                              \
    MAKE_TASK(name, args_type, kind, __VA_ARGS__)

/* The same, or of keycache_NAME() if there is a cache. */
#define CACHED_TASK(name, kind, ...)                                                               \
    static struct op *begin_##name(struct task *task)                                              \
    {                                                                                              \
        struct io *io = task->io;                                                                  \
                                                                                                   \
        if (io->c->keycache != NULL)                                                               \
            return keycache_##name(io->c->keycache, io->client, task->args, on_##kind, task);      \
        return client_##name(io->client, task->args, on_##kind, task);                             \
    }                                                                                              \
    MAKE_TASK(name, struct name##_args, kind, .via_cache = true, __VA_ARGS__)

TASK(ask, struct ask_args, ask, .of_one_node = true)
TASK(get, struct get_args, get, .of_one_node = true)
CACHED_TASK(read, read, )
CACHED_TASK(write, write, .writes = &args->key,
            .in_doubt = args->resume != NULL && write_resume_has_begun(args->resume))
TASK(settle, struct settle_args, write, )
CACHED_TASK(rename, write, .writes = &args->to)
TASK(move_key, struct move_key_args, write, .writes = &args->rename.to)
CACHED_TASK(link, write, .writes = &args->to)
TASK(copy, struct key_copy_args, write, .writes = &args->to)
TASK(fetch, struct fetch_args, fetch, )
/* Its write must not overtake it: see delivery.h. */
TASK(stage, struct stage_args, stage, .writes = &args->key)
CACHED_TASK(list, list, )
CACHED_TASK(move, op, .on_first_io = true)
TASK(parents, struct read_args, op, )
TASK(propose, struct layout, op, )
TASK(refresh, void, op, )
TASK(run, struct run_args, op, .on_first_io = true)

#define ASYNC(function, name, args_type, kind)                                                     \
    int function(struct cluster *c, const args_type *args, kind##_done_fn *done, void *arg)        \
    {                                                                                              \
        return task_submit_copy(c, name##_task(args, done, arg));                                  \
    }

ASYNC(cluster_ask_async, ask, struct ask_args, ask)
ASYNC(cluster_get_async, get, struct get_args, get)
ASYNC(cluster_read_async, read, struct read_args, read)
ASYNC(cluster_write_async, write, struct write_args, write)
ASYNC(cluster_move_key_async, move_key, struct move_key_args, write)
ASYNC(cluster_link_async, link, struct link_args, write)
ASYNC(cluster_copy_async, copy, struct key_copy_args, write)
ASYNC(cluster_fetch_async, fetch, struct fetch_args, fetch)
ASYNC(cluster_stage_async, stage, struct stage_args, stage)
ASYNC(cluster_list_async, list, struct list_args, list)
ASYNC(cluster_store_parents_async, parents, struct read_args, op)
ASYNC(cluster_propose_async, propose, struct layout, op)
ASYNC(cluster_run_async, run, struct run_args, op)

int cluster_read_along(struct cluster *c, const struct read_args *args, read_done_fn *done,
                       void *arg)
{
    struct task task = read_task(args, done, arg);

    task.rides = true;
    return task_submit_copy(c, task);
}

#define BLOCKING(function, name, kind)                                                             \
    int function(struct cluster *c, const struct name##_args *args, struct waiter *w,              \
                 struct kind##_result *out)                                                        \
    {                                                                                              \
        task_await(c, name##_task(args, keep_##kind, out), w);                                     \
        return out->err;                                                                           \
    }

/* The same, but without a switch of threads if the cache can answer. */
#define CACHED(function, name, kind)                                                               \
    int function(struct cluster *c, const struct name##_args *args, struct waiter *w,              \
                 struct kind##_result *out)                                                        \
    {                                                                                              \
        if (c->keycache == NULL || !keycache_try_##name(c->keycache, args, out))                   \
            task_await(c, name##_task(args, keep_##kind, out), w);                                 \
        return out->err;                                                                           \
    }

CACHED(cluster_read, read, read)
CACHED(cluster_write, write, write)
CACHED(cluster_rename, rename, write)
CACHED(cluster_list, list, list)
BLOCKING(cluster_settle, settle, write)
BLOCKING(cluster_fetch, fetch, fetch)
BLOCKING(cluster_stage, stage, stage)

static int await_op(struct cluster *c, struct task task, struct waiter *w, struct err *why)
{
    struct op_result res = {.why = why};

    task.arg = &res;
    task_await(c, task, w);
    return res.err;
}

int cluster_move(struct cluster *c, const struct move_args *args, struct waiter *w, struct err *why)
{
    if (c->keycache != NULL && keycache_try_move(c->keycache, args))
        return 0;
    return await_op(c, move_task(args, keep_op, NULL), w, why);
}

int cluster_propose(struct cluster *c, const struct layout *next, struct err *why)
{
    return await_op(c, propose_task(next, keep_op, NULL), NULL, why);
}

int cluster_refresh_layout(struct cluster *c, struct err *why)
{
    return await_op(c, refresh_task(NULL, keep_op, NULL), NULL, why);
}

int cluster_run(struct cluster *c, cluster_start_fn *start, void *ctx, struct waiter *w,
                struct err *why)
{
    return await_op(c, run_task(&(struct run_args){start, ctx}, keep_op, NULL), w, why);
}

/* --- links ------------------------------------------------------------------------------------ */

static bool crosses_directories(struct span a, struct span b)
{
    size_t n = 0;

    while (n < a.len && n < b.len && a.data[n] == b.data[n])
        n++;
    return n < a.len && n < b.len && memchr(a.data + n, '/', a.len - n) != NULL &&
           memchr(b.data + n, '/', b.len - n) != NULL;
}

/* Only an admin may read the tokens. For anybody else, the file stays on its side. */
static bool may_hand_over(struct cluster *c, const struct link_args *link, struct waiter *w)
{
    struct read_args args = {.key = TOKEN_TABLE_KEY, .want_value = true, .length = READ_ALL};
    struct read_result res = {0};
    struct token_table tokens = {0};
    bool favored;

    if (c->hides_tokens || !crosses_directories(link->from, link->to))
        return false;
    c->hides_tokens = cluster_read(c, &args, w, &res) == -EACCES;
    favored = res.err == 0 && token_table_decode(value_span(res.value), &tokens) == 0 &&
              token_table_favors(&tokens, link->from, link->to);
    token_table_fini(&tokens);
    read_result_fini(&res);
    return favored;
}

int cluster_link(struct cluster *c, const struct link_args *args, struct waiter *w,
                 struct write_result *out)
{
    struct link_args placed = *args;

    if (c->keycache != NULL && keycache_try_link(c->keycache, args, out))
        return out->err;
    placed.no_tokens = !cluster_config(c)->auth.enabled || may_hand_over(c, args, w);
    task_await(c, link_task(&placed, keep_write, out), w);
    return out->err;
}
