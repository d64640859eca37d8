/* quotas.c - the table of quotas, its ledgers and its uploads, under one lock. */
#include "node/replica/tables/quotas.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/client/usage/room.h"
#include "common/proto/key_class.h"
#include "common/proto/links.h"
#include "node/replica/tables/ledger.h"
#include "node/replica/tables/uploads.h"

struct quotas {
    unsigned self;
    _Atomic bool exist; /* spares a cluster without quotas the lock */
    _Atomic uint64_t serial;
    _Atomic bool has_new_crossing;

    pthread_mutex_t lock; /* guards the rest */
    struct usage_table table;
    bool is_counted; /* the use of all its rows has been whole at some time */
    /* Both are of the table's prefixes, or NULL. A walk is still filling the second. */
    struct ledger *ledger, *fresh;
    struct uploads uploads;
};

int quotas_new(unsigned self, struct quotas **out)
{
    struct quotas *q = calloc(1, sizeof(*q));

    if (q == NULL)
        return -ENOMEM;
    q->self = self;
    pthread_mutex_init(&q->lock, NULL);
    *out = q;
    return 0;
}

void quotas_free(struct quotas *q)
{
    if (q == NULL)
        return;
    ledger_free(q->ledger);
    ledger_free(q->fresh);
    usage_table_fini(&q->table);
    pthread_mutex_destroy(&q->lock);
    free(q);
}

/* --- the table -------------------------------------------------------------------------------- */

bool quotas_install(struct quotas *q, struct usage_table *table)
{
    size_t n_kept = 0;
    bool are_new;

    pthread_mutex_lock(&q->lock);
    for (size_t i = 0; i < table->n; i++) {
        const struct usage_row *old = usage_table_find(&q->table, table->rows[i].prefix);

        table->rows[i].used = old != NULL ? old->used : (struct usage){0};
        n_kept += old != NULL;
    }
    are_new = n_kept != table->n || n_kept != q->table.n;
    if (are_new) {
        ledger_free(q->ledger);
        ledger_free(q->fresh);
        q->ledger = q->fresh = NULL;
    }
    q->is_counted = table->n == 0 || (q->is_counted && n_kept == table->n);
    q->uploads.n = 0;
    usage_table_fini(&q->table);
    q->table = *table;
    q->exist = table->n > 0;
    q->serial = table->serial;
    pthread_mutex_unlock(&q->lock);
    *table = (struct usage_table){0};
    return are_new && q->exist;
}

uint64_t quotas_serial(const struct quotas *q)
{
    return q->serial;
}

bool quotas_exist(const struct quotas *q)
{
    return q->exist;
}

bool quotas_get(struct quotas *q, struct span prefix, struct usage_table *out)
{
    bool is_counted;

    pthread_mutex_lock(&q->lock);
    out->serial = q->table.serial;
    for (size_t i = 0; i < q->table.n; i++) {
        const struct usage_row *row = &q->table.rows[i];

        if (span_has_prefix(row->prefix, prefix) || span_has_prefix(prefix, row->prefix))
            usage_table_add(out, *row);
    }
    is_counted = q->is_counted;
    pthread_mutex_unlock(&q->lock);
    return is_counted;
}

/* --- hard links ------------------------------------------------------------------------------- */

bool quotas_is_crossing(struct quotas *q, struct span key, const struct record *rec)
{
    struct span home;
    bool crosses;

    if (!record_is_alias(rec) || key_is_internal(key) ||
        !usage_subject(record_alias(rec).home, &home))
        return false;
    pthread_mutex_lock(&q->lock);
    crosses = usage_table_innermost(&q->table, key) != usage_table_innermost(&q->table, home);
    pthread_mutex_unlock(&q->lock);
    return crosses;
}

bool quotas_take_crossing(struct quotas *q)
{
    return atomic_exchange(&q->has_new_crossing, false);
}

/* --- counting --------------------------------------------------------------------------------- */

static void book_locked(struct quotas *q, struct ledger *ledger, struct span key,
                        const struct usage_row *quota, struct usage change)
{
    struct usage *counters = quota != NULL ? ledger_row(ledger, key) : NULL;

    for (; counters != NULL && quota != NULL; quota = quota->outer)
        counters[quota - q->table.rows] = usage_plus(counters[quota - q->table.rows], change);
}

void quotas_note_change(struct quotas *q, const struct ring *ring, struct span key,
                        const struct record *from, const struct record *to)
{
    struct usage_row *quota;
    struct usage change;
    struct span subject;

    if (!q->exist || !usage_subject(key, &subject))
        return;
    if (quotas_is_crossing(q, key, to))
        q->has_new_crossing = true;
    change = usage_minus(usage_of(key, to), usage_of(key, from));
    pthread_mutex_lock(&q->lock);
    quota = usage_table_innermost(&q->table, subject);
    book_locked(q, q->ledger, key, quota, change);
    book_locked(q, q->fresh, key, quota, change);
    if (record_is_tree(to) && !block_ref_eq(from->root, to->root))
        uploads_commit(&q->uploads, subject, (int64_t)to->size);
    /* What a ring change copies here or erases is no change to the cluster. */
    if (quota != NULL && ring_is_replica(ring, key, q->self))
        for (; quota != NULL; quota = quota->outer)
            quota->used = usage_plus(quota->used, change);
    pthread_mutex_unlock(&q->lock);
}

