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
    if (*err == -EHOSTDOWN && task->kind != TASK_ASK && task->kind != TASK_GET)
        health_count_quorum_failure(task->io->c->health);
    if (*err == -EINTR && task->io->draining && !task->interrupted)
        *err = err_set(why, -EHOSTDOWN, "the connection to the cluster is being closed");
}

/* Called after done(). */
static void task_release(struct task *task)
{
    struct io *io = task->io;

    task->release(task);
    io_stop_if_drained(io);
}

static void on_ask(void *arg, struct ask_result *res)
{
    struct task *task = arg;

    task_ended(task, &res->err, &res->why);
    task->done.ask(task->arg, res);
    task_release(task);
}

static void on_get(void *arg, struct get_result *res)
{
    struct task *task = arg;

    task_ended(task, &res->err, &res->why);
    task->done.get(task->arg, res);
    task_release(task);
}

static void on_read(void *arg, struct read_result *res)
{
    struct task *task = arg;

    task_ended(task, &res->err, &res->why);
    task->done.read(task->arg, res);
    task_release(task);
}

static void on_parents(void *arg, int err, const struct err *why)
{
    on_read(arg, &(struct read_result){.err = err, .why = *why});
}

static void on_write(void *arg, struct write_result *res)
{
    struct task *task = arg;

    task_ended(task, &res->err, &res->why);
    task->done.write(task->arg, res);
    task_release(task);
}

static void on_fetch(void *arg, struct fetch_result *res)
{
    struct task *task = arg;

    task_ended(task, &res->err, &res->why);
    task->done.fetch(task->arg, res);
    task_release(task);
}

static void on_stage(void *arg, struct stage_result *res)
{
    struct task *task = arg;

    task_ended(task, &res->err, &res->why);
    task->done.stage(task->arg, res);
    task_release(task);
}

static void on_list(void *arg, struct list_result *res)
{
    struct task *task = arg;

    task_ended(task, &res->err, &res->why);
    task->done.list(task->arg, res);
    task_release(task);
}

static void on_layout(void *arg, struct layout_result *res)
{
    struct task *task = arg;

    task_ended(task, &res->err, &res->why);
    task->done.layout(task->arg, res);
    task_release(task);
}

static void on_run(void *arg, int err, const struct err *why)
{
    struct task *task = arg;
    struct err reason = *why;

    task_ended(task, &err, &reason);
    task->done.run(task->arg, err, &reason);
    task_release(task);
}

static struct op *start_run(struct task *task)
{
    const struct run_args *run = task->args;

    return run->start(task->io->client, run->ctx, on_run, task);
}

/* True if the task continues a write that may have taken effect. */
static bool resumes_earlier(const struct task *task)
{
    const struct write_args *args = task->args;

    return task->kind == TASK_WRITE && args->resume != NULL && write_resume_has_begun(args->resume);
}

/* Ends a task whose operation could not even be created: there is no memory. */
static void task_fail(struct task *task)
{
    struct read_result read = {.err = -ENOMEM};
    struct write_result write = {.err = -ENOMEM, .certain = true};

    switch (task->kind) {
    case TASK_ASK:
        on_ask(task, &(struct ask_result){.err = -ENOMEM});
        break;
    case TASK_GET:
        on_get(task, &(struct get_result){.err = -ENOMEM});
        break;
    case TASK_READ:
    case TASK_PARENTS:
        on_read(task, &read);
        break;
    case TASK_WRITE:
    case TASK_SETTLE:
    case TASK_RENAME:
    case TASK_LINK:
    case TASK_COPY:
        write.certain = !resumes_earlier(task);
        on_write(task, &write);
        break;
    case TASK_FETCH:
        on_fetch(task, &(struct fetch_result){.err = -ENOMEM});
        break;
    case TASK_STAGE:
        on_stage(task, &(struct stage_result){.err = -ENOMEM});
        break;
    case TASK_PROPOSE:
    case TASK_REFRESH:
        on_layout(task, &(struct layout_result){.err = -ENOMEM});
        break;
    case TASK_RUN:
        on_run(task, -ENOMEM, &(struct err){""});
        break;
    case TASK_LIST:
        on_list(task, &(struct list_result){.err = -ENOMEM});
        break;
    }
}

