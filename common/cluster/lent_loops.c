/* lent_loops.c - a few loops, each made when it is first needed. */
#include "common/cluster/lent_loops.h"

#include <stdlib.h>

#include "common/cluster/io.h"
#include "common/transport/batcher.h"
#include "common/transport/transport_http.h"

#define LOOPS_MAX 8U /* each may keep a connection to every node */
/* A borrower cannot be interrupted for this long, and a finisher does not notice the stop. */
#define RUN_MAX_US 50000U

struct lent_loops {
    struct cluster *c;
    atomic_bool is_stopping;
    pthread_mutex_t lock; /* guards all below; a loop's owner uses it without the lock */
    pthread_cond_t returned;
    struct io ios[LOOPS_MAX];
    struct io *idle[LOOPS_MAX]; /* the most recently used last */
    unsigned n_made, n_idle;
};

struct lent_loops *lent_loops_new(struct cluster *c)
{
    struct lent_loops *all = calloc(1, sizeof(*all));

    if (all == NULL)
        return NULL;
    all->c = c;
    pthread_mutex_init(&all->lock, NULL);
    pthread_cond_init(&all->returned, NULL);
    return all;
}

void lent_loops_stop(struct lent_loops *all)
{
    if (all == NULL)
        return;
    pthread_mutex_lock(&all->lock);
    all->is_stopping = true;
    while (all->n_idle < all->n_made)
        pthread_cond_wait(&all->returned, &all->lock);
    pthread_mutex_unlock(&all->lock);
}

void lent_loops_free(struct lent_loops *all)
{
    if (all == NULL)
        return;
    for (unsigned i = 0; i < all->n_made; i++) {
        client_stop_background(all->ios[i].client);
        io_fini(&all->ios[i]);
    }
    pthread_cond_destroy(&all->returned);
    pthread_mutex_destroy(&all->lock);
    free(all);
}

uint64_t lent_loops_n_requests(struct lent_loops *all)
{
    uint64_t n = 0;

    pthread_mutex_lock(&all->lock);
    for (unsigned i = 0; i < all->n_made; i++)
        n += batcher_n_requests(all->ios[i].batcher);
    pthread_mutex_unlock(&all->lock);
    return n;
}

/* --- a loan --- */

static struct io *make_locked(struct lent_loops *all)
{
    struct io *io = &all->ios[all->n_made];

    *io = (struct io){0};
    if (io_init(io, all->c) < 0) {
        io_fini(io);
        return NULL;
    }
    all->n_made++;
    return io;
}

struct io *lent_loop_take(struct lent_loops *all)
{
    struct io *io = NULL;

    pthread_mutex_lock(&all->lock);
    if (!all->is_stopping && all->n_idle > 0)
        io = all->idle[--all->n_idle];
    else if (!all->is_stopping && all->n_made < LOOPS_MAX)
        io = make_locked(all);
    pthread_mutex_unlock(&all->lock);
    return io;
}

static bool has_task(const struct io *io)
{
    return !list_empty(&io->active);
}

/* A request that outlives its task must still tell the health statistics of its node. */
static bool is_busy(const struct io *io)
{
    return has_task(io) || (!io->draining && client_has_requests(io->client));
}

static void *finish(void *arg)
{
    struct io *io = arg;
    struct lent_loops *all = io->c->lent_loops;

    while (is_busy(io)) {
        transport_http_turn(io->transport, clock_now_us() + RUN_MAX_US);
        if (all->is_stopping) {
            io->draining = true;
            io_cancel_tasks(io);
        }
    }
    pthread_mutex_lock(&all->lock);
    all->idle[all->n_idle++] = io;
    pthread_cond_broadcast(&all->returned);
    pthread_mutex_unlock(&all->lock);
    return NULL;
}

void lent_loop_run(struct io *io)
{
    uint64_t until_us = clock_now_us() + RUN_MAX_US;
    pthread_t finisher;

    while (has_task(io) && clock_now_us() < until_us)
        transport_http_turn(io->transport, until_us);
    if (is_busy(io) && pthread_create(&finisher, NULL, finish, io) == 0)
        pthread_detach(finisher);
    else
        (void)finish(io);
}
