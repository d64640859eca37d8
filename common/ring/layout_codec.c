/* layout_codec.c - a layout as bytes, on the wire and on disk (docs/internals/formats.md). */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/ring/layout_draft.h"

#define VERSION 1U
#define FLAG_ABORTED 1U
#define PARENTS_SHIFT 1U /* in the flags */
#define STATE_ADDR_ASSIGNED 0x80U

static void encode_ring(struct buf *out, const struct ring *ring, unsigned n_nodes)
{
    const struct ring_spec *spec = ring_spec(ring);

    buf_u8(out, (uint8_t)spec->hash);
    buf_u32(out, spec->virtual_nodes);
    buf_u32(out, spec->replication_factor);
    for (unsigned i = 0; i < n_nodes; i++) {
        buf_u32(out, ring_has(ring, i) ? spec->nodes[i].weight : 0);
        if (ring_has(ring, i))
            buf_bytes16(out, span_str(spec->nodes[i].zone != NULL ? spec->nodes[i].zone : ""));
    }
}

void layout_encode(struct buf *out, const struct layout *l)
{
    buf_u8(out, VERSION);
    buf_u64(out, l->cluster);
    buf_u32(out, l->epoch);
    buf_u8(out, (uint8_t)l->phase);
    buf_u8(out, (uint8_t)((l->aborted ? FLAG_ABORTED : 0) | l->parents << PARENTS_SHIFT));
    buf_u64(out, l->copy_rate);
    buf_u32(out, l->n_nodes);
    for (unsigned i = 0; i < l->n_nodes; i++) {
        buf_bytes16(out, span_str(l->nodes[i].id));
        buf_bytes16(out, span_str(l->nodes[i].addr));
        buf_u8(out, (uint8_t)(l->nodes[i].state |
                              (l->nodes[i].addr_assigned ? STATE_ADDR_ASSIGNED : 0)));
    }
    encode_ring(out, l->ring, l->n_nodes);
    if (l->target != NULL)
        encode_ring(out, l->target, l->n_nodes);
    buf_u8(out, (uint8_t)l->n_former_addrs);
    for (unsigned i = 0; i < l->n_former_addrs; i++)
        buf_u64(out, l->former_addrs[i]);
}

struct decoder {
    struct cursor in;
    struct layout_draft draft;
    char *strings; /* as large as the input: each NUL takes less room than the length did */
    size_t strings_len;
    struct member *members;
    struct ring_node *ring_nodes; /* of both rings */
    struct ring_spec specs[2];
    uint64_t former_addrs[LAYOUT_FORMER_ADDRS_MAX];
};

static const char *decode_string(struct decoder *d)
{
    struct span s = cursor_bytes16(&d->in);
    char *copy = d->strings + d->strings_len;

    if (s.len == 0)
        return "";
    if (memchr(s.data, '\0', s.len) != NULL)
        d->in.err = -EBADMSG;
    memcpy(copy, s.data, s.len);
    copy[s.len] = '\0';
    d->strings_len += s.len + 1;
    return copy;
}

static const struct ring_spec *decode_ring(struct decoder *d, size_t which)
{
    struct ring_spec *spec = &d->specs[which];
    struct ring_node *nodes = d->ring_nodes + which * d->draft.fields.n_nodes;

    spec->nodes = nodes;
    spec->n_nodes = d->draft.fields.n_nodes;
    spec->hash = cursor_u8(&d->in);
    spec->virtual_nodes = cursor_u32(&d->in);
    spec->replication_factor = cursor_u32(&d->in);
    for (unsigned i = 0; i < spec->n_nodes; i++) {
        nodes[i].weight = cursor_u32(&d->in);
        if (nodes[i].weight == 0)
            continue;
        nodes[i].id = d->members[i].id;
        nodes[i].zone = decode_string(d);
        if (nodes[i].zone[0] == '\0')
            nodes[i].zone = NULL;
    }
    return spec;
}

static int decode_head(struct cursor *in, struct layout *l, struct err *why)
{
    unsigned version = cursor_u8(in), flags;

    l->cluster = cursor_u64(in);
    l->epoch = cursor_u32(in);
    l->phase = cursor_u8(in);
    flags = cursor_u8(in);
    l->aborted = (flags & FLAG_ABORTED) != 0;
    l->parents = flags >> PARENTS_SHIFT;
    l->copy_rate = cursor_u64(in);
    l->n_nodes = cursor_u32(in);
    if (in->err != 0)
        return err_set(why, -EINVAL, "truncated");
    if (version != VERSION || l->parents > PARENTS_TRUSTED)
        return err_set(why, -EINVAL, "unknown version %u or flags %#x", version, flags);
    if (l->n_nodes > LAYOUT_NODES_MAX || cursor_left(in) > LAYOUT_LEN_MAX)
        return err_set(why, -EINVAL, "over %u nodes or %u bytes", LAYOUT_NODES_MAX, LAYOUT_LEN_MAX);
    return 0;
}

static int decode_body(struct decoder *d, struct err *why)
{
    struct layout *l = &d->draft.fields;

    d->strings = malloc(cursor_left(&d->in) + 1);
    l->nodes = d->members = calloc(l->n_nodes + 1, sizeof(*d->members));
    d->ring_nodes = calloc(l->n_nodes + 1, 2 * sizeof(*d->ring_nodes));
    if (d->strings == NULL || d->members == NULL || d->ring_nodes == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < l->n_nodes; i++) {
        unsigned state;

        d->members[i].id = decode_string(d);
        d->members[i].addr = decode_string(d);
        state = cursor_u8(&d->in);
        d->members[i].state = state & ~STATE_ADDR_ASSIGNED;
        d->members[i].addr_assigned = (state & STATE_ADDR_ASSIGNED) != 0;
    }
    d->draft.ring = decode_ring(d, 0);
    if (l->phase == LAYOUT_JOINING || l->phase == LAYOUT_MOVING)
        d->draft.target = decode_ring(d, 1);
    l->former_addrs = d->former_addrs;
    l->n_former_addrs = cursor_u8(&d->in);
    for (unsigned i = 0; i < l->n_former_addrs; i++)
        d->former_addrs[i] = cursor_u64(&d->in);
    if (d->in.err != 0 || cursor_left(&d->in) > 0)
        return err_set(why, -EINVAL, "wrong length, or a NUL in a name");
    if (layout_check_size(d->draft.ring, why) < 0)
        return -EINVAL;
    return d->draft.target != NULL ? layout_check_size(d->draft.target, why) : 0;
}

int layout_decode_like(struct span bytes, const struct layout *like, struct layout **out,
                       struct err *why)
{
    struct decoder d = {.in = cursor_of(bytes), .draft.like = like};
    int err = decode_head(&d.in, &d.draft.fields, why);

    if (err == 0)
        err = decode_body(&d, why);
    if (err == 0)
        err = layout_build(&d.draft, out, why);
    free(d.strings);
    free(d.members);
    free(d.ring_nodes);
    return err == -EINVAL ? err_wrap(why, -EBADMSG, "invalid layout") : err;
}

int layout_decode(struct span bytes, struct layout **out, struct err *why)
{
    return layout_decode_like(bytes, NULL, out, why);
}
