/* cluster_call.c - calls to the cluster: tasks for its I/O threads, and callers that wait. */
#include "common/cluster/io.h"
#include "common/cluster/lookups.h"

#include <assert.h>
#include <errno.h>
#include <semaphore.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "common/client/blocks/encoding.h"
#include "common/client/move/check.h"
#include "common/client/names/parents.h"
#include "common/cluster/token_table.h"
#include "common/transport/transport_http.h"

#define CLOSING "the connection to the cluster is being closed"

/* --- tasks ------------------------------------------------------------------------------------ */

void io_cancel_tasks(struct io *io)
{
    for (struct list *at = io->active.next; at != &io->active; at = at->next)
        op_cancel(container_of(at, struct task, link)->op);
}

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

static void task_fail(struct task *task, int err, const char *reason)
{
    struct err why;

    err_set(&why, err, "%s", reason);
    task_ended(task, &err, &why);
    task->fail(task, err, &why);
    task_release(task);
}

static void task_begin_or_defer(struct task *task)
{
    struct transport *t = task->io->transport;

    if (!task->of_one_node && cluster_defers_tasks(task->io->c))
        t->ops->timer_set(t, &task->retry, transport_now_us(t) + LOOKUP_STEP_MS * UINT64_C(1000));
    else if ((task->op = task->begin(task)) == NULL)
        task_fail(task, -ENOMEM, "");
}

/* A deferred task has no operation to cancel, so it notices that here. */
static void on_retry(struct timer *timer)
{
    struct task *task = container_of(timer, struct task, retry);

    if (task->interrupted || task->io->draining)
        task_fail(task, -EINTR, "interrupted");
    else
        task_begin_or_defer(task);
}

static void task_start(struct loop_job *job)
{
    struct task *task = container_of(job, struct task, start);

    list_insert(&task->io->active, &task->link);
    task->retry = (struct timer){.fire = on_retry};
    task_begin_or_defer(task);
}

