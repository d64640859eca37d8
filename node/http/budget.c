/* budget.c - a background task ends the waits, so that memory can be given back under any lock. */
#include "node/http/budget.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "common/base/bg_task.h"
#include "common/base/minmax.h"
#include "node/http/server.h"

#define KEPT_LEN_MAX (64U << 20) /* large buffers leave up to this for other requests */
#define TICK_US 500000U          /* while requests wait; a shed transfer ends within it */

struct budget {
    struct budget_opts opts;
    struct bg_task task;
    _Atomic uint64_t blocks_used, shards_used, reads_used;
    pthread_mutex_t lock; /* for all below but repayments, and claims; taken before the server's */
    _Atomic uint64_t used, lent;
    _Atomic unsigned n_waiting;
    unsigned n_borrowers;
    struct list queue, holders;
    uint64_t small_len;  /* held by claims below BUDGET_LEAN_LEN */
    uint64_t turn;       /* counts the heads of the queue, from 1 */
    uint64_t passed_len; /* held by transfers that have passed the present head */
    uint64_t shed_us;    /* when to shed a transfer, unless the queue moves before */
    bool is_stopped;
};

static uint64_t now_us(const struct budget *b)
{
    return b->opts.clock->mono_us(b->opts.clock);
}

static struct budget_claim *claim_at(struct list *link)
{
    return container_of(link, struct budget_claim, link);
}

/* --- accounting ------------------------------------------------------------------------------- */

static uint64_t if_small(uint64_t len)
{
    return len < BUDGET_LEAN_LEN ? len : 0;
}

static void set_len_locked(struct budget_claim *c, uint64_t len)
{
    struct budget *b = c->budget;

    if (c->len == 0 && len > 0)
        list_insert(&b->holders, &c->link);
    else if (c->len > 0 && len == 0)
        list_remove(&c->link);
    if (len < c->len && b->n_waiting > 0)
        bg_task_wake(&b->task);
    if (c->passed_turn == b->turn)
        b->passed_len = b->passed_len - c->len + len;
    b->small_len = b->small_len - if_small(c->len) + if_small(len);
    b->used = b->used - c->len + len;
    c->len = len;
}

static uint64_t limit_locked(const struct budget *b, enum budget_purpose purpose)
{
    uint64_t max = b->opts.max, plentiful = max - min_u64(max / 8 * 5, KEPT_LEN_MAX);

    if (purpose == FOR_MADE_RESPONSE)
        return max + max / 4;
    return b->n_waiting > 0 ? 0 : plentiful;
}

static bool fits_locked(const struct budget_claim *c, uint64_t len)
{
    uint64_t max = c->budget->opts.max, of_others = c->budget->used - c->len;

    if (len < BUDGET_LEAN_LEN)
        return of_others + len <= max;
    return of_others == 0 || of_others + len <= max - max / 8;
}

/* The head must fit beside all who have passed it, however long they stay. */
static bool may_pass_locked(const struct budget_claim *c, uint64_t len,
                            const struct budget_claim *head)
{
    const struct budget *b = c->budget;
    uint64_t max = b->opts.max, passed = b->passed_len + len;

    if (len < BUDGET_LEAN_LEN)
        return head->wanted >= BUDGET_LEAN_LEN && b->small_len - c->len + len <= max / 8;
    return len < head->wanted && passed <= head->wanted && passed + head->wanted <= max - max / 4;
}

/* Raises the claim to len bytes, if they fit and it need not yield to the head of the queue. */
static bool grant_locked(struct budget_claim *c, uint64_t len)
{
    struct budget *b = c->budget;
    bool passes = !list_empty(&b->queue) && b->queue.next != &c->link;

    if (!fits_locked(c, len) || (passes && !may_pass_locked(c, len, claim_at(b->queue.next))))
        return false;
    if (c->done != NULL)
        list_remove(&c->link);
    set_len_locked(c, len);
    if (passes && len >= BUDGET_LEAN_LEN && c->passed_turn != b->turn) {
        c->passed_turn = b->turn;
        b->passed_len += len;
    }
    return true;
}

static bool is_covered(const struct budget_claim *c, uint64_t len)
{
    return len <= c->len || len <= BUDGET_FREE_LEN;
}

