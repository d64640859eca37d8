/* deletion.c - a line is numbers, percent-encoded names and a checksum, separated by spaces. */
#include "common/activity/deletion.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/text.h"
#include "common/proto/keypath.h"

static void add_name(struct buf *out, struct span name)
{
    text_uri_encode(out, name, SLASHES_KEPT);
    buf_u8(out, ' ');
}

static uint32_t checksum(struct span fields)
{
    return (uint32_t)hash_xxh3(fields);
}

void deletion_encode(struct buf *out, const struct deletion_entry *e)
{
    const struct peer *peer = e->actor.peer;
    size_t start = out->len;

    assert(!key_is_internal(e->key) && !key_is_internal(e->to));
    buf_addf(out,
             "%" PRIu64 " %u %u %" PRIu64 " %" PRIu32 " %" PRIu64 " %" PRIu32 " %" PRIu32 " %u ",
             e->time_us, e->kind, e->source, e->id, e->version.epoch, e->version.counter,
             e->process.uid, e->process.pid, e->actor.kind);
    add_name(out, span_str(e->actor.token));
    add_name(out, span_str(peer->addr));
    add_name(out, span_str(peer->label.host));
    add_name(out, span_str(peer->label.mountpoint));
    add_name(out, e->key);
    add_name(out, e->to);
    if (out->err == 0)
        buf_addf(out, "%" PRIu32 "\n", checksum(text_from(buf_span(out), start)));
}

struct fields_left {
    struct span rest;
    int err;
};

static uint64_t take_number(struct fields_left *f, uint64_t max)
{
    uint64_t n;

    if (text_number(text_until(&f->rest, ' '), max, &n))
        return n;
    f->err = -EBADMSG;
    return 0;
}

static void take_name(struct fields_left *f, char *out, size_t size)
{
    if (!actor_decode_name(text_until(&f->rest, ' '), out, size))
        f->err = -EBADMSG;
}

static struct span take_key(struct fields_left *f, struct buf *out)
{
    buf_clear(out);
    if (url_decode(out, text_until(&f->rest, ' '), KEY_LEN_MAX) < 0 || out->err < 0)
        f->err = out->err < 0 ? out->err : -EBADMSG;
    return buf_span(out);
}

int deletion_decode(struct span line, struct deletion_memory *m, struct deletion_entry *out)
{
    struct deletion_entry e = {.actor.peer = &m->peer};
    struct fields_left f = {line, 0};
    uint32_t sum;

    e.time_us = take_number(&f, BALLOT_TIME_MAX_US);
    e.kind = (enum deletion_kind)take_number(&f, N_DELETION_KINDS - 1);
    e.source = (enum deletion_source)take_number(&f, N_DELETION_SOURCES - 1);
    e.id = take_number(&f, UINT64_MAX);
    e.version.epoch = (uint32_t)take_number(&f, UINT32_MAX);
    e.version.counter = take_number(&f, UINT64_MAX);
    e.process.uid = (uint32_t)take_number(&f, UINT32_MAX);
    e.process.pid = (uint32_t)take_number(&f, UINT32_MAX);
    e.actor.kind = (enum client_kind)take_number(&f, N_CLIENT_KINDS - 1);
    take_name(&f, e.actor.token, sizeof(e.actor.token));
    take_name(&f, m->peer.addr, sizeof(m->peer.addr));
    take_name(&f, m->peer.label.host, sizeof(m->peer.label.host));
    take_name(&f, m->peer.label.mountpoint, sizeof(m->peer.label.mountpoint));
    e.key = take_key(&f, &m->key);
    e.to = take_key(&f, &m->to);
    sum = checksum(span_of(line.data, line.len - f.rest.len));
    if (take_number(&f, UINT32_MAX) != sum || f.rest.len > 0 ||
        (e.key.len == 0) != (e.kind == DELETION_LOSS))
        f.err = f.err < 0 ? f.err : -EBADMSG;
    if (f.err < 0)
        return f.err;
    peer_finish(&m->peer);
    *out = e;
    return 0;
}

void deletion_memory_fini(struct deletion_memory *m)
{
    buf_fini(&m->key);
    buf_fini(&m->to);
}

#define PAGE_FORMAT "kvfs-deletions-1"

void log_page_encode(struct buf *out, struct log_page page)
{
    buf_addf(out, PAGE_FORMAT " %" PRIu64 " %" PRIu64 " %" PRIu64 "\n", page.begins_us, page.n_lost,
             page.next);
}

bool log_page_decode(struct span line, struct log_page *out)
{
    struct fields_left f = {line, 0};

    if (!text_is(text_until(&f.rest, ' '), PAGE_FORMAT))
        return false;
    out->begins_us = take_number(&f, BALLOT_TIME_MAX_US);
    out->n_lost = take_number(&f, INT64_MAX);
    out->next = take_number(&f, INT64_MAX);
    return f.err == 0 && f.rest.len == 0;
}
