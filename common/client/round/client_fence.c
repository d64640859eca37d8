/* client_fence.c - a lease is valid until its usable time has passed on any known clock. */
#include "common/client/round/client_fence.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

/* An interval on a node's clock. {0} is empty. */
struct period {
    uint64_t from_us, until_us;
};

struct node_clock {
    struct clock_reading last;
    /* From the last reading to the earliest time at which the renewal can have begun. */
    struct period before_renewal;
    /* The lease's usable time. An earlier reading means that the node's machine has restarted. */
    struct period usable;
};

struct client_fence {
    pthread_mutex_t lock;   /* guards the fields below */
    enum fence_state state; /* never FENCE_NO_SPACE, which is derived from renewal_err */
    int renewal_err;        /* of the last renewal that has ended */
    uint64_t renewal_us, until_us;
    struct node_clock *nodes; /* by node number */
    unsigned n_nodes;
};

struct client_fence *client_fence_new(void)
{
    struct client_fence *f = calloc(1, sizeof(*f));

    if (f != NULL)
        pthread_mutex_init(&f->lock, NULL);
    return f;
}

void client_fence_free(struct client_fence *f)
{
    if (f == NULL)
        return;
    pthread_mutex_destroy(&f->lock);
    free(f->nodes);
    free(f);
}

static void enter_locked(struct client_fence *f, enum fence_state state)
{
    if (f->state != FENCE_ENDED)
        f->state = state;
}

enum fence_state client_fence_state(struct client_fence *f, uint64_t now_us)
{
    enum fence_state state;

    pthread_mutex_lock(&f->lock);
    if (now_us >= f->until_us)
        enter_locked(f, FENCE_OVERDUE);
    state = f->state == FENCE_OVERDUE && f->renewal_err == -ENOSPC ? FENCE_NO_SPACE : f->state;
    pthread_mutex_unlock(&f->lock);
    return state;
}

static bool has_responded(const struct node_clock *n)
{
    return n->last.received_us != 0;
}

static void check_clock_locked(struct client_fence *f, const struct node_clock *n)
{
    if (has_responded(n) &&
        (n->last.node_us < n->usable.from_us || n->last.node_us >= n->usable.until_us))
        enter_locked(f, FENCE_OVERDUE);
}

void client_fence_begin_renewal(struct client_fence *f, uint64_t now_us)
{
    pthread_mutex_lock(&f->lock);
    f->renewal_us = now_us;
    for (unsigned i = 0; i < f->n_nodes; i++) {
        struct node_clock *n = &f->nodes[i];

        if (has_responded(n))
            n->before_renewal =
                (struct period){n->last.node_us, n->last.node_us + now_us - n->last.received_us};
    }
    pthread_mutex_unlock(&f->lock);
}

void client_fence_renewed(struct client_fence *f, uint64_t usable_us)
{
    pthread_mutex_lock(&f->lock);
    f->until_us = f->renewal_us + usable_us;
    f->renewal_err = 0;
    enter_locked(f, FENCE_VALID);
    for (unsigned i = 0; i < f->n_nodes; i++) {
        struct node_clock *n = &f->nodes[i];

        n->usable = n->before_renewal;
        if (n->usable.until_us != 0)
            n->usable.until_us += usable_us;
        check_clock_locked(f, n);
    }
    pthread_mutex_unlock(&f->lock);
}

void client_fence_renewal_failed(struct client_fence *f, int err)
{
    pthread_mutex_lock(&f->lock);
    f->renewal_err = err;
    pthread_mutex_unlock(&f->lock);
}

void client_fence_end(struct client_fence *f)
{
    pthread_mutex_lock(&f->lock);
    enter_locked(f, FENCE_ENDED);
    pthread_mutex_unlock(&f->lock);
}

/* NULL: out of memory. */
static struct node_clock *get_node_locked(struct client_fence *f, unsigned node)
{
    if (node >= f->n_nodes) {
        struct node_clock *nodes = reallocarray(f->nodes, node + 1, sizeof(*nodes));

        if (nodes == NULL)
            return NULL;
        for (f->nodes = nodes; f->n_nodes <= node; f->n_nodes++)
            nodes[f->n_nodes] = (struct node_clock){0};
    }
    return &f->nodes[node];
}

static bool was_overtaken(const struct node_clock *n, struct clock_reading reading)
{
    return reading.sent_us < n->last.received_us && reading.node_us < n->last.node_us;
}

void client_fence_note_clock(struct client_fence *f, unsigned node, struct clock_reading reading)
{
    struct node_clock *n;

    pthread_mutex_lock(&f->lock);
    n = get_node_locked(f, node);
    if (n == NULL) {
        enter_locked(f, FENCE_OVERDUE);
    } else if (!was_overtaken(n, reading)) {
        n->last = reading;
        check_clock_locked(f, n);
    }
    pthread_mutex_unlock(&f->lock);
}
