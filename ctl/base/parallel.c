/* parallel.c - a thread for each node. */
#include "ctl/base/parallel.h"

#include <pthread.h>

struct asking {
    void (*ask)(void *ctx, unsigned node);
    void *ctx;
    pthread_t thread;
    unsigned node;
    bool has_thread;
};

static void *run(void *asking)
{
    const struct asking *a = asking;

    a->ask(a->ctx, a->node);
    return NULL;
}

void parallel_ask_members(const struct layout *l, void (*ask)(void *ctx, unsigned node), void *ctx)
{
    struct asking all[LAYOUT_NODES_MAX] = {0};

    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (!layout_is_member(l, i))
            continue;
        all[i] = (struct asking){ask, ctx, .node = i};
        all[i].has_thread = pthread_create(&all[i].thread, NULL, run, &all[i]) == 0;
        if (!all[i].has_thread)
            ask(ctx, i);
    }
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (all[i].has_thread)
            pthread_join(all[i].thread, NULL);
}