int quotas_begin_count(struct quotas *q, const struct ring *ring)
{
    int err = 0;

    pthread_mutex_lock(&q->lock);
    if (q->exist) {
        q->fresh = ledger_new(ring, q->self, q->table.n);
        err = q->fresh != NULL ? 0 : -ENOMEM;
    }
    pthread_mutex_unlock(&q->lock);
    return err;
}

void quotas_count(struct quotas *q, struct span key, const struct record *rec)
{
    struct span subject;

    if (!q->exist || !record_is_live(rec) || !usage_subject(key, &subject))
        return;
    if (quotas_is_crossing(q, key, rec))
        q->has_new_crossing = true;
    pthread_mutex_lock(&q->lock);
    book_locked(q, q->fresh, key, usage_table_innermost(&q->table, subject), usage_of(key, rec));
    pthread_mutex_unlock(&q->lock);
}

void quotas_end_count(struct quotas *q, bool is_whole)
{
    pthread_mutex_lock(&q->lock);
    ledger_free(is_whole ? q->ledger : q->fresh);
    if (is_whole)
        q->ledger = q->fresh;
    q->fresh = NULL;
    pthread_mutex_unlock(&q->lock);
}

bool quotas_has_count(struct quotas *q, const struct ring *ring)
{
    bool has;

    pthread_mutex_lock(&q->lock);
    has = ledger_is_of(q->ledger, ring);
    pthread_mutex_unlock(&q->lock);
    return has;
}

/* Makes a row for each quota, with the share of the ledger's sets of that ring, if it is one. */
static void list_share_locked(struct quotas *q, const struct ring *ring, struct span earlier,
                              struct usage_table *out)
{
    for (size_t i = 0; i < q->table.n; i++)
        usage_table_add(out, (struct usage_row){.prefix = q->table.rows[i].prefix});
    if (out->err == 0 && ledger_is_of(q->ledger, ring))
        ledger_sum(q->ledger, earlier, out);
}

bool quotas_get_share(struct quotas *q, uint64_t serial, const struct ring *ring,
                      struct span earlier, struct usage_table *out)
{
    bool has;

    pthread_mutex_lock(&q->lock);
    has = q->table.serial == serial && ledger_is_of(q->ledger, ring);
    if (has)
        list_share_locked(q, ring, earlier, out);
    pthread_mutex_unlock(&q->lock);
    return has;
}

void quotas_set_use(struct quotas *q, struct quota_census census)
{
    struct usage_table own = {0};

    pthread_mutex_lock(&q->lock);
    list_share_locked(q, census.own, (struct span){0}, &own);
    census.is_whole &= own.err == 0 && (census.own == NULL || ledger_is_of(q->ledger, census.own));
    for (size_t i = 0; own.err == 0 && i < own.n; i++) {
        struct usage_row *quota = &q->table.rows[i];
        const struct usage_row *others = usage_table_find(census.others, quota->prefix);
        struct usage sum = own.rows[i].used;

        if (others != NULL)
            sum = usage_plus(sum, others->used);
        quota->used = census.is_whole ? sum : usage_max(sum, quota->used);
    }
    q->is_counted |= census.is_whole;
    pthread_mutex_unlock(&q->lock);
    usage_table_fini(&own);
}

/* --- admission -------------------------------------------------------------------------------- */

/*
 * An upload that its old object covers also ignores the parts of other uploads, so that all objects
 * of a full quota can be replaced at once. Twice the limit suffices for that.
 */
static int check_demand(struct usage_row quota, const struct demand *d, struct err *why)
{
    bool is_within = d->source.len > 0 && span_has_prefix(d->source, quota.prefix);

    quota.used.bytes -= d->credit;
    if (d->is_covered && quota.limit.bytes != QUOTA_NO_LIMIT)
        quota.used.bytes -= quota.limit.bytes;
    return quota_check_room(&quota, is_within ? d->more_within : d->more, why);
}

int quotas_admit(struct quotas *q, struct span subject, const struct demand *d, struct err *why)
{
    const struct usage_row *quota;
    int err = 0;

    pthread_mutex_lock(&q->lock);
    quota = usage_table_innermost(&q->table, subject);
    for (; err == 0 && quota != NULL; quota = quota->outer)
        err = check_demand(*quota, d, why);
    pthread_mutex_unlock(&q->lock);
    return err;
}

void quotas_begin_upload(struct quotas *q, struct span subject)
{
    pthread_mutex_lock(&q->lock);
    uploads_forget(&q->uploads, subject);
    pthread_mutex_unlock(&q->lock);
}

int quotas_admit_blocks(struct quotas *q, struct span subject, int64_t n_bytes, int64_t credit,
                        uint64_t now_us, struct err *why)
{
    const struct usage_row *quota;
    int err = 0;

    pthread_mutex_lock(&q->lock);
    quota = usage_table_innermost(&q->table, subject);
    if (quota != NULL) {
        struct upload_charge *c = uploads_touch(&q->uploads, subject, quota, now_us);

        c->staged += n_bytes;
        c->credit = credit > c->credit ? credit : c->credit;
        for (; err == 0 && quota != NULL && n_bytes > 0 && c->staged > c->credit;
             quota = quota->outer)
            err = quota_check_room(quota, (struct usage){uploads_charge(&q->uploads, c, quota), 0},
                                   why);
        if (err < 0)
            c->staged -= n_bytes;
        if (err == 0 || c->refused_us == 0)
            c->refused_us = err < 0 ? now_us : 0;
    }
    pthread_mutex_unlock(&q->lock);
    return err;
}
