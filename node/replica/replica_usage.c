/* replica_usage.c - USAGE: the quotas, this node's share of them, and a page of its directories. */
#include <errno.h>
#include <string.h>

#include "common/proto/key_class.h"
#include "node/replica/replica_impl.h"
#include "node/replica/scan.h"
#include "node/replica/tables/ledger.h"

#define PAGE_KEYS 16384U /* some 10 ms */
#define PAGE_LEN_MAX (1U << 20)

struct page {
    const struct replica_request *rq;
    struct usage_table *directories;
    size_t len; /* about that of their encoding */
};

/* Returns the deepest directory of the key that the request tells apart. */
static struct span directory_of(const struct message *m, struct span key)
{
    size_t len = m->key.len;

    for (uint32_t level = 0; level < m->depth; level++) {
        const uint8_t *slash = memchr(key.data + len, '/', key.len - len);

        if (slash == NULL)
            break;
        len = (size_t)(slash - key.data) + 1;
    }
    return span_of(key.data, len);
}

static bool has_file_elsewhere(const struct record *rec, struct span prefix)
{
    return record_is_alias(rec) && !span_has_prefix(key_placed_as(rec->links.home), prefix);
}

/* -EBADMSG: the record is corrupt, so another replica should be asked. */
static int count_key(struct page *p, struct span key, struct span encoded)
{
    const struct message *m = &p->rq->m;
    const struct ring *ring = p->rq->layout->ring;
    struct usage_table *t = p->directories;
    struct usage_row row = {0};
    struct span subject;
    struct record rec;
    int err;

    if (!usage_subject(key, &subject) || !span_has_prefix(subject, m->key) ||
        !ledger_counts(ring, ring_replicas(ring, key), p->rq->r->opts.self, m->earlier))
        return 0;
    err = record_decode(encoded, key, &rec);
    if (err < 0)
        return err;
    t->serial += has_file_elsewhere(&rec, m->key);
    row.prefix = directory_of(m, subject);
    row.used = usage_of(key, &rec);
    if (t->n > 0 && span_eq(t->rows[t->n - 1].prefix, row.prefix)) {
        t->rows[t->n - 1].used = usage_plus(t->rows[t->n - 1].used, row.used);
    } else if (!usage_is_zero(row.used)) {
        usage_table_add(t, row);
        p->len += sizeof(row) + row.prefix.len;
    }
    return t->err;
}

/*
 * Moves on to a key that may be charged to the prefix: a home, a part, or a user's key with it.
 * False: there is none.
 */
static bool seek_charged(struct store *s, struct store_iter *it, struct span prefix)
{
    const struct span ranges[] = {key_rules(KEY_HOME)->prefix, key_rules(KEY_PART)->prefix, prefix};

    for (size_t i = 0; i < sizeof(ranges) / sizeof(ranges[0]); i++) {
        struct span start = ranges[i].len > 0 ? ranges[i] : span_str("\1");

        if (s->ops->iter_valid(it) && span_cmp(s->ops->iter_key(it), start) < 0)
            s->ops->iter_seek(it, start);
        if (s->ops->iter_valid(it) && span_has_prefix(s->ops->iter_key(it), ranges[i]))
            return true;
    }
    return false;
}

/* next: the last key of the page; empty at the end. */
static int scan_directories(const struct replica_request *rq, struct usage_table *out,
                            struct buf *next)
{
    struct store *s = rq->r->opts.store;
    struct page page = {.rq = rq, .directories = out};
    struct store_iter *it;
    int err = s->ops->iter_new(s, &it);

    if (err < 0)
        return err;
    err = scan_seek_above(s, it, rq->m.start_after);
    for (unsigned n = 1; err == 0 && next->len == 0 && seek_charged(s, it, rq->m.key); n++) {
        err = count_key(&page, s->ops->iter_key(it), s->ops->iter_record(it));
        if (n == PAGE_KEYS || page.len >= PAGE_LEN_MAX)
            buf_add_span(next, s->ops->iter_key(it));
        s->ops->iter_next(it);
    }
    if (err == 0)
        err = next->err < 0 ? next->err : s->ops->iter_err(it);
    s->ops->iter_free(it);
    usage_table_sort(out);
    return err;
}

int replica_usage(struct replica_request *rq, struct reply *out)
{
    struct replica *r = rq->r;
    const struct message *m = &rq->m;
    struct answer a = {.kind = ANS_USAGE, .counted = true};
    struct usage_table table = {0};
    struct buf next = {0};
    int err = 0;

    if (m->serial > quotas_serial(r->quotas))
        replica_note_quotas(r);
    if (m->question == USAGE_TOTALS)
        a.counted = quotas_get(r->quotas, m->key, &table);
    else if (m->question == USAGE_OF_QUOTAS)
        a.counted = quotas_get_share(r->quotas, m->serial, rq->layout->ring, m->earlier, &table);
    else
        err = scan_directories(rq, &table, &next);
    a.more = next.len > 0;
    a.next = buf_span(&next);
    if (err == 0)
        err = replica_answer(rq, (struct span){0}, &a, out);
    if (err == 0) {
        usage_table_encode(&out->head, &table);
        err = out->head.err;
    }
    usage_table_fini(&table);
    buf_fini(&next);
    return err < 0 ? request_fail(rq, err, "cannot count the usage: %s", strerror(-err)) : 0;
}

void replica_note_quotas(struct replica *r)
{
    if (r->opts.on_quotas != NULL)
        r->opts.on_quotas(r->opts.on_damage_arg);
}

struct quotas *replica_quotas(struct replica *r)
{
    return r->quotas;
}

uint64_t replica_n_over_quota(const struct replica *r)
{
    return r->n_over_quota;
}
