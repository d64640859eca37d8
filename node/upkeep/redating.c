/* redating.c - passes over the store until none finds a record that is dated in the future. */
#include "node/upkeep/redating.h"

#include <errno.h>
#include <inttypes.h>

#include "common/base/log.h"
#include "node/replica/era.h"

#define IDLE_US 2000000U
#define STEP_PAUSE_US 20000U
#define KEY_PAUSE_US 1000U
#define PASS_PAUSE_US 5000000U
/* The second pass finds what was written while the other nodes had not yet entered the era. */
#define PASSES 2U
#define CLOCK_ERROR_US 1000000U

static void on_found(void *arg, struct span key, const struct record *rec)
{
    struct redating *r = arg;

    (void)rec;
    buf_bytes16(&r->keys, key);
    r->n_found++;
}

static void drop_keys(struct redating *r)
{
    buf_fini(&r->keys);
    r->keys_done_len = 0;
}

/* A key that fails is left to the next pass. */
static int store_next_key(struct redating *r, struct bg_step *step)
{
    struct cursor c = cursor_of(buf_span(&r->keys));
    struct settle_args args = {.above = r->era};
    struct write_result res;
    int err;

    (void)cursor_bytes(&c, r->keys_done_len);
    args.key = cursor_bytes16(&c);
    err = cluster_settle(r->cluster, &args, r->waiter, &res);
    r->n_stored += err == 0;
    step->n_done += err == 0;
    step->why = res.why;
    write_result_fini(&res);
    r->keys_done_len = r->keys.len - cursor_left(&c);
    if (cursor_left(&c) == 0)
        drop_keys(r);
    return err;
}

static void end_pass(struct redating *r)
{
    if (r->n_found == 0)
        r->n_passes--;
    if (r->n_stored > 0)
        log_event(EVENT_VERSIONS_REDATED, "keys=%" PRIu64, r->n_stored);
    r->n_found = r->n_stored = 0;
}

static void follow_era(struct redating *r)
{
    uint64_t era = era_current(r->replica);
    uint32_t epoch = replica_layout(r->replica)->epoch;

    if (era == r->era && epoch == r->epoch)
        return;
    r->era = era;
    r->epoch = epoch;
    r->n_passes = era > 0 ? PASSES : 0;
    buf_clear(&r->pos);
}

int redating_step(struct redating *r, struct bg_step *step)
{
    struct time_reading time = cluster_now(r->cluster);
    int err;

    follow_era(r);
    step->pause_us = IDLE_US;
    if (r->n_passes == 0 || time.basis == TIME_OWN_CLOCK || time.is_provisional ||
        !replica_votes(r->replica))
        return BG_IDLE;
    step->pause_us = PASS_PAUSE_US;
    if (r->keys.len > 0) {
        err = store_next_key(r, step);
    } else {
        err = replica_find_postdated(r->replica, &r->pos, time.latest_us + CLOCK_ERROR_US, on_found,
                                     r);
        if (err < 0 || r->keys.err < 0) {
            drop_keys(r);
            return err < 0 ? err : -ENOMEM;
        }
    }
    if (r->keys.len > 0)
        step->pause_us = KEY_PAUSE_US;
    else if (r->pos.len > 0)
        step->pause_us = STEP_PAUSE_US;
    else
        end_pass(r);
    return err < 0 ? err : BG_WORKING;
}

void redating_fini(struct redating *r)
{
    buf_fini(&r->pos);
    buf_fini(&r->keys);
}