/* Writes of one key go to one client, which makes them take turns; all else goes round robin. */
static unsigned io_for(struct cluster *c, const struct task *task)
{
    if (task->is_passive || (c->storer != NULL && (task->via_cache || task->writes != NULL)))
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
    if (task->may_borrow_loop && (task->io = lent_loop_take(c->lent_loops)) != NULL) {
        struct io *io = task->io;

        task_start(&task->start);
        lent_loop_run(io);
        return 0;
    }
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

    if (!list_empty(&wait->task.link)) {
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

/*
 * Defines the two ways in which a task ends with a struct KIND_result: on_result() after its
 * operation has run, and fail() if none could start. Further arguments set fields of the failure.
 */
#define DEFINE_RESULT(on_result, fail, kind, ...)                                                  \
    static void on_result(void *arg, struct kind##_result *res)                                    \
    {                                                                                              \
        struct task *task = arg;                                                                   \
                                                                                                   \
        task_ended(task, &res->err, &res->why);                                                    \
        task->done.kind(task->arg, res);                                                           \
        task_release(task);                                                                        \
    }                                                                                              \
    static void fail(struct task *task, int err, const struct err *why)                            \
    {                                                                                              \
        task->done.kind(task->arg, &(struct kind##_result){.err = err, .why = *why, __VA_ARGS__}); \
    }

DEFINE_RESULT(on_ask, fail_ask, ask, )
DEFINE_RESULT(on_get, fail_get, get, )
DEFINE_RESULT(on_read, fail_read, read, )
DEFINE_RESULT(on_write, fail_write, write, .certain = !task->in_doubt)
DEFINE_RESULT(on_fetch, fail_fetch, fetch, )
DEFINE_RESULT(on_stage, fail_stage, stage, )
DEFINE_RESULT(on_list, fail_list, list, )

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
#define DEFINE_KEEP(keep, kind)                                                                    \
    static void keep(void *out, struct kind##_result *res)                                         \
    {                                                                                              \
        *(struct kind##_result *)out = *res;                                                       \
        *res = (struct kind##_result){0};                                                          \
    }

DEFINE_KEEP(keep_read, read)
DEFINE_KEEP(keep_fetch, fetch)
DEFINE_KEEP(keep_stage, stage)
DEFINE_KEEP(keep_list, list)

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

static struct op *begin_ask(struct task *task)
{
    return client_ask(task->io->client, task->args, on_ask, task);
}

static struct op *begin_get(struct task *task)
{
    return client_get(task->io->client, task->args, on_get, task);
}

static struct client *reader_of(const struct task *task)
{
    return task->is_passive ? task->io->c->passive : task->io->client;
}

static struct op *begin_read(struct task *task)
{
    struct keycache *kc = task->io->c->keycache;

    if (kc != NULL)
        return keycache_read(kc, reader_of(task), task->args, on_read, task);
    return client_read(reader_of(task), task->args, on_read, task);
}

static struct op *begin_write(struct task *task)
{
    struct io *io = task->io;

    if (io->c->keycache != NULL)
        return keycache_write(io->c->keycache, io->client, task->args, on_write, task);
    return client_write(io->client, task->args, on_write, task);
}

static struct op *begin_settle(struct task *task)
{
    return client_settle(task->io->client, task->args, on_write, task);
}

static struct op *begin_rename(struct task *task)
{
    struct io *io = task->io;

    if (io->c->keycache != NULL)
        return keycache_rename(io->c->keycache, io->client, task->args, on_write, task);
    return client_rename(io->client, task->args, on_write, task);
}

static struct op *begin_move_key(struct task *task)
{
    return client_move_key(task->io->client, task->args, on_write, task);
}

static struct op *begin_link(struct task *task)
{
    struct io *io = task->io;

    if (io->c->keycache != NULL)
        return keycache_link(io->c->keycache, io->client, task->args, on_write, task);
    return client_link(io->client, task->args, on_write, task);
}

static struct op *begin_copy(struct task *task)
{
    return client_copy(task->io->client, task->args, on_write, task);
}

static struct op *begin_fetch(struct task *task)
{
    return client_fetch(task->io->client, task->args, on_fetch, task);
}

static struct op *begin_stage(struct task *task)
{
    return client_stage(task->io->client, task->args, on_stage, task);
}

static struct op *begin_list(struct task *task)
{
    const struct list_args *args = task->args;
    struct keycache *kc = task->io->c->keycache;

    if (kc != NULL && !args->without_quorum)
        return keycache_list(kc, reader_of(task), args, on_list, task);
    if (args->at_rest)
        return client_list_at_rest(task->io->client, args, on_list, task);
    return client_list(reader_of(task), args, on_list, task);
}

static struct op *begin_move(struct task *task)
{
    struct io *io = task->io;

    if (io->c->keycache != NULL)
        return keycache_move(io->c->keycache, io->client, task->args, on_op, task);
    return client_move(io->client, task->args, on_op, task);
}

static struct op *begin_parents(struct task *task)
{
    const struct read_args *args = task->args;

    return parents_store(reader_of(task), args->key, 0, on_op, task);
}

static struct op *begin_propose(struct task *task)
{
    return client_propose(task->io->client, task->args, on_op, task);
}

static struct op *begin_refresh(struct task *task)
{
    return client_refresh_layout(task->io->client, on_op, task);
}

static struct op *begin_run(struct task *task)
{
    const struct run_args *args = task->args;

    return args->start(task->io->client, args->ctx, on_op, task);
}

/* Defines make(), which returns a task for begin_fn(). Further arguments set its fields. */
#define DEFINE_TASK(make, begin_fn, args_type, kind, ...)                                          \
    static struct task make(const args_type *args, kind##_done_fn *done, void *arg)                \
    {                                                                                              \
        return (struct task){.begin = begin_fn,                                                    \
                             .fail = fail_##kind,                                                  \
                             .args = args,                                                         \
                             .done.kind = done,                                                    \
                             .arg = arg,                                                           \
                             __VA_ARGS__};                                                         \
    }

DEFINE_TASK(ask_task, begin_ask, struct ask_args, ask, .of_one_node = true)
DEFINE_TASK(get_task, begin_get, struct get_args, get, .of_one_node = true)
DEFINE_TASK(read_task, begin_read, struct read_args, read, .via_cache = true,
            .is_passive = args->is_passive)
DEFINE_TASK(write_task, begin_write, struct write_args, write, .via_cache = true,
            .writes = &args->key,
            .in_doubt = args->resume != NULL && write_resume_has_begun(args->resume))
DEFINE_TASK(settle_task, begin_settle, struct settle_args, write, )
DEFINE_TASK(rename_task, begin_rename, struct rename_args, write, .via_cache = true,
            .writes = &args->to)
DEFINE_TASK(move_key_task, begin_move_key, struct move_key_args, write, .writes = &args->rename.to)
DEFINE_TASK(link_task, begin_link, struct link_args, write, .via_cache = true, .writes = &args->to)
DEFINE_TASK(copy_task, begin_copy, struct key_copy_args, write, .writes = &args->to)
DEFINE_TASK(fetch_task, begin_fetch, struct fetch_args, fetch, )
/* Its write must not overtake it: see delivery.h. */
DEFINE_TASK(stage_task, begin_stage, struct stage_args, stage, .writes = &args->key)
DEFINE_TASK(list_task, begin_list, struct list_args, list, .via_cache = true,
            .is_passive = args->is_passive)
DEFINE_TASK(move_task, begin_move, struct move_args, op, .via_cache = true, .on_first_io = true)
DEFINE_TASK(parents_task, begin_parents, struct read_args, op, .is_passive = args->is_passive)
DEFINE_TASK(propose_task, begin_propose, struct layout, op, )
DEFINE_TASK(refresh_task, begin_refresh, void, op, )
DEFINE_TASK(run_task, begin_run, struct run_args, op, .on_first_io = true)

int cluster_ask_async(struct cluster *c, const struct ask_args *args, ask_done_fn *done, void *arg)
{
    return task_submit_copy(c, ask_task(args, done, arg));
}

int cluster_get_async(struct cluster *c, const struct get_args *args, get_done_fn *done, void *arg)
{
    return task_submit_copy(c, get_task(args, done, arg));
}

int cluster_read_async(struct cluster *c, const struct read_args *args, read_done_fn *done,
                       void *arg)
{
    return task_submit_copy(c, read_task(args, done, arg));
}

int cluster_write_async(struct cluster *c, const struct write_args *args, write_done_fn *done,
                        void *arg)
{
    return task_submit_copy(c, write_task(args, done, arg));
}

int cluster_move_key_async(struct cluster *c, const struct move_key_args *args, write_done_fn *done,
                           void *arg)
{
    return task_submit_copy(c, move_key_task(args, done, arg));
}

int cluster_link_async(struct cluster *c, const struct link_args *args, write_done_fn *done,
                       void *arg)
{
    return task_submit_copy(c, link_task(args, done, arg));
}

int cluster_copy_async(struct cluster *c, const struct key_copy_args *args, write_done_fn *done,
                       void *arg)
{
    return task_submit_copy(c, copy_task(args, done, arg));
}

int cluster_fetch_async(struct cluster *c, const struct fetch_args *args, fetch_done_fn *done,
                        void *arg)
{
    return task_submit_copy(c, fetch_task(args, done, arg));
}

int cluster_fetch_here(struct cluster *c, const struct fetch_args *args, fetch_done_fn *done,
                       void *arg)
{
    struct task task = fetch_task(args, done, arg);

    /* The read of a flat value may start a repair, and a long fetch gains too little. */
    task.may_borrow_loop = pinned_is_tree(args->from) && args->length <= INLINE_VALUE_MAX;
    return task_submit_copy(c, task);
}

bool cluster_prefers_excerpt(struct cluster *c, const struct pinned *from)
{
    struct clock *clock = clock_real();

    return pinned_is_tree(from) &&
           encoding_prefers_excerpt(cluster_health(c), pinned_key(from), clock->mono_us(clock));
}

int cluster_stage_async(struct cluster *c, const struct stage_args *args, stage_done_fn *done,
                        void *arg)
{
    return task_submit_copy(c, stage_task(args, done, arg));
}

int cluster_list_async(struct cluster *c, const struct list_args *args, list_done_fn *done,
                       void *arg)
{
    return task_submit_copy(c, list_task(args, done, arg));
}

int cluster_store_parents_async(struct cluster *c, const struct read_args *args, op_done_fn *done,
                                void *arg)
{
    return task_submit_copy(c, parents_task(args, done, arg));
}

int cluster_run_async(struct cluster *c, const struct run_args *args, op_done_fn *done, void *arg)
{
    return task_submit_copy(c, run_task(args, done, arg));
}

int cluster_read_along(struct cluster *c, const struct read_args *args, read_done_fn *done,
                       void *arg)
{
    struct task task = read_task(args, done, arg);

    task.rides = true;
    return task_submit_copy(c, task);
}

/* The next four calls avoid a switch of threads if the key cache can answer. */
int cluster_read(struct cluster *c, const struct read_args *args, struct waiter *w,
                 struct read_result *out)
{
    if (c->keycache == NULL || !keycache_try_read(c->keycache, args, out))
        task_await(c, read_task(args, keep_read, out), w);
    return out->err;
}

int cluster_write(struct cluster *c, const struct write_args *args, struct waiter *w,
                  struct write_result *out)
{
    if (c->keycache == NULL || !keycache_try_write(c->keycache, args, out))
        task_await(c, write_task(args, keep_write, out), w);
    return out->err;
}

int cluster_rename(struct cluster *c, const struct rename_args *args, struct waiter *w,
                   struct write_result *out)
{
    if (c->keycache == NULL || !keycache_try_rename(c->keycache, args, out))
        task_await(c, rename_task(args, keep_write, out), w);
    return out->err;
}

int cluster_list(struct cluster *c, const struct list_args *args, struct waiter *w,
                 struct list_result *out)
{
    if (c->keycache == NULL || !keycache_try_list(c->keycache, args, out))
        task_await(c, list_task(args, keep_list, out), w);
    else
        out->cached = true;
    return out->err;
}

int cluster_settle(struct cluster *c, const struct settle_args *args, struct waiter *w,
                   struct write_result *out)
{
    task_await(c, settle_task(args, keep_write, out), w);
    return out->err;
}

int cluster_fetch(struct cluster *c, const struct fetch_args *args, struct waiter *w,
                  struct fetch_result *out)
{
    task_await(c, fetch_task(args, keep_fetch, out), w);
    return out->err;
}

int cluster_stage(struct cluster *c, const struct stage_args *args, struct waiter *w,
                  struct stage_result *out)
{
    task_await(c, stage_task(args, keep_stage, out), w);
    return out->err;
}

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