static void task_start(struct loop_job *job)
{
    struct task *task = container_of(job, struct task, start);
    struct io *io = task->io;

    list_insert(&io->active, &task->link);
    switch (task->kind) {
    case TASK_ASK:
        task->op = client_ask(io->client, task->args, on_ask, task);
        break;
    case TASK_GET:
        task->op = client_get(io->client, task->args, on_get, task);
        break;
    case TASK_READ:
        task->op = client_read(io->client, task->args, on_read, task);
        break;
    case TASK_WRITE:
        task->op = client_write(io->client, task->args, on_write, task);
        break;
    case TASK_SETTLE:
        task->op = client_settle(io->client, task->args, on_write, task);
        break;
    case TASK_RENAME:
        task->op = client_rename(io->client, task->args, on_write, task);
        break;
    case TASK_LINK:
        task->op = client_link(io->client, task->args, on_write, task);
        break;
    case TASK_COPY:
        task->op = client_copy(io->client, task->args, on_write, task);
        break;
    case TASK_FETCH:
        task->op = client_fetch(io->client, task->args, on_fetch, task);
        break;
    case TASK_STAGE:
        task->op = client_stage(io->client, task->args, on_stage, task);
        break;
    case TASK_PARENTS:
        task->op = parents_store(io->client, ((const struct read_args *)task->args)->key, 0,
                                 on_parents, task);
        break;
    case TASK_PROPOSE:
        task->op = client_propose(io->client, task->args, on_layout, task);
        break;
    case TASK_REFRESH:
        task->op = client_refresh_layout(io->client, on_layout, task);
        break;
    case TASK_RUN:
        task->op = start_run(task);
        break;
    case TASK_LIST:
        task->op = client_list(io->client, task->args, on_list, task);
        break;
    }
    if (task->op == NULL)
        task_fail(task);
}

/* Writes of one key go to one client, which makes them take turns; all else goes round robin. */
static unsigned io_for(struct cluster *c, const struct task *task)
{
    if (task->kind == TASK_WRITE)
        return (unsigned)(hash_fnv1a(((const struct write_args *)task->args)->key) % c->n_ios);
    if (task->kind == TASK_RENAME)
        return (unsigned)(hash_fnv1a(((const struct rename_args *)task->args)->to) % c->n_ios);
    if (task->kind == TASK_LINK)
        return (unsigned)(hash_fnv1a(((const struct link_args *)task->args)->to) % c->n_ios);
    if (task->kind == TASK_COPY)
        return (unsigned)(hash_fnv1a(((const struct key_copy_args *)task->args)->to) % c->n_ios);
    if (task->kind == TASK_STAGE) /* its write must not overtake it: see delivery.h */
        return (unsigned)(hash_fnv1a(((const struct stage_args *)task->args)->key) % c->n_ios);
    if (task->kind == TASK_RUN)
        return 0;
    return atomic_fetch_add(&c->next_io, task->rides ? 0 : 1) % c->n_ios;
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

static int task_submit_copy(struct cluster *c, const struct task *from)
{
    struct task *task = malloc(sizeof(*task));
    int err;

    if (task == NULL)
        return -ENOMEM;
    *task = *from;
    task->release = task_free;
    err = task_submit(c, task);
    if (err < 0)
        free(task);
    return err;
}

int cluster_ask_async(struct cluster *c, const struct ask_args *args, ask_done_fn *done, void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_ASK, .args = args, .done.ask = done, .arg = arg});
}

int cluster_get_async(struct cluster *c, const struct get_args *args, get_done_fn *done, void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_GET, .args = args, .done.get = done, .arg = arg});
}

int cluster_read_async(struct cluster *c, const struct read_args *args, read_done_fn *done,
                       void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_READ, .args = args, .done.read = done, .arg = arg});
}

