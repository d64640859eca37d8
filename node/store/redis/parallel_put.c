/* parallel_put.c - workers take the puts of a group one by one. */
#include "node/store/redis/parallel_put.h"

#include <semaphore.h>

struct group {
    struct store *store;
    struct store_put *const *puts;
    unsigned n;
    _Atomic unsigned next;
    sem_t finished; /* posted once by each share */
};

struct share {
    struct loop_job job;
    struct group *group;
};

static void run_share(struct loop_job *job)
{
    struct group *g = container_of(job, struct share, job)->group;

    for (unsigned i = g->next++; i < g->n; i = g->next++)
        store_put_many(g->store, &g->puts[i], 1);
    sem_post(&g->finished);
}

void parallel_put(struct workers *w, struct store *s, struct store_put *const *puts, unsigned n)
{
    struct group g = {.store = s, .puts = puts, .n = n};
    struct share shares[PARALLEL_PUT_THREADS];
    unsigned n_shares = 0;

    sem_init(&g.finished, 0, 0);
    for (; n_shares < n && n_shares < PARALLEL_PUT_THREADS; n_shares++) {
        shares[n_shares] = (struct share){.job.fn = run_share, .group = &g};
        workers_post(w, &shares[n_shares].job);
    }
    while (n_shares > 0)
        n_shares -= sem_wait(&g.finished) == 0;
    sem_destroy(&g.finished);
}
