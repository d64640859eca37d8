/* cluster_keycache.c - puts a cache of keys in front of a cluster's calls. */
#include "common/cluster/io.h"

static void run(struct loop_job *job)
{
    keycache_run(container_of(job, struct cluster, keycache_job)->keycache);
}

static void wake(void *arg)
{
    struct cluster *c = arg;

    (void)cluster_post(c, &c->keycache_job);
}

int cluster_start_keycache(struct cluster *c, struct keycache_opts opts)
{
    int err = opts.defers_changes ? cluster_add_client(c, STANCE_FLUSHING, &c->storer) : 0;

    if (err == 0 && opts.defers_changes)
        err = cluster_add_client(c, STANCE_THOROUGH, &opts.loader);
    c->keycache_job.fn = run;
    opts.client = c->storer;
    opts.wake = wake;
    opts.wake_arg = c;
    return err < 0 ? err : keycache_new(&opts, &c->keycache);
}

struct keycache *cluster_keycache(struct cluster *c)
{
    return c->keycache;
}

bool cluster_try_write(struct cluster *c, const struct write_args *args, struct write_result *out)
{
    return c->storer != NULL && keycache_try_write(c->keycache, args, out);
}

struct keycache_status cluster_cache_status(struct cluster *c, conflict_fn *visit, void *arg)
{
    struct keycache *kc = cluster_keycache(c);

    return kc != NULL ? keycache_status(kc, visit, arg) : (struct keycache_status){0};
}

bool cluster_owns(struct cluster *c, struct span key)
{
    return c->storer != NULL && keycache_owns(c->keycache, key);
}

static struct op *start_return(struct client *c, void *kc, op_done_fn *done, void *arg)
{
    return keycache_return_all(kc, c, done, arg);
}

void cluster_return_delegations(struct cluster *c)
{
    if (c->storer != NULL) /* what is left expires */
        (void)cluster_run(c, start_return, c->keycache, NULL, NULL);
}

void cluster_each_unstored(struct cluster *c, void (*visit)(void *arg, struct span key), void *arg)
{
    keycache_each_unstored(c->keycache, visit, arg);
}

bool cluster_has_value(struct cluster *c, struct span key)
{
    return c->keycache != NULL && keycache_has_value(c->keycache, key);
}

static struct op *start_barrier(struct client *c, void *kc, op_done_fn *done, void *arg)
{
    return keycache_barrier(kc, c, done, arg);
}

static struct op *start_drain(struct client *c, void *kc, op_done_fn *done, void *arg)
{
    return keycache_drain(kc, c, done, arg);
}

int cluster_barrier(struct cluster *c, enum barrier_kind kind, struct waiter *w, struct err *why)
{
    if (c->storer == NULL || keycache_try_barrier(c->keycache))
        return 0;
    return cluster_run(c, kind == BARRIER_REPORTS ? start_barrier : start_drain, c->keycache, w,
                       why);
}
