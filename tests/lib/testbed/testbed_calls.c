/*
 * testbed_calls.c - stands between the mount's core and cluster.h. It passes each call on
 * unchanged, counts it, and runs the test's hooks around it.
 */
#include "tests/lib/testbed/testbed_impl.h"

#include <assert.h>
#include <stdlib.h>

struct async_call {
    union {
        read_done_fn *read;
        write_done_fn *write;
        fetch_done_fn *fetch;
        stage_done_fn *stage;
        list_done_fn *list;
    } done;
    void *arg;
    struct write_result res; /* of a write, until its caller gets it */
};

struct blocking_call {
    struct testbed *t; /* NULL: the client is not from testbed_connect() */
    unsigned n_hooks;  /* that ran when it began */
};

/* --- hooks ------------------------------------------------------------------------------------ */

static bool is_io_thread(const struct testbed *t)
{
    return vt_process() != t->test;
}

/* Runs the hook if it is due. An I/O thread must not wait, and leaves that to a later call. */
static void run_hook(struct testbed *t, struct hook *hook)
{
    struct hook due = *hook;

    if (is_io_thread(t) || due.fn == NULL || t->calls.n < due.at)
        return;
    hook->fn = NULL;
    due.fn(due.arg);
}

static void hook_thread(void *arg)
{
    struct testbed *t = testbed_current();
    struct hook *hook = arg;

    hook->fn(hook->arg);
    free(hook);
    t->calls.n_hooks--;
    vt_wake(&t->changed);
}

void calls_start_hook(struct testbed *t, testbed_hook_fn *fn, void *arg)
{
    struct hook *hook = malloc(sizeof(*hook));

    assert(hook != NULL);
    *hook = (struct hook){.fn = fn, .arg = arg};
    t->calls.n_hooks++;
    vt_spawn_in(t->test, "hook", hook_thread, hook);
}

void testbed_before_call(struct testbed *t, unsigned n, testbed_hook_fn *fn, void *arg)
{
    t->calls.before = (struct hook){fn, arg, t->calls.n + n};
}

static void meddle(void *arg)
{
    struct testbed *t = arg;

    if (t->calls.meddle_value != NULL)
        testbed_put(t, t->calls.meddle_key, t->calls.meddle_value);
    else
        testbed_delete(t, t->calls.meddle_key);
}

void testbed_meddle(struct testbed *t, unsigned n, const char *key, const char *value)
{
    t->calls.meddle_key = key;
    t->calls.meddle_value = value;
    testbed_before_call(t, n, meddle, t);
}

void testbed_after_write(struct testbed *t, testbed_hook_fn *fn, void *arg)
{
    t->calls.after_write = (struct hook){.fn = fn, .arg = arg};
}

void testbed_after_read(struct testbed *t, testbed_hook_fn *fn, void *arg)
{
    t->calls.after_read = (struct hook){.fn = fn, .arg = arg};
}

unsigned testbed_n_calls(struct testbed *t)
{
    return t->calls.n;
}

/* --- blocking calls --------------------------------------------------------------------------- */

void calls_settle(struct testbed *t, unsigned n_hooks)
{
    while (!is_io_thread(t) && (t->calls.n_async > 0 || t->calls.n_hooks > n_hooks))
        testbed_await_change(t);
}

static bool is_connected(const struct testbed *t, const struct cluster *c)
{
    for (unsigned i = 1; i < t->n_clients; i++)
        if (t->clients[i] == c)
            return true;
    return false;
}

static struct blocking_call begin_call(const struct cluster *c)
{
    struct testbed *t = testbed_current();

    if (!is_connected(t, c))
        return (struct blocking_call){0};
    run_hook(t, &t->calls.before);
    t->calls.n++;
    return (struct blocking_call){t, t->calls.n_hooks};
}

static int end_call(struct blocking_call call, int err)
{
    while (call.t != NULL && call.t->calls.n_hooks > call.n_hooks)
        testbed_await_change(call.t);
    if (call.t != NULL && err < 0)
        net_note_failed_call(call.t);
    return err;
}

REPLACES(cluster_read);
int __wrap_cluster_read(struct cluster *c, const struct read_args *args, struct waiter *w,
                        struct read_result *out)
{
    struct blocking_call call = begin_call(c);
    int err = end_call(call, __real_cluster_read(c, args, w, out));

    if (call.t != NULL)
        run_hook(call.t, &call.t->calls.after_read);
    return err;
}

REPLACES(cluster_write);
int __wrap_cluster_write(struct cluster *c, const struct write_args *args, struct waiter *w,
                         struct write_result *out)
{
    struct blocking_call call = begin_call(c);
    int err = end_call(call, __real_cluster_write(c, args, w, out));

    if (call.t != NULL)
        run_hook(call.t, &call.t->calls.after_write);
    return err;
}

REPLACES(cluster_rename);
int __wrap_cluster_rename(struct cluster *c, const struct rename_args *args, struct waiter *w,
                          struct write_result *out)
{
    struct blocking_call call = begin_call(c);
    int err = end_call(call, __real_cluster_rename(c, args, w, out));

    if (call.t != NULL)
        run_hook(call.t, &call.t->calls.after_write);
    return err;
}

REPLACES(cluster_link);
int __wrap_cluster_link(struct cluster *c, const struct link_args *args, struct waiter *w,
                        struct write_result *out)
{
    struct blocking_call call = begin_call(c);

    return end_call(call, __real_cluster_link(c, args, w, out));
}

REPLACES(cluster_fetch);
int __wrap_cluster_fetch(struct cluster *c, const struct fetch_args *args, struct waiter *w,
                         struct fetch_result *out)
{
    struct blocking_call call = begin_call(c);

    return end_call(call, __real_cluster_fetch(c, args, w, out));
}

