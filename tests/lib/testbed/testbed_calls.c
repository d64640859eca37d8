/*
 * testbed_calls.c - stands between the mount's core and cluster.h. It passes each call on
 * unchanged, counts it, and runs the test's hooks around it.
 */
#include "tests/lib/testbed/testbed_impl.h"

#include <assert.h>
#include <stdlib.h>

#define WRAPS(fn) __typeof__(fn) __real_##fn, __wrap_##fn

struct async_call {
    union {
        read_done_fn *read;
        write_done_fn *write;
        fetch_done_fn *fetch;
        stage_done_fn *stage;
        list_done_fn *list;
    } done;
    void *arg;
    struct loop_job job;     /* of a write, like the next */
    struct write_result res; /* until its caller gets it */
};

/* --- hooks ------------------------------------------------------------------------------------ */

/* Runs the hook if it is due. From inside an event that is left to a later call. */
static void run_hook(struct testbed *t, struct hook *hook)
{
    struct hook due = {0};

    if (loops_are_locked())
        return;
    loops_lock();
    if (t->calls.n >= hook->at) {
        due = *hook;
        hook->fn = NULL;
    }
    loops_unlock();
    if (due.fn != NULL)
        due.fn(due.arg);
}

static void set_hook(struct hook *hook, struct hook to)
{
    loops_lock();
    *hook = to;
    loops_unlock();
}

void testbed_before_call(struct testbed *t, unsigned n, testbed_hook_fn *fn, void *arg)
{
    set_hook(&t->calls.before, (struct hook){fn, arg, testbed_n_calls(t) + n});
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
    set_hook(&t->calls.after_write, (struct hook){.fn = fn, .arg = arg});
}

void testbed_after_read(struct testbed *t, testbed_hook_fn *fn, void *arg)
{
    set_hook(&t->calls.after_read, (struct hook){.fn = fn, .arg = arg});
}

unsigned testbed_n_calls(struct testbed *t)
{
    unsigned n;

    loops_lock();
    n = t->calls.n;
    loops_unlock();
    return n;
}

/* --- blocking calls --------------------------------------------------------------------------- */

static bool has_no_async_call(void *arg)
{
    return ((const struct testbed *)arg)->calls.n_async == 0;
}

void calls_settle(struct testbed *t)
{
    if (!loops_are_locked())
        loops_run_until(has_no_async_call, t);
}

/* Returns the testbed; NULL for a call of the other client. */
static struct testbed *begin_call(const struct cluster *c)
{
    struct testbed *t = testbed_current();

    if (c == t->clients[0])
        return NULL;
    run_hook(t, &t->calls.before);
    loops_lock();
    t->calls.n++;
    loops_unlock();
    return t;
}

static int end_call(struct testbed *t, int err)
{
    if (t != NULL && err < 0) {
        loops_lock();
        net_note_failed_call_locked(t);
        loops_unlock();
    }
    return err;
}

WRAPS(cluster_read);
int __wrap_cluster_read(struct cluster *c, const struct read_args *args, struct waiter *w,
                        struct read_result *out)
{
    struct testbed *t = begin_call(c);
    int err = end_call(t, __real_cluster_read(c, args, w, out));

    if (t != NULL)
        run_hook(t, &t->calls.after_read);
    return err;
}

WRAPS(cluster_write);
int __wrap_cluster_write(struct cluster *c, const struct write_args *args, struct waiter *w,
                         struct write_result *out)
{
    struct testbed *t = begin_call(c);
    int err = end_call(t, __real_cluster_write(c, args, w, out));

    if (t != NULL)
        run_hook(t, &t->calls.after_write);
    return err;
}

WRAPS(cluster_rename);
int __wrap_cluster_rename(struct cluster *c, const struct rename_args *args, struct waiter *w,
                          struct write_result *out)
{
    struct testbed *t = begin_call(c);
    int err = end_call(t, __real_cluster_rename(c, args, w, out));

    if (t != NULL)
        run_hook(t, &t->calls.after_write);
    return err;
}

WRAPS(cluster_link);
int __wrap_cluster_link(struct cluster *c, const struct link_args *args, struct waiter *w,
                        struct write_result *out)
{
    struct testbed *t = begin_call(c);

    return end_call(t, __real_cluster_link(c, args, w, out));
}

WRAPS(cluster_fetch);
int __wrap_cluster_fetch(struct cluster *c, const struct fetch_args *args, struct waiter *w,
                         struct fetch_result *out)
{
    struct testbed *t = begin_call(c);

    return end_call(t, __real_cluster_fetch(c, args, w, out));
}

WRAPS(cluster_stage);
int __wrap_cluster_stage(struct cluster *c, const struct stage_args *args, struct waiter *w,
                         struct stage_result *out)
{
    struct testbed *t = begin_call(c);

    return end_call(t, __real_cluster_stage(c, args, w, out));
}

WRAPS(cluster_list);
int __wrap_cluster_list(struct cluster *c, const struct list_args *args, struct waiter *w,
                        struct list_result *out)
{
    struct testbed *t = begin_call(c);

    return end_call(t, __real_cluster_list(c, args, w, out));
}

WRAPS(cluster_move);
int __wrap_cluster_move(struct cluster *c, const struct move_args *args, struct waiter *w,
                        struct err *out)
{
    struct testbed *t = begin_call(c);

