/* rehoming.c - finds the aliases that cross a quota, and has the client resolve them. */
#include "node/upkeep/rehoming.h"

#include "common/base/minmax.h"
#include "common/proto/links.h"
#include "node/replica/tables/walk_cost.h"

#define PASS_PAUSE_US 1000000U
#define REST_FACTOR 32U /* work that moves no file is followed by a pause so many times as long */

static void on_found(void *keys, struct span key, const struct record *rec)
{
    (void)rec;
    buf_bytes16(keys, key);
}

/* A resolving READ of a file's last alias moves the file there (common/client/link/reclaim.c). */
static int resolve(struct rehoming *r, struct span key, struct bg_step *step)
{
    struct read_args args = {.key = key, .raw = true, .resolve = true, .resort = RESORT_TO_NOTHING};
    struct read_result res = {0};
    uint64_t begun_us = clock_now_us();
    int err = cluster_read(r->cluster, &args, r->waiter, &res);

    if (err < 0) {
        step->why = res.why;
    } else if (record_is_alias(&res.rec.rec)) {
        r->needs_pass = true;
        step->pause_us += REST_FACTOR * (clock_now_us() - begun_us);
    } else {
        step->n_done++;
    }
    read_result_fini(&res);
    return err;
}

static int handle_page(struct rehoming *r, struct bg_step *step)
{
    uint64_t begun_us = clock_now_us();
    struct buf keys = {0};
    int err = replica_find_crossing_aliases(r->replica, &r->pos, on_found, &keys);

    step->pause_us = REST_FACTOR * (clock_now_us() - begun_us);
    if (err == 0)
        err = keys.err;
    for (struct cursor c = cursor_of(buf_span(&keys)); err == 0 && cursor_left(&c) > 0;)
        err = resolve(r, cursor_bytes16(&c), step);
    buf_fini(&keys);
    return err;
}

int rehoming_step(struct rehoming *r, struct bg_step *step)
{
    struct quotas *quotas = replica_quotas(r->replica);
    int err;

    step->pause_us = quotas_exist(quotas) ? PASS_PAUSE_US : BG_UNTIL_WOKEN;
    if (!quotas_exist(quotas) || !replica_votes(r->replica))
        return BG_IDLE;
    if (r->pos.len == 0) {
        bool is_due = walk_is_due(replica_walk_cost(r->replica), 0, r->walked_us, clock_now_us());

        if (!quotas_take_crossing(quotas) && !(r->needs_pass && is_due))
            return BG_IDLE;
        r->needs_pass = false;
        r->walked_us = clock_now_us();
    }
    err = handle_page(r, step);
    r->needs_pass |= err < 0;
    if (err == 0 && r->pos.len > 0)
        return BG_WORKING;
    step->pause_us = max_u64(step->pause_us, PASS_PAUSE_US);
    return err < 0 ? err : BG_IDLE;
}

void rehoming_fini(struct rehoming *r)
{
    buf_fini(&r->pos);
}