int cluster_read_along(struct cluster *c, const struct read_args *args, read_done_fn *done,
                       void *arg)
{
    struct task task = {.kind = TASK_READ, .args = args, .done.read = done, .arg = arg};

    task.rides = true;
    return task_submit_copy(c, &task);
}

int cluster_write_async(struct cluster *c, const struct write_args *args, write_done_fn *done,
                        void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_WRITE, .args = args, .done.write = done, .arg = arg});
}

int cluster_rename_async(struct cluster *c, const struct rename_args *args, write_done_fn *done,
                         void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_RENAME, .args = args, .done.write = done, .arg = arg});
}

int cluster_copy_async(struct cluster *c, const struct key_copy_args *args, write_done_fn *done,
                       void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_COPY, .args = args, .done.write = done, .arg = arg});
}

int cluster_link_async(struct cluster *c, const struct link_args *args, write_done_fn *done,
                       void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_LINK, .args = args, .done.write = done, .arg = arg});
}

int cluster_fetch_async(struct cluster *c, const struct fetch_args *args, fetch_done_fn *done,
                        void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_FETCH, .args = args, .done.fetch = done, .arg = arg});
}

int cluster_stage_async(struct cluster *c, const struct stage_args *args, stage_done_fn *done,
                        void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_STAGE, .args = args, .done.stage = done, .arg = arg});
}

int cluster_list_async(struct cluster *c, const struct list_args *args, list_done_fn *done,
                       void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_LIST, .args = args, .done.list = done, .arg = arg});
}

int cluster_store_parents_async(struct cluster *c, const struct read_args *args, read_done_fn *done,
                                void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_PARENTS, .args = args, .done.read = done, .arg = arg});
}

int cluster_propose_async(struct cluster *c, const struct layout *next, layout_done_fn *done,
                          void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_PROPOSE, .args = next, .done.layout = done, .arg = arg});
}

int cluster_run_async(struct cluster *c, const struct run_args *args, op_done_fn *done, void *arg)
{
    return task_submit_copy(
        c, &(struct task){.kind = TASK_RUN, .args = args, .done.run = done, .arg = arg});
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

/* Submits the task and waits for its end. Returns 0, or why there is no result. */
static int wait_for(struct cluster *c, struct wait *wait, struct waiter *w)
{
    int err;

    wait->task.release = wait_ended;
    wait->waiter = w;
    wait->cancel.fn = wait_cancel;
    sem_init(&wait->came, 0, 0);
    err = wait_submit(c, wait, w);
    if (err == 0) {
        await(&wait->came);
        if (wait->cancelling)
            await(&wait->came);
    }
    sem_destroy(&wait->came);
    return err;
}

static int explain_unsent(struct err *why, int err)
{
    return err_set(why, err,
                   err == -EINTR ? "interrupted" : "the connection to the cluster is being closed");
}

static void keep_read(void *arg, struct read_result *res)
{
    *(struct read_result *)arg = *res;
    *res = (struct read_result){0};
}

int cluster_read(struct cluster *c, const struct read_args *args, struct waiter *w,
                 struct read_result *out)
{
    struct wait wait = {
        .task = {.kind = TASK_READ, .args = args, .done.read = keep_read, .arg = out}};
    int err = wait_for(c, &wait, w);

    if (err < 0) {
        *out = (struct read_result){.err = err};
        explain_unsent(&out->why, err);
    }
    return out->err;
}

static void keep_write(void *arg, struct write_result *res)
{
    struct write_result *out = arg;

    *out = *res;
    out->n_reports = 0; /* they are gone after this callback */
    out->reports = NULL;
    *res = (struct write_result){0};
}

static int wait_for_write(struct cluster *c, enum task_kind kind, const void *args,
                          struct waiter *w, struct write_result *out)
{
    struct wait wait = {.task = {.kind = kind, .args = args, .done.write = keep_write, .arg = out}};
    int err = wait_for(c, &wait, w);

    if (err < 0) {
        *out = (struct write_result){.err = err, .certain = !resumes_earlier(&wait.task)};
        explain_unsent(&out->why, err);
    }
    return out->err;
}

int cluster_write(struct cluster *c, const struct write_args *args, struct waiter *w,
                  struct write_result *out)
{
    return wait_for_write(c, TASK_WRITE, args, w, out);
}

int cluster_settle(struct cluster *c, const struct settle_args *args, struct waiter *w,
                   struct write_result *out)
{
    return wait_for_write(c, TASK_SETTLE, args, w, out);
}

int cluster_rename(struct cluster *c, const struct rename_args *args, struct waiter *w,
                   struct write_result *out)
{
    return wait_for_write(c, TASK_RENAME, args, w, out);
}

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

    placed.no_tokens = !cluster_config(c)->auth.enabled || may_hand_over(c, args, w);
    return wait_for_write(c, TASK_LINK, &placed, w, out);
}