REPLACES(cluster_stage);
int __wrap_cluster_stage(struct cluster *c, const struct stage_args *args, struct waiter *w,
                         struct stage_result *out)
{
    struct blocking_call call = begin_call(c);

    return end_call(call, __real_cluster_stage(c, args, w, out));
}

REPLACES(cluster_list);
int __wrap_cluster_list(struct cluster *c, const struct list_args *args, struct waiter *w,
                        struct list_result *out)
{
    struct blocking_call call = begin_call(c);

    return end_call(call, __real_cluster_list(c, args, w, out));
}

REPLACES(cluster_move);
int __wrap_cluster_move(struct cluster *c, const struct move_args *args, struct waiter *w,
                        struct err *out)
{
    struct blocking_call call = begin_call(c);

    return end_call(call, __real_cluster_move(c, args, w, out));
}

/* --- asynchronous calls ----------------------------------------------------------------------- */

static struct async_call *begin_async(const struct cluster *c, struct async_call from)
{
    struct testbed *t = begin_call(c).t;
    struct async_call *call = malloc(sizeof(*call));

    assert(t != NULL && call != NULL);
    *call = from;
    t->calls.n_async++;
    return call;
}

static void note_failure(int err)
{
    if (err < 0)
        net_note_failed_call(testbed_current());
}

static void count_ended(struct testbed *t)
{
    t->calls.n_async--;
    vt_wake(&t->changed);
}

static void end_async(struct async_call *call)
{
    count_ended(testbed_current());
    free(call);
}

/* err: of submitting the call. */
static int await_async(struct async_call *call, int err)
{
    struct testbed *t = testbed_current();

    if (err < 0)
        end_async(call);
    calls_settle(t, t->calls.n_hooks);
    return err;
}

static void on_read(void *arg, struct read_result *res)
{
    struct async_call *call = arg;

    note_failure(res->err);
    call->done.read(call->arg, res);
    end_async(call);
}

static void on_fetch(void *arg, struct fetch_result *res)
{
    struct async_call *call = arg;

    note_failure(res->err);
    call->done.fetch(call->arg, res);
    end_async(call);
}

static void on_stage(void *arg, struct stage_result *res)
{
    struct async_call *call = arg;

    note_failure(res->err);
    call->done.stage(call->arg, res);
    end_async(call);
}

static void on_list(void *arg, struct list_result *res)
{
    struct async_call *call = arg;

    note_failure(res->err);
    call->done.list(call->arg, res);
    end_async(call);
}

static void deliver_write(void *arg)
{
    struct async_call *call = arg;

    call->done.write(call->arg, &call->res);
    write_result_fini(&call->res);
    free(call);
}

static void run_hook_and_deliver(void *call)
{
    struct testbed *t = testbed_current();

    run_hook(t, &t->calls.after_write);
    deliver_write(call);
}

/* A hook may call the client, so the result leaves the I/O thread. */
static void on_write(void *arg, struct write_result *res)
{
    struct testbed *t = testbed_current();
    struct async_call *call = arg;

    note_failure(res->err);
    write_result_take(&call->res, res);
    count_ended(t);
    if (t->calls.holds) {
        t->calls.holds = false;
        t->calls.held = call;
    } else {
        calls_start_hook(t, run_hook_and_deliver, call);
    }
}

void testbed_hold(struct testbed *t)
{
    t->calls.holds = true;
}

void testbed_deliver(struct testbed *t)
{
    struct async_call *call = t->calls.held;

    assert(call != NULL);
    t->calls.held = NULL;
    deliver_write(call);
}

#define WRAP_ASYNC(fn, kind)                                                                       \
    int __wrap_##fn(struct cluster *c, const struct kind##_args *args, kind##_done_fn *done,       \
                    void *arg)                                                                     \
    {                                                                                              \
        struct async_call *call;                                                                   \
                                                                                                   \
        if (!is_connected(testbed_current(), c))                                                   \
            return __real_##fn(c, args, done, arg);                                                \
        call = begin_async(c, (struct async_call){.done.kind = done, .arg = arg});                 \
        return await_async(call, __real_##fn(c, args, on_##kind, call));                           \
    }

REPLACES(cluster_read_async);
WRAP_ASYNC(cluster_read_async, read)
REPLACES(cluster_read_along);
WRAP_ASYNC(cluster_read_along, read)
REPLACES(cluster_write_async);
WRAP_ASYNC(cluster_write_async, write)
REPLACES(cluster_fetch_async);
WRAP_ASYNC(cluster_fetch_async, fetch)
REPLACES(cluster_fetch_here);
WRAP_ASYNC(cluster_fetch_here, fetch)
REPLACES(cluster_stage_async);
WRAP_ASYNC(cluster_stage_async, stage)
REPLACES(cluster_list_async);
WRAP_ASYNC(cluster_list_async, list)

/* --- delayed jobs ----------------------------------------------------------------------------- */

REPLACES(cluster_post_after);
bool __wrap_cluster_post_after(struct cluster *c, struct delayed_job *job, uint32_t ms)
{
    struct testbed *t = testbed_current();

    if (!is_connected(t, c))
        return __real_cluster_post_after(c, job, ms);
    list_insert(&t->calls.delayed, &job->arm.link);
    return true;
}

bool testbed_run_delayed(struct testbed *t)
{
    struct list due;
    bool any;

    list_init(&due);
    list_splice(&due, &t->calls.delayed);
    any = !list_empty(&due);
    while (!list_empty(&due)) {
        struct delayed_job *job = container_of(due.next, struct delayed_job, arm.link);

        list_remove(&job->arm.link);
        job->fn(job);
    }
    return any;
}

void testbed_drop_delayed(struct testbed *t)
{
    list_init(&t->calls.delayed);
}
