/* tenancy.c - the encoding of a tenancy. */
#include "common/lock/tenancy.h"

#include <errno.h>
#include <string.h>

void tenancy_encode(struct buf *out, const struct tenancy *t)
{
    buf_u8(out, (uint8_t)t->state);
    buf_u64(out, t->id);
    buf_u64(out, t->lock_lease);
    buf_u32(out, t->lease_ms);
    buf_u32(out, t->pid);
    buf_bytes16(out, span_str(t->host));
    if (t->tree_lease != 0)
        buf_u64(out, t->tree_lease);
}

int tenancy_decode(struct span bytes, struct tenancy *out)
{
    struct cursor c = cursor_of(bytes);
    struct span host;

    *out = (struct tenancy){.state = cursor_u8(&c)};
    out->id = cursor_u64(&c);
    out->lock_lease = cursor_u64(&c);
    out->lease_ms = cursor_u32(&c);
    out->pid = cursor_u32(&c);
    host = cursor_bytes16(&c);
    if (cursor_left(&c) >= sizeof(out->tree_lease))
        out->tree_lease = cursor_u64(&c);
    if (c.err < 0 || out->state > TENANCY_REVOKED || host.len > LOCK_HOST_LEN_MAX)
        return -EBADMSG;
    if (host.len > 0)
        memcpy(out->host, host.data, host.len);
    return strlen(out->host) == host.len ? 0 : -EBADMSG;
}

const char *tenancy_state_name(enum tenancy_state state)
{
    static const char *const names[] = {"held", "closing", "revoked"};

    return names[state];
}
