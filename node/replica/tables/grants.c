/* grants.c - an array in the order of prefixes. Delegations of different mounts never overlap. */
#include "node/replica/tables/grants.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/key_class.h"

#define TELL_AGAIN_US 100000U /* the holder may have missed the line */

struct grants {
    struct clock *clock;
    recall_fn *recall;
    void *arg;
    pthread_mutex_t lock;
    struct grant_counts counts;
    _Atomic size_t n; /* may be read without the lock */
    struct granted_dir *at[GRANTS_MAX];
};

struct grants *grants_new(struct clock *clock, recall_fn *recall, void *arg)
{
    struct grants *t = calloc(1, sizeof(*t));

    if (t == NULL)
        return NULL;
    t->clock = clock;
    t->recall = recall;
    t->arg = arg;
    pthread_mutex_init(&t->lock, NULL);
    return t;
}

static void grant_free(struct granted_dir *g)
{
    buf_fini(&g->prefix);
    buf_fini(&g->journal);
    free(g);
}

static void remove_locked(struct grants *t, size_t i)
{
    grant_free(t->at[i]);
    memmove(&t->at[i], &t->at[i + 1], (t->n - i - 1) * sizeof(struct granted_dir *));
    t->n--;
}

void grants_free(struct grants *t)
{
    if (t == NULL)
        return;
    for (size_t i = 0; i < t->n; i++)
        grant_free(t->at[i]);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

/* --- finding --- */

static uint64_t now_us(const struct grants *t)
{
    return t->clock->mono_us(t->clock);
}

/* Returns the place of the first whose prefix is not below this. */
static size_t seek_locked(const struct grants *t, struct span prefix)
{
    size_t low = 0, high = t->n;

    while (low < high) {
        size_t mid = (low + high) / 2;

        if (span_cmp(buf_span(&t->at[mid]->prefix), prefix) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

static bool is_at_locked(const struct grants *t, size_t i, struct span prefix)
{
    return i < t->n && span_eq(buf_span(&t->at[i]->prefix), prefix);
}

static const struct actor *actor_of(const struct requester *by)
{
    return by->actor != NULL ? by->actor : actor_self();
}

static bool is_own(const struct granted_dir *g, const struct requester *by)
{
    return g->holder == by->holder &&
           (by->is_trusted || strcmp(g->token, actor_of(by)->token) == 0);
}

/* Returns the outermost that others hold at or above the key, or NULL. */
static struct granted_dir *find_above_locked(const struct grants *t, const struct requester *by,
                                             struct span key)
{
    for (size_t len = 1; len <= min_u64(key.len, CLAIM_PREFIX_LEN_MAX); len++) {
        struct span dir = span_of(key.data, len);
        size_t i = key.data[len - 1] == '/' ? seek_locked(t, dir) : t->n;

        if (is_at_locked(t, i, dir) && !is_own(t->at[i], by))
            return t->at[i];
    }
    return NULL;
}

/* Returns the first that others hold from this place on, while they begin with the prefix. */
static struct granted_dir *find_below_locked(const struct grants *t, const struct requester *by,
                                             struct span prefix, size_t i)
{
    for (; i < t->n && span_has_prefix(buf_span(&t->at[i]->prefix), prefix); i++)
        if (!is_own(t->at[i], by))
            return t->at[i];
    return NULL;
}

/* --- others --- */

static void recall_locked(struct grants *t, struct granted_dir *g, const struct requester *by)
{
    bool is_new = g->state == GRANT_HELD;

    if (is_new) {
        g->state = GRANT_RECALLED;
        g->recalled_us = now_us(t);
        g->recaller = actor_name(actor_of(by));
        t->counts.n_recalled++;
    }
    if (g->state == GRANT_RECALLED && (is_new || now_us(t) >= g->told_us + TELL_AGAIN_US)) {
        g->told_us = now_us(t);
        t->recall(t->arg, g, by, is_new);
    }
}

bool grants_recall(struct grants *t, const struct requester *by, struct span key,
                   struct actor_text *holder)
{
    struct granted_dir *g;

    if (t->n == 0)
        return false;
    pthread_mutex_lock(&t->lock);
    g = find_above_locked(t, by, key);
    if (g != NULL) {
        recall_locked(t, g, by);
        *holder = g->name;
    }
    pthread_mutex_unlock(&t->lock);
    return g != NULL;
}

bool grants_recall_all(struct grants *t, const struct requester *by, struct actor_text *holder)
{
    bool has_any;

    pthread_mutex_lock(&t->lock);
    for (size_t i = 0; i < t->n; i++)
        recall_locked(t, t->at[i], by);
    has_any = t->n > 0;
    if (has_any)
        *holder = t->at[0]->name;
    pthread_mutex_unlock(&t->lock);
    return has_any;
}

void grants_find_next(struct grants *t, const struct requester *by, struct span prefix,
                      struct span start_after, struct buf *out)
{
    bool has_begun = span_has_prefix(start_after, prefix);
    const struct granted_dir *g;

    if (t->n == 0 || (!has_begun && span_cmp(start_after, prefix) > 0))
        return;
    pthread_mutex_lock(&t->lock);
    g = has_begun ? find_above_locked(t, by, start_after) : NULL;
    if (g == NULL)
        g = find_below_locked(t, by, prefix, seek_locked(t, has_begun ? start_after : prefix));
    if (g != NULL)
        buf_add_span(out, buf_span(&g->prefix));
    pthread_mutex_unlock(&t->lock);
}

/* --- holders --- */

static int insert_locked(struct grants *t, const struct requester *by, struct granted_dir *g)
{
    struct span prefix = buf_span(&g->prefix);
    size_t i = seek_locked(t, prefix);

    if (find_above_locked(t, by, prefix) != NULL || find_below_locked(t, by, prefix, i) != NULL)
        return -EBUSY;
    if (is_at_locked(t, i, prefix)) { /* its return is late or lost, or this request is */
        if (t->at[i]->serial >= g->serial || t->at[i]->state == GRANT_EXPIRED)
            return -EBUSY;
        remove_locked(t, i);
    }
    if (t->n == GRANTS_MAX)
        return -ENOSPC;
    memmove(&t->at[i + 1], &t->at[i], (t->n - i) * sizeof(struct granted_dir *));
    t->at[i] = g;
    t->n++;
    t->counts.n_granted++;
    return 0;
}

int grants_take(struct grants *t, const struct requester *by, struct claim claim,
                struct span journal)
{
    struct granted_dir *g = malloc(sizeof(*g));
    int err = -ENOMEM;

    if (g == NULL)
        return err;
    *g = (struct granted_dir){.holder = by->holder,
                              .serial = claim.serial,
                              .epoch = by->epoch,
                              .granted_us = now_us(t),
                              .expiry_us = now_us(t) + DELEGATION_EXPIRY_US,
                              .name = actor_name(actor_of(by))};
    memcpy(g->token, actor_of(by)->token, sizeof(g->token));
    if (buf_set(&g->prefix, claim.prefix) == 0 && buf_set(&g->journal, journal) == 0) {
        pthread_mutex_lock(&t->lock);
        err = insert_locked(t, by, g);
        pthread_mutex_unlock(&t->lock);
    }
    if (err < 0)
        grant_free(g);
    return err;
}

/* Returns the place of the requester's delegation of that directory, or t->n. */
static size_t find_own_locked(const struct grants *t, const struct requester *by,
                              struct span prefix)
{
    size_t i = seek_locked(t, prefix);

    return is_at_locked(t, i, prefix) && is_own(t->at[i], by) ? i : t->n;
}

static enum claim_state renew_locked(struct grants *t, struct granted_dir *g,
                                     const struct requester *by)
{
    if (g->epoch < by->epoch)
        recall_locked(t, g, &(struct requester){0});
    if (g->state == GRANT_EXPIRED ||
        (g->state == GRANT_RECALLED && now_us(t) >= g->recalled_us + RECALL_LIMIT_US))
        return CLAIM_ENDED;
    g->expiry_us = now_us(t) + DELEGATION_EXPIRY_US;
    return g->state == GRANT_HELD ? CLAIM_HELD : CLAIM_RECALLED;
}

enum claim_state grants_renew(struct grants *t, const struct requester *by, struct claim claim)
{
    enum claim_state state = CLAIM_ENDED;
    size_t i;

    pthread_mutex_lock(&t->lock);
    i = find_own_locked(t, by, claim.prefix);
    if (i < t->n && t->at[i]->serial == claim.serial)
        state = renew_locked(t, t->at[i], by);
    pthread_mutex_unlock(&t->lock);
    return state;
}

void grants_return(struct grants *t, const struct requester *by, struct claim claim,
                   struct actor_text *recaller)
{
    size_t i;

    pthread_mutex_lock(&t->lock);
    i = find_own_locked(t, by, claim.prefix);
    if (i < t->n && t->at[i]->serial <= claim.serial) {
        if (t->at[i]->recalled_us != 0)
            *recaller = t->at[i]->recaller;
        remove_locked(t, i);
    }
    pthread_mutex_unlock(&t->lock);
}

/* --- expiry --- */

uint64_t grants_expire(struct grants *t, uint64_t delay_us, struct buf *journal, uint64_t *due_us)
{
    uint64_t holder = 0, now = now_us(t);

    *due_us = UINT64_MAX;
    pthread_mutex_lock(&t->lock);
    for (size_t i = 0; i < t->n; i++) {
        struct granted_dir *g = t->at[i];

        if (g->state != GRANT_EXPIRED && now >= g->expiry_us + delay_us) {
            g->state = GRANT_EXPIRED;
            t->counts.n_expired++;
        }
        *due_us = min_u64(*due_us, g->expiry_us + delay_us);
        if (holder == 0 && g->state == GRANT_EXPIRED &&
            buf_set(journal, buf_span(&g->journal)) == 0)
            holder = g->holder;
    }
    pthread_mutex_unlock(&t->lock);
    return holder;
}

void grants_drop_expired(struct grants *t, uint64_t holder, struct span journal)
{
    pthread_mutex_lock(&t->lock);
    for (size_t i = t->n; i-- > 0;) {
        const struct granted_dir *g = t->at[i];

        if (g->state == GRANT_EXPIRED && g->holder == holder &&
            span_eq(buf_span(&g->journal), journal))
            remove_locked(t, i);
    }
    pthread_mutex_unlock(&t->lock);
}

/* --- status --- */

struct grant_counts grants_counts(struct grants *t)
{
    struct grant_counts counts;

    pthread_mutex_lock(&t->lock);
    counts = t->counts;
    counts.n_held = t->n;
    pthread_mutex_unlock(&t->lock);
    return counts;
}

bool grants_predate(struct grants *t, uint32_t epoch)
{
    bool predates = false;

    pthread_mutex_lock(&t->lock);
    for (size_t i = 0; epoch > 0 && i < t->n; i++)
        predates |= t->at[i]->epoch < epoch;
    pthread_mutex_unlock(&t->lock);
    return predates;
}

void grants_each(struct grants *t, void (*visit)(void *arg, const struct granted_dir *g), void *arg)
{
    pthread_mutex_lock(&t->lock);
    for (size_t i = 0; i < t->n; i++)
        visit(arg, t->at[i]);
    pthread_mutex_unlock(&t->lock);
}