bool budget_try(struct budget_claim *c, uint64_t len, enum budget_purpose purpose)
{
    struct budget *b = c->budget;
    bool fits;

    if (is_covered(c, len))
        return true;
    pthread_mutex_lock(&b->lock);
    fits = b->used - c->len + len <= limit_locked(b, purpose);
    if (fits)
        set_len_locked(c, len);
    pthread_mutex_unlock(&b->lock);
    if (!fits && purpose == FOR_MADE_RESPONSE)
        exchange_shed_slow(c->x);
    return fits;
}

void budget_give(struct budget_claim *c, uint64_t n)
{
    assert(n <= c->len && c->done == NULL);
    if (n == 0)
        return;
    pthread_mutex_lock(&c->budget->lock);
    set_len_locked(c, c->len - n);
    pthread_mutex_unlock(&c->budget->lock);
}

void budget_release(struct budget_claim *c)
{
    budget_give(c, c->len);
}

void budget_detach(struct budget_claim *c)
{
    if (c->len == 0 && !c->is_borrower)
        return;
    pthread_mutex_lock(&c->budget->lock);
    if (c->len > 0)
        list_remove(&c->link);
    c->budget->n_borrowers -= c->is_borrower;
    c->is_borrower = false;
    pthread_mutex_unlock(&c->budget->lock);
}

static bool take_below(_Atomic uint64_t *counter, uint64_t n, uint64_t limit)
{
    uint64_t used = *counter;

    do {
        if (n > limit || used > limit - n)
            return false;
    } while (!atomic_compare_exchange_weak(counter, &used, used + n));
    return true;
}

bool budget_begin_read(struct budget *b, uint64_t n)
{
    return take_below(&b->reads_used, n, b->opts.max / 2);
}

void budget_end_read(struct budget *b, uint64_t n)
{
    b->reads_used -= n;
}

bool budget_take_blocks(struct budget *b, enum budget_pool pool, uint64_t n)
{
    uint64_t unused = b->opts.max - min_u64(b->used + b->lent, b->opts.max);

    if (pool == BUDGET_OF_SHARDS)
        return take_below(&b->shards_used, n, b->opts.blocks_max);
    return take_below(&b->blocks_used, n, b->opts.blocks_max + unused);
}

void budget_give_blocks(struct budget *b, enum budget_pool pool, uint64_t n)
{
    *(pool == BUDGET_OF_SHARDS ? &b->shards_used : &b->blocks_used) -= n;
}

uint64_t budget_used(const struct budget *b)
{
    return b->used + b->lent + b->blocks_used + b->shards_used;
}

/* --- loans ------------------------------------------------------------------------------------ */

/* Returns how much more the claim may borrow, if all loans together must stay within the limit. */
static uint64_t credit_locked(struct budget_claim *c, uint64_t limit)
{
    struct budget *b = c->budget;
    uint64_t share, credit;

    b->n_borrowers += !c->is_borrower;
    c->is_borrower = true;
    share = b->opts.max / 2 / b->n_borrowers;
    credit = min_u64(share - min_u64(c->borrowed, share), limit - min_u64(b->lent, limit));
    return credit - credit % BUDGET_LEAN_LEN;
}

static void lend_locked(struct budget_claim *c, uint64_t n)
{
    assert(n % BUDGET_LEAN_LEN == 0);
    c->borrowed += n;
    c->budget->lent += n;
}

void budget_borrow(struct budget_claim *c, uint64_t n)
{
    if (n == 0)
        return;
    pthread_mutex_lock(&c->budget->lock);
    lend_locked(c, min_u64(n, credit_locked(c, c->budget->opts.max / 2)));
    pthread_mutex_unlock(&c->budget->lock);
}

bool budget_borrow_ahead(struct budget_claim *c, uint64_t n)
{
    bool fits;

    if (n == 0)
        return true;
    pthread_mutex_lock(&c->budget->lock);
    fits = n <= credit_locked(c, c->budget->opts.max / 3);
    if (fits)
        lend_locked(c, n);
    pthread_mutex_unlock(&c->budget->lock);
    return fits;
}

void budget_repay(struct budget_claim *c, uint64_t n)
{
    assert(n <= c->borrowed);
    c->borrowed -= n;
    c->budget->lent -= n;
}

/* --- the queue -------------------------------------------------------------------------------- */

unsigned budget_n_waiting(const struct budget *b)
{
    return b->n_waiting;
}

