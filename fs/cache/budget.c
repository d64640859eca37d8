/* budget.c - keeps the inodes in order of use, and picks those that the kernel should prune. */
#include "fs/cache/table.h"

#include <assert.h>

#include "common/base/minmax.h"
#include "common/host/budgets.h"

/* Fractions of the budget. */
#define LISTED_SHARE 16U   /* may stay unused beyond the grace period */
#define BATCH_SHARE 128U   /* is pruned at a time */
#define OVERSHOOT_SHARE 8U /* may exceed it before listings stop creating inodes */

#define WAKE_SLACK_US 1000000U /* so that one wake-up serves many inodes */
#define CREDIT_MAX 4096U       /* limits what is spent on a cache that is no longer used */

static struct budget_entry *oldest(const struct budget *b, enum budget_queue queue)
{
    assert(b->lengths[queue] > 0);
    return container_of(b->queues[queue].next, struct budget_entry, link);
}

static void requeue(struct budget *b, struct budget_entry *e, enum budget_queue queue)
{
    b->lengths[e->queue]--;
    b->lengths[queue]++;
    e->queue = queue;
    list_move(&b->queues[queue], &e->link);
}

static size_t n_counted(const struct budget *b)
{
    return b->lengths[QUEUE_LISTED] + b->lengths[QUEUE_USED];
}

static bool has_many_listed(const struct budget *b)
{
    return b->lengths[QUEUE_LISTED] > b->max / LISTED_SHARE;
}

/* Returns when waiting inodes become victims; UINT64_MAX: there are too few to matter. */
static uint64_t next_due_us(const struct budget *b)
{
    uint64_t since_us = UINT64_MAX;

    if (has_many_listed(b))
        since_us = oldest(b, QUEUE_LISTED)->since_us;
    if (b->lengths[QUEUE_OFFERED] > 0 && n_counted(b) + b->lengths[QUEUE_OFFERED] > b->max)
        since_us = min_u64(since_us, oldest(b, QUEUE_OFFERED)->since_us);
    return since_us == UINT64_MAX ? UINT64_MAX : since_us + BUDGET_GRACE_US + WAKE_SLACK_US;
}

static void schedule_locked(struct inode_table *t)
{
    struct budget *b = &t->budget;

    if (t->kernel.wake_pruner == NULL || b->is_pruning)
        return;
    if (n_counted(b) > b->max) {
        b->is_pruning = true;
        t->kernel.wake_pruner(t->kernel.arg, 0);
    } else if (next_due_us(b) < b->wake_us) {
        b->wake_us = next_due_us(b);
        t->kernel.wake_pruner(t->kernel.arg, b->wake_us);
    }
}

void budget_init(struct budget *b)
{
    *b = (struct budget){.max = memory_budget(MEMORY_N_NAMES), .wake_us = UINT64_MAX, .period = 1};
    for (unsigned i = 0; i < N_QUEUES; i++)
        list_init(&b->queues[i]);
}

void budget_set_max(struct inode_table *t, size_t n_inodes)
{
    table_lock(t);
    t->budget.max = n_inodes;
    table_unlock(t);
}

void budget_add_locked(struct inode_table *t, struct inode *in)
{
    in->budget.queue = QUEUE_USED;
    list_insert(&t->budget.queues[QUEUE_USED], &in->budget.link);
    t->budget.lengths[QUEUE_USED]++;
    schedule_locked(t);
}

void budget_remove_locked(struct inode_table *t, struct inode *in)
{
    list_remove(&in->budget.link);
    t->budget.lengths[in->budget.queue]--;
}

static void earn_credit(struct budget *b, struct budget_entry *e)
{
    if (e->period != b->period && b->credit < CREDIT_MAX)
        b->credit++;
    e->period = b->period;
}

void budget_note_use_locked(struct inode_table *t, struct inode *in)
{
    bool was_offered = in->budget.queue == QUEUE_OFFERED;

    earn_credit(&t->budget, &in->budget);
    requeue(&t->budget, &in->budget, QUEUE_USED);
    if (was_offered)
        schedule_locked(t);
}

void budget_note_listed_locked(struct inode_table *t, struct inode *in)
{
    bool was_used = in->nlookup > 1 && in->budget.queue == QUEUE_USED;

    earn_credit(&t->budget, &in->budget);
    in->budget.since_us = clock_now_us();
    requeue(&t->budget, &in->budget, was_used ? QUEUE_USED : QUEUE_LISTED);
    schedule_locked(t);
}

bool budget_is_exhausted(struct inode_table *t)
{
    const struct budget *b = &t->budget;
    bool is_exhausted;

    table_lock(t);
    is_exhausted = t->indexes[BY_ID].n > b->max + b->max / OVERSHOOT_SHARE;
    table_unlock(t);
    return is_exhausted;
}

static bool is_overdue(const struct budget *b, enum budget_queue queue, uint64_t now_us)
{
    return b->lengths[queue] > 0 && oldest(b, queue)->since_us + BUDGET_GRACE_US <= now_us;
}

static struct budget_entry *next_victim(const struct budget *b, uint64_t now_us)
{
    bool is_full = n_counted(b) > b->max - b->max / BATCH_SHARE;

    if (has_many_listed(b) && (is_full || is_overdue(b, QUEUE_LISTED, now_us)))
        return oldest(b, QUEUE_LISTED);
    return is_full ? oldest(b, QUEUE_USED) : NULL;
}

size_t budget_take_victims(struct inode_table *t, uint64_t now_us, uint64_t *ids, size_t max)
{
    struct budget *b = &t->budget;
    struct budget_entry *victim;
    size_t n = 0;

    table_lock(t);
    while (is_overdue(b, QUEUE_OFFERED, now_us)) /* the kernel has kept it, so it is in use */
        requeue(b, oldest(b, QUEUE_OFFERED), QUEUE_USED);
    while (n < max && (victim = next_victim(b, now_us)) != NULL) {
        victim->since_us = now_us;
        requeue(b, victim, QUEUE_OFFERED);
        ids[n++] = container_of(victim, struct inode, budget)->id;
    }
    b->n_offered += n;
    if (n == 0) {
        b->is_pruning = false;
        if (b->wake_us <= now_us)
            b->wake_us = UINT64_MAX;
        schedule_locked(t);
    }
    table_unlock(t);
    return n;
}

uint64_t budget_n_offered(struct inode_table *t)
{
    uint64_t n;

    table_lock(t);
    n = t->budget.n_offered;
    table_unlock(t);
    return n;
}

bool budget_spend_credit(struct inode_table *t, uint32_t price)
{
    struct budget *b = &t->budget;
    bool can_pay;

    table_lock(t);
    can_pay = b->credit >= price;
    b->credit -= can_pay ? price : 0;
    b->period++;
    table_unlock(t);
    return can_pay;
}

void budget_clear_credit(struct inode_table *t)
{
    table_lock(t);
    t->budget.credit = 0;
    table_unlock(t);
}
