/* expire.c - dates expiries, and deletes the keys that are due. */
#include "common/client/keys/expire.h"

#include "common/base/minmax.h"
#include "common/client/keys/each.h"
#include "common/client/register/write.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"

#define NOT_DUE (-ECANCELED)
#define TIMEOUT_MS 1000u /* the next batch waits for this one */

/* Returns the longest ttl that a mark stands for. From 64 s on they are 3 % apart at most. */
static uint64_t marked_ttl_ms(unsigned mark)
{
    return UINT64_C(1000) * (mark < 64 ? mark : (uint64_t)(32 + mark % 32) << (mark / 32 - 1));
}

int64_t expiry_after(struct time_reading now, uint64_t ttl_ms)
{
    const uint64_t last_us = INT64_MAX / 1000 - 1;
    uint64_t at_us = min_u64(now.latest_us + min_u64(ttl_ms, last_us / 1000) * 1000, last_us);
    unsigned mark = now.latest_us - now.reached_us > CLOCK_SKEW_WARNING_US;

    if (now.basis == TIME_OWN_CLOCK)
        return 0;
    while (mark > 0 && marked_ttl_ms(mark) < ttl_ms)
        mark = (mark + 1) % EXPIRY_MARKS;
    return (int64_t)(at_us * 1000 + mark);
}

enum expiry_dating expiry_dating(int64_t expires_ns, struct time_reading now)
{
    uint64_t at_us = (uint64_t)expires_ns / 1000;
    uint64_t longest_us = marked_ttl_ms(expires_ns % EXPIRY_MARKS) * 1000 + CLOCK_SKEW_WARNING_US;

    if (!expiry_is_marked(expires_ns) || at_us <= now.reached_us + longest_us)
        return DATED_WELL;
    return now.basis != TIME_OWN_CLOCK && at_us > now.latest_us + longest_us ? DATED_LATE
                                                                             : DATED_IN_DOUBT;
}

bool expiry_is_due(int64_t expires_ns, struct time_reading now)
{
    return expires_ns > 0 && (uint64_t)expires_ns / 1000 <= now.reached_us;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct time_reading now = client_time(ctx);

    (void)cur_value;
    if (expiry_dating(cur->expires_ns, now) == DATED_LATE) {
        next->ttl_ms = marked_ttl_ms(cur->expires_ns % EXPIRY_MARKS);
        next->same_value = true;
        return 0;
    }
    if (!expiry_is_due(cur->expires_ns, now) || !key_rules(key_class_of(next->key))->expires)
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
