/* admission.c - finds what a request adds to this node's record, and asks the quotas for room. */
#include <errno.h>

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
        err = quotas_admit(rq->r->quotas, subject, &demand, &why);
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
        len += b.ref.level == 0 ? (int64_t)b.bytes.len : 0;
    return len;
}

int admission_check_stage(struct replica_request *rq)
{
    struct present before = PRESENT_NONE;
    struct span subject;
    struct err why;
    int err;

    if (!is_subject(rq, &subject))
        return 0;
    if (rq->m.flags & MSG_FIRST)
        quotas_begin_upload(rq->r->quotas, subject);
    err = present_load(rq->r, rq->m.key, false, &before);
    if (err < 0)
        return replica_fail_load(rq, err);
    err = quotas_admit_blocks(rq->r->quotas, subject, data_len(request_body(rq)),
                              usage_of(rq->m.key, &before.rec).bytes, rq->arrived_us, &why);
    present_fini(&before);
    return err < 0 ? refuse(rq, &why) : 0;
}