    return end_call(t, __real_cluster_move(c, args, w, out));
}

/* --- asynchronous calls ----------------------------------------------------------------------- */

static struct async_call *begin_async(const struct cluster *c, struct async_call from)
{
    struct testbed *t = begin_call(c);
    struct async_call *call = malloc(sizeof(*call));

    assert(t != NULL && call != NULL);
    *call = from;
    loops_lock();
    t->calls.n_async++;
    loops_unlock();
    return call;
}

static void end_async(struct async_call *call)
{
    loops_lock();
    testbed_current()->calls.n_async--;
    loops_unlock();
    free(call);
}

/* err: of submitting the call. */
static int await_async(struct async_call *call, int err)
{
    if (err < 0)
        end_async(call);
    calls_settle(testbed_current());
    return err;
}

static void on_read(void *arg, struct read_result *res)
{
    struct async_call *call = arg;

    (void)end_call(testbed_current(), res->err);
    call->done.read(call->arg, res);
    end_async(call);
}

static void on_fetch(void *arg, struct fetch_result *res)
{
    struct async_call *call = arg;

    (void)end_call(testbed_current(), res->err);
    call->done.fetch(call->arg, res);
    end_async(call);
}

static void on_stage(void *arg, struct stage_result *res)
{
    struct async_call *call = arg;

    (void)end_call(testbed_current(), res->err);
    call->done.stage(call->arg, res);
    end_async(call);
}

static void on_list(void *arg, struct list_result *res)
{
    struct async_call *call = arg;

    (void)end_call(testbed_current(), res->err);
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

static void on_write_ended(struct loop_job *job)
{
    struct async_call *call = container_of(job, struct async_call, job);
    struct testbed_calls *calls = &testbed_current()->calls;

    calls->n_async--;
    if (calls->holds) {
        calls->holds = false;
        calls->held = call;
    } else {
        loops_call_out(run_hook_and_deliver, call);
    }
}

/* A hook may call the client, so the result waits for an event of its own. */
static void on_write(void *arg, struct write_result *res)
{
    struct async_call *call = arg;

    (void)end_call(testbed_current(), res->err);
    write_result_take(&call->res, res);
    call->job.fn = on_write_ended;
    loops_post(&call->job);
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

WRAPS(cluster_read_async);
int __wrap_cluster_read_async(struct cluster *c, const struct read_args *args, read_done_fn *done,
                              void *arg)
{
    struct async_call *call = begin_async(c, (struct async_call){.done.read = done, .arg = arg});

    return await_async(call, __real_cluster_read_async(c, args, on_read, call));
}

WRAPS(cluster_read_along);
int __wrap_cluster_read_along(struct cluster *c, const struct read_args *args, read_done_fn *done,
                              void *arg)
{
    struct async_call *call = begin_async(c, (struct async_call){.done.read = done, .arg = arg});

    return await_async(call, __real_cluster_read_along(c, args, on_read, call));
}

WRAPS(cluster_write_async);
int __wrap_cluster_write_async(struct cluster *c, const struct write_args *args,
                               write_done_fn *done, void *arg)
{
    struct async_call *call = begin_async(c, (struct async_call){.done.write = done, .arg = arg});

    return await_async(call, __real_cluster_write_async(c, args, on_write, call));
}

WRAPS(cluster_fetch_async);
int __wrap_cluster_fetch_async(struct cluster *c, const struct fetch_args *args,
                               fetch_done_fn *done, void *arg)
{
    struct async_call *call = begin_async(c, (struct async_call){.done.fetch = done, .arg = arg});

    return await_async(call, __real_cluster_fetch_async(c, args, on_fetch, call));
}

WRAPS(cluster_stage_async);
int __wrap_cluster_stage_async(struct cluster *c, const struct stage_args *args,
                               stage_done_fn *done, void *arg)
{
    struct async_call *call = begin_async(c, (struct async_call){.done.stage = done, .arg = arg});

    return await_async(call, __real_cluster_stage_async(c, args, on_stage, call));
}

WRAPS(cluster_list_async);
int __wrap_cluster_list_async(struct cluster *c, const struct list_args *args, list_done_fn *done,
                              void *arg)
{
    struct async_call *call = begin_async(c, (struct async_call){.done.list = done, .arg = arg});

    return await_async(call, __real_cluster_list_async(c, args, on_list, call));
}

/* --- delayed jobs ----------------------------------------------------------------------------- */

WRAPS(cluster_post_after);
bool __wrap_cluster_post_after(struct cluster *c, struct delayed_job *job, uint32_t ms)
{
    struct testbed_calls *calls = &testbed_current()->calls;

    (void)c, (void)ms;
    pthread_mutex_lock(&calls->delayed_lock);
    list_insert(&calls->delayed, &job->arm.link);
    pthread_mutex_unlock(&calls->delayed_lock);
    return true;
}

static void take_delayed(struct testbed *t, struct list *out)
{
    list_init(out);
    pthread_mutex_lock(&t->calls.delayed_lock);
    list_splice(out, &t->calls.delayed);
    pthread_mutex_unlock(&t->calls.delayed_lock);
}

bool testbed_run_delayed(struct testbed *t)
{
    struct list due;
    bool any;

    take_delayed(t, &due);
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
    struct list dropped;

    take_delayed(t, &dropped);
}
