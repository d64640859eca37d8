/* expire.c - deletes the keys that are due. */
#include "common/client/keys/expire.h"

#include "common/base/private_errors.h"
#include "common/client/keys/each.h"
#include "common/client/register/write.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"

#define TIMEOUT_MS 1000u /* the next batch waits for this one */

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct time_reading now = client_time(ctx);

    (void)cur_value;
    if (expiry_dating(cur->expires_ns, now) == DATED_LATE) {
        next->ttl_ms = expiry_mark_ttl_ms(cur->expires_ns % EXPIRY_MARKS);
        next->same_value = true;
        return 0;
    }
    if (!expiry_is_due(cur->expires_ns, now) || !key_rules(key_class_of(next->key))->expires)
        return NOT_DUE;
    next->ttl_ms = expiry_postponement_ms(cur->expires_ns, now);
    if (next->ttl_ms > 0) {
        next->same_value = true;
        return 0;
    }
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
        batch->n_expired += res->rec_is == WRITE_SUPERSEDED || !record_is_live(&res->rec.rec);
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
