/*
 * catalog.c - encodes the catalog (docs/internals/formats.md), and finds, adds and removes its
 * entries.
 */
#include "common/proto/snapshot/catalog.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/proto/keypath.h"

#define CATALOG_VERSION 1u

void catalog_encode(struct buf *out, const struct catalog *c)
{
    buf_u8(out, CATALOG_VERSION);
    buf_u64(out, c->last_number);
    buf_u64(out, c->scheduled_us);
    for (enum tier t = TIER_HOURLY; t < N_TIERS; t++)
        buf_u32(out, c->keep[t]);
    buf_u32(out, c->n);
    for (unsigned i = 0; i < c->n; i++) {
        const struct snap *s = &c->snaps[i];

        buf_u64(out, s->number);
        buf_u8(out, (uint8_t)s->state);
        buf_u8(out, (uint8_t)s->tier);
        buf_u64(out, s->time_us);
        buf_u64(out, s->n_keys);
        buf_u64(out, s->n_bytes);
        buf_bytes16(out, s->name);
        buf_bytes16(out, s->prefix);
    }
}

static bool decode_snap(struct cursor *in, uint64_t previous, struct snap *s)
{
    s->number = cursor_u64(in);
    s->state = (enum snap_state)cursor_u8(in);
    s->tier = (enum tier)cursor_u8(in);
    s->time_us = cursor_u64(in);
    s->n_keys = cursor_u64(in);
    s->n_bytes = cursor_u64(in);
    s->name = cursor_bytes16(in);
    s->prefix = cursor_bytes16(in);
    return in->err == 0 && s->number > previous && s->state <= SNAP_COMPLETE && s->tier < N_TIERS &&
           snap_check_name(s->name, NULL) == 0 && (s->prefix.len == 0 || key_check(s->prefix) == 0);
}

int catalog_decode(struct value bytes, struct catalog *out)
{
    struct cursor in = cursor_of(value_span(bytes));
    struct catalog c = {0};
    uint64_t previous = 0;
    bool valid;

    if (bytes.len == 0) {
        *out = c;
        return 0;
    }
    valid = cursor_u8(&in) == CATALOG_VERSION;
    c.last_number = cursor_u64(&in);
    c.scheduled_us = cursor_u64(&in);
    for (enum tier t = TIER_HOURLY; t < N_TIERS; t++)
        c.keep[t] = cursor_u32(&in);
    c.n = cursor_u32(&in);
    if (!valid || c.n > CATALOG_ENTRIES_MAX)
        return -EBADMSG;
    c.snaps = calloc(c.n + 1, sizeof(*c.snaps));
    if (c.snaps == NULL)
        return -ENOMEM;
    for (unsigned i = 0; valid && i < c.n; previous = c.snaps[i++].number)
        valid = decode_snap(&in, previous, &c.snaps[i]);
    if (!valid || in.err != 0 || cursor_left(&in) > 0 || previous > c.last_number) {
        free(c.snaps);
        return -EBADMSG;
    }
    c.bytes = value_ref(bytes);
    *out = c;
    return 0;
}

void catalog_fini(struct catalog *c)
{
    free(c->snaps);
    value_fini(&c->bytes);
    *c = (struct catalog){0};
}

struct snap *catalog_find(const struct catalog *c, struct span name)
{
    for (unsigned i = 0; i < c->n; i++)
        if (span_eq(c->snaps[i].name, name))
            return &c->snaps[i];
    return NULL;
}

struct snap *catalog_find_number(const struct catalog *c, uint64_t number)
{
    for (unsigned i = 0; i < c->n; i++)
        if (c->snaps[i].number == number)
            return &c->snaps[i];
    return NULL;
}

int catalog_find_complete(const struct catalog *c, struct span name, const struct snap **out,
                          struct err *why)
{
    const struct snap *s = catalog_find(c, name);

    if (s == NULL || s->state != SNAP_COMPLETE)
        return err_set(why, -ENOENT,
                       s == NULL ? "there is no snapshot '%.*s'"
                                 : "the snapshot '%.*s' is still being created",
                       (int)name.len, (const char *)name.data);
    *out = s;
    return 0;
}

int catalog_add(struct catalog *c, const struct snap *s)
{
    struct snap *snaps;

    if (catalog_find(c, s->name) != NULL)
        return -EEXIST;
    if (c->n == CATALOG_ENTRIES_MAX)
        return -EMLINK;
    if (s->number <= c->last_number)
        return -ERANGE;
    snaps = reallocarray(c->snaps, c->n + 1, sizeof(*snaps));
    if (snaps == NULL)
        return -ENOMEM;
    c->snaps = snaps;
    c->snaps[c->n++] = *s;
    c->last_number = s->number;
    return 0;
}

void catalog_remove(struct catalog *c, struct snap *s)
{
    memmove(s, s + 1, (size_t)(c->snaps + --c->n - s) * sizeof(*s));
}

bool catalog_is_dead(const struct catalog *c, uint64_t number)
{
    return number <= c->last_number && catalog_find_number(c, number) == NULL;
}

static bool is_alphanumeric(uint8_t c)
{
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

/* A name needs no escape in a path, a URL or a shell. */
int snap_check_name(struct span name, struct err *why)
{
    bool valid = name.len > 0 && name.len <= CATALOG_NAME_LEN_MAX && is_alphanumeric(name.data[0]);

    for (size_t i = 1; valid && i < name.len; i++) {
        uint8_t c = name.data[i];

        valid = is_alphanumeric(c) || c == '.' || c == '_' || c == '-';
    }
    return valid ? 0
                 : err_set(why, -EINVAL,
                           "a snapshot's name has 1 to %u letters, digits, '.', '_' or '-', and "
                           "begins with a letter or digit",
                           CATALOG_NAME_LEN_MAX);
}

bool snap_overlaps(const struct snap *s, struct span prefix)
{
    return span_has_prefix(s->prefix, prefix) || span_has_prefix(prefix, s->prefix);
}
