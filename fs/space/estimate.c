/* estimate.c - reconciles the mount's own changes with the usage that nodes report. */
#include "fs/space/estimate.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

/* The changes of some period. Neither amount is negative. */
struct period {
    struct usage added, freed;
    uint64_t last_us; /* of its latest change; 0: it has none */
};

/* Changes go to `current`, so that `previous` can age while the mount stays busy. */
struct account {
    struct pending_usage pending;
    struct period current, previous;
};

static const struct usage nothing;

static struct account *account_of(const struct estimate *e, const struct usage_row *quota)
{
    assert(quota >= e->quotas.rows && quota < e->quotas.rows + e->quotas.n);
    return &e->accounts[quota - e->quotas.rows];
}

int estimate_init(struct estimate *e, struct usage_table *report)
{
    struct account *accounts = calloc(report->n + 1, sizeof(*accounts));

    if (accounts == NULL)
        return -ENOMEM;
    *e = (struct estimate){*report, accounts};
    *report = (struct usage_table){0};
    return 0;
}

void estimate_fini(struct estimate *e)
{
    usage_table_fini(&e->quotas);
    free(e->accounts);
    e->accounts = NULL;
}

struct usage_row *estimate_next(const struct estimate *e, const struct usage_change *change,
                                const struct usage_row *inner)
{
    struct usage_row *quota = NULL;
    struct span subject;

    if (inner != NULL)
        quota = inner->outer;
    else if (e->quotas.n > 0 && usage_subject(change->key, &subject))
        quota = usage_table_innermost(&e->quotas, subject);
    if (quota != NULL && change->from.len > 0 && span_has_prefix(change->from, quota->prefix))
        return NULL;
    return quota;
}

struct usage_row estimate_total(const struct estimate *e, const struct usage_row *quota)
{
    struct usage_row total = *quota;

    total.used = usage_plus(usage_max(quota->used, nothing), account_of(e, quota)->pending.dirty);
    return total;
}

void estimate_add_change(struct estimate *e, const struct usage_change *change, uint64_t now_us)
{
    for (struct usage_row *q = NULL; (q = estimate_next(e, change, q)) != NULL;) {
        struct period *p = &account_of(e, q)->current;

        q->used = usage_plus(q->used, change->amount);
        p->added = usage_plus(p->added, usage_max(change->amount, nothing));
        p->freed = usage_minus(p->freed, usage_min(change->amount, nothing));
        p->last_us = now_us;
    }
}

void estimate_add_pending(struct estimate *e, struct span key, struct pending_usage more)
{
    const struct usage_change change = {.key = key};

    for (struct usage_row *q = NULL; (q = estimate_next(e, &change, q)) != NULL;) {
        struct pending_usage *p = &account_of(e, q)->pending;

        p->dirty = usage_plus(p->dirty, more.dirty);
        p->committing = usage_plus(p->committing, more.committing);
        assert(p->dirty.bytes >= p->committing.bytes && p->committing.bytes >= 0);
    }
}

static void keep_recent_periods(struct account *a, const struct account *old, uint64_t since_us)
{
    if (old->previous.last_us > since_us) {
        a->previous = old->previous;
        a->current = old->current;
    } else if (old->current.last_us > since_us) {
        a->previous = old->current;
    }
}

static struct usage lower_bound(const struct account *a, struct usage reported)
{
    struct usage freed = usage_plus(a->current.freed, a->previous.freed);

    return usage_minus(reported, usage_plus(freed, a->pending.committing));
}

static struct usage upper_bound(const struct account *a, struct usage reported)
{
    return usage_plus(reported, usage_plus(a->current.added, a->previous.added));
}

void estimate_inherit(struct estimate *e, const struct estimate *old, struct report_coverage c)
{
    for (size_t i = 0; i < e->quotas.n; i++) {
        struct usage_row *quota = &e->quotas.rows[i];
        const struct usage_row *expected = usage_table_find(&old->quotas, quota->prefix);
        struct account *a = account_of(e, quota);
        struct usage reported = quota->used;

        /* A report that agrees with the estimate has caught up with all changes. */
        if (expected == NULL ||
            (c.is_all_stored && usage_is_zero(usage_minus(reported, expected->used))))
            continue;
        keep_recent_periods(a, account_of(old, expected), c.until_us);
        quota->used = usage_max(expected->used, lower_bound(a, reported));
        if (c.is_counted)
            quota->used = usage_min(quota->used, upper_bound(a, reported));
    }
}
