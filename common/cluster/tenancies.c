/* tenancies.c - each tenancy is one register, which is changed only by conditional writes. */
#include "common/cluster/tenancies.h"

#include <errno.h>
#include <string.h>
#include <sys/random.h>

#include "common/client/journal/journal.h"
#include "common/lock/keys.h"

/* --- reading --- */

int tenancies_read(struct tenancies *t, struct span tree, struct stored_tenancy *out)
{
    struct read_args args = {.want_value = true,
                             .length = READ_ALL,
                             .timeout_ms = t->timeout_ms,
                             .caching = CACHE_NEVER};
    struct read_result res = {0};
    struct buf key = {0};
    int err;

    key_of_tenancy(&key, tree);
    args.key = buf_span(&key);
    err = key.err < 0 ? key.err : cluster_read(t->cluster, &args, t->waiter, &res);
    if (err < 0)
        t->why = res.why;
    else if (!record_is_live(&res.rec.rec))
        err = -ENOENT;
    else if (tenancy_decode(value_span(res.value), &out->tenancy) < 0)
        err = err_set(&t->why, -EBADMSG, "the record of a tree's holder is malformed");
    out->seq = res.rec.rec.seq;
    read_result_fini(&res);
    buf_fini(&key);
    return err;
}

static int visit_one(struct tenancies *t, struct span tree, tenancy_visit_fn *visit, void *arg)
{
    struct stored_tenancy found;
    int err = tenancies_read(t, tree, &found);

    if (err < 0)
        return err == -ENOENT ? 0 : err;
    return visit(arg, tree, &found);
}

static int visit_listed(struct tenancies *t, struct span prefix, tenancy_visit_fn *visit, void *arg)
{
    struct list_args args = {
        .prefix = prefix, .limit = LIST_LIMIT_DEFAULT, .timeout_ms = t->timeout_ms};
    struct list_result page = {0};
    int err;

    do {
        struct list_result last = page;
        struct cursor entries;
        struct entry e;

        args.start_after = buf_span(&last.next);
        err = cluster_list(t->cluster, &args, t->waiter, &page);
        list_result_fini(&last);
        if (err < 0)
            t->why = page.why;
        entries = cursor_of(buf_span(&page.entries));
        while (err == 0 && entry_next(&entries, &e) > 0)
            err = visit_one(t, key_tree(e.key), visit, arg);
    } while (err == 0 && page.more);
    list_result_fini(&page);
    return err;
}

int tenancies_visit(struct tenancies *t, struct span tree, tenancy_visit_fn *visit, void *arg)
{
    struct buf prefix = {0};
    int err;

    buf_add_span(&prefix, key_rules(KEY_TENANCY)->prefix);
    buf_add_span(&prefix, tree);
    err = prefix.err < 0 ? prefix.err : visit_listed(t, buf_span(&prefix), visit, arg);
    buf_fini(&prefix);
    while (err == 0 && tree.len > 0) {
        tree = key_parent(tree);
        err = visit_one(t, tree, visit, arg);
    }
    return err;
}

/* --- writing --- */

struct change {
    enum { CHANGE_BEGIN, CHANGE_RENEW, CHANGE_EVICT, CHANGE_REVOKE, CHANGE_DELETE } kind;
    struct tenancy tenancy;
    uint64_t seq;    /* CHANGE_REVOKE: the seq that the record must still have */
    uint64_t new_id; /* for CHANGE_EVICT */
};

static bool is_allowed(const struct change *c, const struct record *cur, struct span value)
{
    struct tenancy stored;

    if (!record_is_live(cur))
        return c->kind == CHANGE_BEGIN;
    if (tenancy_decode(value, &stored) < 0 || stored.id != c->tenancy.id)
        return false;
    if (c->kind == CHANGE_REVOKE)
        return cur->seq == c->seq;
    return (stored.state == TENANCY_REVOKED) == (c->tenancy.state == TENANCY_REVOKED);
}

static int edit_delete(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    (void)ctx, (void)cur, (void)cur_value;
    next->rec.flags = RECORD_TOMBSTONE;
    return 0;
}

static int edit_change(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    const struct change *c = ctx;
    struct tenancy tenancy = c->tenancy;
    struct buf value = {0};
    int err;

    if (!is_allowed(c, cur, value_span(cur_value)))
        return -ESTALE;
    if (c->kind == CHANGE_DELETE)
        return edit_delete(NULL, cur, cur_value, next);
    if (c->kind == CHANGE_EVICT) { /* the stored tenancy may name newer leases than our copy */
        (void)tenancy_decode(value_span(cur_value), &tenancy);
        tenancy.id = c->new_id;
        tenancy.state = TENANCY_CLOSING;
    }
    tenancy_encode(&value, &tenancy);
    err = value.err < 0 ? value.err : value_copy(buf_span(&value), &next->value);
    buf_fini(&value);
    return err;
}

