/* local_replica.c - a call goes from the loop to a worker, and back with its response. */
#include "common/transport/local_replica.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "common/transport/transport_http.h"

#define N_THREADS 4u

struct local_replica {
    struct transport *http;
    unsigned node;
    local_serve_fn *serve;
    void *arg;
    struct workers *workers;
    _Atomic unsigned n_busy;
};

struct local_call {
    struct loop_job job;
    struct local_replica *local;
    struct call *call;
    int err;
    struct value response;
};

static void on_served(struct loop_job *job)
{
    struct local_call *c = container_of(job, struct local_call, job);

    c->call->done(c->call, c->err, c->response.blob);
    free(c);
}

static void serve_on_worker(struct loop_job *job)
{
    struct local_call *c = container_of(job, struct local_call, job);
    struct local_replica *l = c->local;
    struct buf response = {0};

    c->err = l->serve(l->arg, c->call->head, &response);
    if (c->err >= 0)
        c->err = value_copy(buf_span(&response), &c->response);
    buf_fini(&response);
    atomic_fetch_sub(&l->n_busy, 1);
    job->fn = on_served;
    transport_http_post(l->http, job);
}

bool local_replica_take(void *arg, struct call *batch)
{
    struct local_replica *l = arg;
    struct local_call *c;

    if (batch->node != l->node || atomic_load(&l->n_busy) == N_THREADS)
        return false;
    c = malloc(sizeof(*c));
    if (c == NULL)
        return false;
    *c = (struct local_call){.job.fn = serve_on_worker, .local = l, .call = batch};
    atomic_fetch_add(&l->n_busy, 1);
    workers_post(l->workers, &c->job);
    return true;
}

int local_replica_new(struct transport *http, unsigned node, local_serve_fn *serve, void *arg,
                      struct local_replica **out)
{
    struct local_replica *l = malloc(sizeof(*l));
    int err;

    if (l == NULL)
        return -ENOMEM;
    *l = (struct local_replica){.http = http, .node = node, .serve = serve, .arg = arg};
    err = workers_new(N_THREADS, "kv-local", &l->workers);
    if (err < 0)
        free(l);
    else
        *out = l;
    return err;
}

void local_replica_free(struct local_replica *l)
{
    if (l == NULL)
        return;
    workers_free(l->workers);
    free(l);
}