static void keep_fetch(void *arg, struct fetch_result *res)
{
    *(struct fetch_result *)arg = *res;
    *res = (struct fetch_result){0};
}

static void keep_stage(void *arg, struct stage_result *res)
{
    *(struct stage_result *)arg = *res;
    *res = (struct stage_result){0};
}

static void keep_list(void *arg, struct list_result *res)
{
    *(struct list_result *)arg = *res;
    *res = (struct list_result){0};
}

int cluster_fetch(struct cluster *c, const struct fetch_args *args, struct waiter *w,
                  struct fetch_result *out)
{
    struct wait wait = {
        .task = {.kind = TASK_FETCH, .args = args, .done.fetch = keep_fetch, .arg = out}};
    int err = wait_for(c, &wait, w);

    if (err < 0) {
        *out = (struct fetch_result){.err = err};
        explain_unsent(&out->why, err);
    }
    return out->err;
}

int cluster_stage(struct cluster *c, const struct stage_args *args, struct waiter *w,
                  struct stage_result *out)
{
    struct wait wait = {
        .task = {.kind = TASK_STAGE, .args = args, .done.stage = keep_stage, .arg = out}};
    int err = wait_for(c, &wait, w);

    if (err < 0) {
        *out = (struct stage_result){.err = err};
        explain_unsent(&out->why, err);
    }
    return out->err;
}

int cluster_list(struct cluster *c, const struct list_args *args, struct waiter *w,
                 struct list_result *out)
{
    struct wait wait = {
        .task = {.kind = TASK_LIST, .args = args, .done.list = keep_list, .arg = out}};
    int err = wait_for(c, &wait, w);

    if (err < 0) {
        *out = (struct list_result){.err = err};
        explain_unsent(&out->why, err);
    }
    return out->err;
}

static void keep_layout(void *arg, struct layout_result *res)
{
    *(struct layout_result *)arg = *res;
}

static int wait_for_layout(struct cluster *c, enum task_kind kind, const struct layout *next,
                           struct err *why)
{
    struct layout_result res = {0};
    struct wait wait = {
        .task = {.kind = kind, .args = next, .done.layout = keep_layout, .arg = &res}};
    int err = wait_for(c, &wait, NULL);

    return err < 0 ? explain_unsent(why, err) : err_set(why, res.err, "%s", res.why.msg);
}

int cluster_propose(struct cluster *c, const struct layout *next, struct err *why)
{
    return wait_for_layout(c, TASK_PROPOSE, next, why);
}

int cluster_refresh_layout(struct cluster *c, struct err *why)
{
    return wait_for_layout(c, TASK_REFRESH, NULL, why);
}

static void keep_run(void *arg, int err, const struct err *why)
{
    *(struct layout_result *)arg = (struct layout_result){err, *why};
}

int cluster_run(struct cluster *c, cluster_start_fn *start, void *ctx, struct waiter *w,
                struct err *why)
{
    struct run_args args = {start, ctx};
    struct layout_result res = {0};
    struct wait wait = {
        .task = {.kind = TASK_RUN, .args = &args, .done.run = keep_run, .arg = &res}};
    int err = wait_for(c, &wait, w);

    if (err < 0)
        return explain_unsent(why, err);
    return res.err < 0 ? err_set(why, res.err, "%s", res.why.msg) : 0;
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
