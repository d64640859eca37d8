/* expire.c - dates expiries, and deletes the keys that are due. */
#include "common/client/keys/expire.h"

#include "common/base/minmax.h"
#include "common/client/keys/each.h"
#include "common/client/register/write.h"
#include "common/proto/key_class.h"
#include "common/proto/marker.h"

#define NOT_DUE (-ECANCELED)
#define TIMEOUT_MS 1000u /* the next batch waits for this one */

int64_t expiry_after(struct time_reading now, uint64_t ttl_ms)
{
    const uint64_t last_us = INT64_MAX / 1000;

    if (now.basis == TIME_OWN_CLOCK)
        return 0;
    return (int64_t)min_u64(now.latest_us + min_u64(ttl_ms, last_us / 1000) * 1000, last_us) * 1000;
}

bool expiry_is_due(int64_t expires_ns, struct time_reading now)
{
    return expires_ns > 0 && (uint64_t)expires_ns / 1000 <= now.reached_us;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur_value;
    if (!expiry_is_due(cur->expires_ns, client_time(ctx)) ||
        !key_rules(key_class_of(next->key))->expires)
        return NOT_DUE;
    if (marker_is_moving(next->key, cur)) /* it holds the state of that move */
        return -EBUSY;
    next->rec = (struct record){.flags = RECORD_TOMBSTONE, .mtime_ns = cur->expires_ns};
    return 0;
}

/* client_write() would take a home for one name of its file. A marker is never one. */
static struct op *start(struct client *c, void *ctx, struct span key, write_done_fn *done,
                        void *arg)
{
    struct write_args args = {.key = key,
                              .edit = edit,
                              .ctx = c,
                              .as_keys = true,
                              .thrifty = true,
                              .timeout_ms = TIMEOUT_MS};

    (void)ctx;
    return (key_is_marker(key) ? client_write : write_begin)(c, &args, done, arg);
}

static bool ended(struct client *c, void *ctx, struct span key, const struct write_result *res)
{
    struct expire_batch *batch = ctx;

    if (res->err == 0)
        batch->n_expired++;
    else if (res->err == NOT_DUE) /* the replica that took it for due may be behind */
        background_mend(c, key, res->rec.rec.size);
    else
        batch->n_failed++;
    return true;
}

struct op *client_expire(struct client *c, struct expire_batch *batch, op_done_fn *done, void *arg)
{
    struct each_args args = {buf_span(&batch->keys), start, ended, batch};

    return write_each(c, &args, done, arg);
}