static int write_key(struct tenancies *t, struct span key, edit_fn *edit, void *ctx)
{
    struct write_args args = {
        .key = key, .edit = edit, .ctx = ctx, .want_value = true, .timeout_ms = t->timeout_ms};
    struct write_result res = {0};
    int err = cluster_write(t->cluster, &args, t->waiter, &res);

    if (err < 0)
        t->why = res.why;
    write_result_fini(&res);
    return err;
}

static int apply(struct tenancies *t, struct span tree, struct change change)
{
    struct buf key = {0};
    int err;

    key_of_tenancy(&key, tree);
    err = key.err < 0 ? key.err : write_key(t, buf_span(&key), edit_change, &change);
    buf_fini(&key);
    return err;
}

/* --- a tenancy's leases and journal --- */

static int edit_renew_lease(void *ctx, const struct record *cur, struct value cur_value,
                            struct draft *next)
{
    (void)ctx, (void)cur_value;
    next->same_value = true;
    return record_is_live(cur) ? 0 : -ESTALE;
}

static int write_lease(struct tenancies *t, uint64_t lease, edit_fn *edit)
{
    struct lock_key room;

    return lease == 0 ? 0
                      : write_key(t, lock_key_make(LOCK_LEASE_PREFIX, lease, &room), edit, NULL);
}

struct settling {
    struct client *client;
    struct buf journal;
};

static struct op *start_settling(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    const struct settling *s = ctx;

    (void)c;
    return journal_settle(s->client, buf_span(&s->journal), done, arg);
}

static int settle_journal(struct tenancies *t, struct span tree)
{
    struct settling s = {.client = cluster_unfenced_client(t->cluster)};
    int err;

    key_of_journal(&s.journal, tree, 0);
    err = s.journal.err < 0 ? s.journal.err
                            : cluster_run(t->cluster, start_settling, &s, t->waiter, &t->why);
    buf_fini(&s.journal);
    return err;
}

/* --- the life of a tenancy --- */

int tenancies_begin(struct tenancies *t, struct span tree, const struct tenancy *own)
{
    return apply(t, tree, (struct change){.kind = CHANGE_BEGIN, .tenancy = *own});
}

int tenancies_renew(struct tenancies *t, struct span tree, const struct tenancy *own)
{
    int err = apply(t, tree, (struct change){.kind = CHANGE_RENEW, .tenancy = *own});

    return err < 0 ? err : write_lease(t, own->tree_lease, edit_renew_lease);
}

/* The record is deleted last, so that the next mount can finish these steps. */
int tenancies_release(struct tenancies *t, struct span tree, const struct tenancy *own)
{
    int err = own->tree_lease != 0 ? settle_journal(t, tree) : 0;

    if (err == 0)
        err = write_lease(t, own->tree_lease, edit_delete);
    return err < 0 ? err : apply(t, tree, (struct change){.kind = CHANGE_DELETE, .tenancy = *own});
}

int tenancies_revoke(struct tenancies *t, struct span tree, const struct stored_tenancy *read)
{
    struct change change = {.kind = CHANGE_REVOKE, .tenancy = read->tenancy, .seq = read->seq};
    int err = 0;

    change.tenancy.state = TENANCY_REVOKED;
    if (read->tenancy.state != TENANCY_REVOKED)
        err = apply(t, tree, change);
    if (err == 0)
        err = write_lease(t, change.tenancy.lock_lease, edit_delete);
    return err < 0 ? err : tenancies_release(t, tree, &change.tenancy);
}

/*
 * Eviction must not set TENANCY_REVOKED. Standbys would take over at once, while a holder that is
 * cut off may still be writing.
 */
int tenancies_evict(struct tenancies *t, struct span tree, struct tenancy *holder)
{
    struct change change = {.kind = CHANGE_EVICT, .tenancy = *holder};
    int err;

    if (holder->state == TENANCY_REVOKED)
        return 0;
    if (getentropy(&change.new_id, sizeof(change.new_id)) < 0)
        return err_set(&t->why, -EIO, "cannot draw a random id: %s", strerror(errno));
    err = apply(t, tree, change);
    if (err == 0)
        holder->id = change.new_id;
    return err;
}
