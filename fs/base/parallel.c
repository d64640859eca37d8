/* parallel.c - threads that exist for one job, and take its pieces in turn. */
#include "fs/base/parallel.h"

#include <sys/param.h>

#define THREADS_MAX 63U /* besides the caller's */

struct crew {
    struct caller *who;
    piece_fn *fn;
    void *arg;
    size_t n;
    atomic_size_t n_begun;
    atomic_int err; /* whoever sets it also sets who->why */
};

static void *work(void *arg)
{
    struct crew *c = arg;

    for (size_t i; c->err == 0 && (i = c->n_begun++) < c->n;) {
        struct caller helper;
        int none = 0, err;

        caller_begin_helper(c->who, &helper);
        err = c->fn(c->arg, &helper, i);
        if (err < 0 && atomic_compare_exchange_strong(&c->err, &none, err))
            c->who->why = helper.why;
        caller_end(&helper);
    }
    return NULL;
}

int parallel_run(struct caller *who, size_t n, piece_fn *fn, void *arg)
{
    struct crew c = {.who = who, .fn = fn, .arg = arg, .n = n};
    pthread_t threads[THREADS_MAX];
    size_t n_threads = 0;

    /* With fewer threads, the job only takes longer. */
    while (n_threads + 1 < MIN(n, THREADS_MAX + 1) && c.n_begun < n &&
           pthread_create(&threads[n_threads], NULL, work, &c) == 0)
        n_threads++;
    (void)work(&c);
    while (n_threads > 0)
        pthread_join(threads[--n_threads], NULL);
    return c.err;
}