static int reserve_locked(struct budget_claim *c, uint64_t len, budget_done_fn *done)
{
    struct budget *b = c->budget;

    if (grant_locked(c, len))
        return 0;
    if (b->is_stopped)
        return -EAGAIN;
    set_len_locked(c, 0);
    c->wanted = len;
    c->deadline_us = c->is_patient ? UINT64_MAX : now_us(b) + BUDGET_WAIT_US;
    c->done = done;
    list_insert(&b->queue, &c->link);
    if (b->n_waiting++ == 0) {
        b->shed_us = now_us(b) + BUDGET_STILL_US;
        bg_task_wake(&b->task);
    }
    return BUDGET_WAIT;
}

int budget_reserve(struct budget_claim *c, uint64_t len, budget_done_fn *done)
{
    struct budget *b = c->budget;
    int r;

    assert(c->done == NULL);
    if (is_covered(c, len))
        return 0;
    pthread_mutex_lock(&b->lock);
    r = reserve_locked(c, len, done);
    pthread_mutex_unlock(&b->lock);
    return r;
}

/* Removes a claim whose wait is over, or returns NULL. It holds nothing if it has failed. */
static struct budget_claim *dequeue_locked(struct budget *b)
{
    uint64_t now = now_us(b);

    for (struct list *at = b->queue.next; at != &b->queue; at = at->next) {
        struct budget_claim *c = claim_at(at);
        bool is_first = at == b->queue.next;
        bool is_granted = !b->is_stopped && grant_locked(c, c->wanted);

        if (!is_granted && !b->is_stopped && now < c->deadline_us)
            continue;
        if (!is_granted)
            list_remove(at);
        b->n_waiting--;
        if (is_first) {
            b->turn++;
            b->passed_len = 0;
        }
        if (is_granted && is_first)
            b->shed_us = now + BUDGET_STILL_US;
        return c;
    }
    return NULL;
}

/* Returns how many waits it has ended. Drops the lock for each. */
static unsigned end_waits_locked(struct budget *b)
{
    struct budget_claim *c;
    unsigned n = 0;

    for (; (c = dequeue_locked(b)) != NULL; n++) {
        budget_done_fn *done = c->done;

        c->done = NULL;
        pthread_mutex_unlock(&b->lock);
        done(c, c->len > 0 ? 0 : -EAGAIN);
        pthread_mutex_lock(&b->lock);
    }
    return n;
}

/* Sheds only one, because on a slow link all transfers count as slow. */
static void shed_slowest_locked(struct budget *b)
{
    const struct budget_claim *slowest = NULL;
    uint64_t earliest_us = now_us(b);

    b->shed_us = earliest_us + TICK_US;
    for (struct list *at = b->holders.next; at != &b->holders; at = at->next) {
        uint64_t slow_us = exchange_slow_us(claim_at(at)->x);

        if (slow_us < earliest_us) {
            earliest_us = slow_us;
            slowest = claim_at(at);
        }
    }
    if (slowest != NULL)
        exchange_shed(slowest->x);
}

static int serve_queue(void *arg, struct bg_step *step)
{
    struct budget *b = arg;
    bool has_waiters;

    pthread_mutex_lock(&b->lock);
    step->n_done += end_waits_locked(b);
    has_waiters = b->n_waiting > 0;
    if (has_waiters && now_us(b) >= b->shed_us)
        shed_slowest_locked(b);
    pthread_mutex_unlock(&b->lock);
    step->pause_us = has_waiters ? TICK_US : BG_UNTIL_WOKEN;
    return has_waiters ? BG_WORKING : BG_IDLE;
}

/* --- start and stop --------------------------------------------------------------------------- */

int budget_new(const struct budget_opts *opts, struct budget **out)
{
    static const struct bg_type type = {"memory", "waits", .step = serve_queue};
    struct budget *b = calloc(1, sizeof(*b));
    int err;

    assert(opts->max >= BUDGET_LEAN_LEN);
    if (b == NULL)
        return -ENOMEM;
    b->opts = *opts;
    b->turn = 1;
    pthread_mutex_init(&b->lock, NULL);
    list_init(&b->queue);
    list_init(&b->holders);
    err = bg_task_start(&b->task, &type, b);
    if (err < 0)
        budget_free(b);
    else
        *out = b;
    return err;
}

void budget_stop(struct budget *b)
{
    if (b == NULL || b->is_stopped)
        return;
    bg_task_stop(&b->task);
    pthread_mutex_lock(&b->lock);
    b->is_stopped = true;
    (void)end_waits_locked(b);
    pthread_mutex_unlock(&b->lock);
}

void budget_free(struct budget *b)
{
    if (b == NULL)
        return;
    budget_stop(b);
    assert(list_empty(&b->holders));
    pthread_mutex_destroy(&b->lock);
    free(b);
}
