/* admission.c - finds what a request adds to this node's record, and asks the quotas for room. */
#include <errno.h>

#include "common/proto/encodings/compressed.h"
#include "common/proto/key_class.h"
#include "node/replica/present.h"
#include "node/replica/replica_impl.h"

static bool is_subject(const struct replica_request *rq, struct span *subject)
{
    return quotas_exist(rq->r->quotas) && !(rq->m.flags & (MSG_RESTORE | MSG_EXEMPT)) &&
           usage_subject(rq->m.key, subject);
}

static int refuse(struct replica_request *rq, const struct err *why)
{
    rq->r->n_over_quota++;
    rq->over_quota = true;
    return request_fail(rq, -EDQUOT, "%s", why->msg);
}

static bool is_part(struct span key)
{
    return key_class_of(key) == KEY_PART && key_number(key) != 0;
}

/* Returns 0 if the key cannot be read, which only withholds a credit. */
static int64_t stored_bytes(struct replica *r, struct span key)
{
    struct present p = PRESENT_NONE;
    int64_t n_bytes = present_load(r, key, false, &p) == 0 ? usage_of(key, &p.rec).bytes : 0;

    present_fini(&p);
    return n_bytes;
}

/* True if the stored parts of this part's upload have at most so many bytes. */
static bool parts_fit(struct store *s, struct span part, int64_t room)
{
    uint64_t upload = key_number(part) >> PART_BITS;
    struct buf first = {0};
    struct store_iter *it;
    bool fit;

    if (s->ops->iter_new(s, &it) < 0)
        return false;
    key_derive(&first, KEY_PART, upload << PART_BITS, (struct span){0});
    for (s->ops->iter_seek(it, buf_span(&first)); s->ops->iter_valid(it); s->ops->iter_next(it)) {
        struct span key = s->ops->iter_key(it);
        struct record rec;

        if (!is_part(key) || key_number(key) >> PART_BITS != upload)
            break;
        if (record_decode(s->ops->iter_record(it), key, &rec) == 0)
            room -= usage_of(key, &rec).bytes;
    }
    fit = room >= 0 && first.err == 0 && s->ops->iter_err(it) == 0;
    s->ops->iter_free(it);
    buf_fini(&first);
    return fit;
}

/* The parts of an S3 upload are placed like their object, so this replica has all of them. */
static int admit_part(struct replica_request *rq, struct span object, struct demand *d,
                      struct err *why)
{
    d->credit = stored_bytes(rq->r, object);
    if (quotas_admit(rq->r->quotas, object, d, why) == 0)
        return 0;
    d->is_covered = parts_fit(rq->r->opts.store, rq->m.key, d->credit - d->more.bytes);
    return quotas_admit(rq->r->quotas, object, d, why);
}

int admission_check_accept(struct replica_request *rq)
{
    const struct message *m = &rq->m;
    struct present before = PRESENT_NONE;
    struct demand demand;
    struct span subject;
    struct err why;
    int err;

    if (!is_subject(rq, &subject))
        return 0;
    /* Most writes would fit even if the key were new, and then the store need not be asked. */
    demand = usage_demand(m->key, &before.rec, &m->record);
    demand.source = (struct span){0}; /* the receipt may be an old one */
    if (quotas_admit(rq->r->quotas, subject, &demand, &why) == 0)
        return 0;
    err = present_load(rq->r, m->key, false, &before);
    if (err < 0)
        return replica_fail_load(rq, err);
    if (before.state == PRESENT_WHOLE && ballot_cmp(m->record.version, before.rec.version) > 0) {
        demand = usage_demand(m->key, &before.rec, &m->record);
        err = is_part(m->key) ? admit_part(rq, subject, &demand, &why)
                              : quotas_admit(rq->r->quotas, subject, &demand, &why);
    }
    present_fini(&before);
    return err < 0 ? refuse(rq, &why) : 0;
}

void admission_expect_blocks(struct replica_request *rq)
{
    struct span subject;

    if (quotas_exist(rq->r->quotas) && usage_subject(rq->m.key, &subject))
        (void)quotas_admit_blocks(rq->r->quotas, subject, 0,
                                  usage_of(rq->m.key, &rq->m.record).bytes, rq->arrived_us, NULL);
}

/* staging_store() rejects a malformed list. */
static int64_t data_len(struct span encoded)
{
    struct block_list list;
    struct block b;
    int64_t len = 0;

    if (block_list_open(encoded, &list) < 0)
        return 0;
    while (block_list_next(&list, &b))
        len += b.ref.level == 0 ? (int64_t)block_plain_len(&b) : 0;
    return len;
}

int admission_check_stage(struct replica_request *rq)
{
    struct span subject;
    struct err why;
    int64_t credit;
    int err;

    if (!is_subject(rq, &subject))
        return 0;
    if (rq->m.flags & MSG_FIRST)
        quotas_begin_upload(rq->r->quotas, subject);
    credit = stored_bytes(rq->r, rq->m.key);
    if (is_part(rq->m.key))
        credit += stored_bytes(rq->r, subject);
    err = quotas_admit_blocks(rq->r->quotas, subject, data_len(request_body(rq)), credit,
                              rq->arrived_us, &why);
    return err < 0 ? refuse(rq, &why) : 0;
}
