/* redis_state.c - adds and verifies the checksum of a state. */
#include "node/store/redis/redis_state.h"

#include <errno.h>

#include "common/base/hash.h"

/* Sums the name as well, so that a value under another's name is damaged. */
static int state_sum(const char *name, struct span value, uint64_t *out)
{
    struct buf all = {0};
    int err;

    buf_bytes16(&all, span_str(name));
    buf_add_span(&all, value);
    err = all.err;
    *out = hash_xxh3(buf_span(&all));
    buf_fini(&all);
    return err;
}

int redis_state_encode(const char *name, struct span value, struct buf *out)
{
    uint64_t sum;
    int err = state_sum(name, value, &sum);

    buf_add_span(out, value);
    buf_u64(out, sum);
    return err < 0 ? err : out->err;
}

int redis_state_decode(const char *name, struct span stored, struct buf *out)
{
    struct cursor c;
    struct span value;
    uint64_t sum;
    int err;

    if (stored.len < sizeof(sum))
        return -EBADMSG;
    value = span_of(stored.data, stored.len - sizeof(sum));
    c = cursor_of(span_of(stored.data + value.len, sizeof(sum)));
    err = state_sum(name, value, &sum);
    if (err == 0 && cursor_u64(&c) != sum)
        err = -EBADMSG;
    if (err == 0)
        buf_add_span(out, value);
    return err < 0 ? err : out->err;
}
