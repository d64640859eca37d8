/* plan.c - encodes steps in batches. All but the last lie in a temporary file. */
#include "ctl/write/plan.h"

#include <errno.h>
#include <string.h>

#include "common/base/limits.h"
#include "common/base/minmax.h"
#include "common/io/spool.h"
#include "common/proto/attrs/marker.h"

#define BATCH_LEN (64U << 10)

enum saved_form { SAVED_NONE, SAVED_BRIEF, SAVED_WHOLE };

static void add_usage(struct buf *out, struct usage u)
{
    buf_u64(out, (uint64_t)u.bytes);
    buf_u8(out, (uint8_t)u.keys);
}

static struct usage take_usage(struct cursor *c)
{
    int64_t n_bytes = (int64_t)cursor_u64(c);

    return (struct usage){n_bytes, (int8_t)cursor_u8(c)};
}

static void add_saved(struct buf *out, const struct cut_row *saved)
{
    struct record rec = saved->rec.rec;
    struct buf bytes = {0};

    rec.n_recent = 0;
    rec.notes = (struct span){0};
    if (rec.links.role == LINK_COPY && rec.links.id == 1) /* only a cut has a group of one name */
        rec.links = (struct links){0};
    record_encode(&bytes, buf_span(&saved->key), &rec);
    buf_bytes16(out, buf_span(&saved->key));
    buf_bytes32(out, buf_span(&bytes));
    out->err = out->err < 0 ? out->err : bytes.err;
    buf_fini(&bytes);
}

static void encode(struct buf *out, const struct name_pair *p, struct usage growth,
                   uint64_t n_freed)
{
    const struct record *live = p->live != NULL ? &p->live->rec.rec : &(struct record){0};
    struct listed_state listed = {0};
    enum saved_form form = p->saved == NULL ? SAVED_NONE
                           : difference_is_change(p->difference) || key_is_marker(p->name)
                               ? SAVED_WHOLE
                               : SAVED_BRIEF;

    if (p->live != NULL)
        listed = p->home.len > 0 || p->former_name.len > 0 ? listed_state_of_file(p->name, live)
                                                           : listed_state_of_record(p->name, live);
    buf_u8(out, p->difference);
    buf_bytes16(out, p->name);
    buf_u8(out, p->same_file);
    buf_u8(out, p->is_shadowed);
    buf_bytes16(out, p->home);
    buf_bytes16(out, p->former_name);
    buf_u8(out, p->tag);
    buf_u32(out, live->mode);
    buf_u64(out, live->rdev);
    buf_u64(out, listed.digest);
    buf_u8(out, listed.is_linked);
    add_usage(out, growth);
    buf_u64(out, n_freed);
    buf_u8(out, form);
    if (form == SAVED_WHOLE)
        add_saved(out, p->saved);
    if (form == SAVED_BRIEF) {
        buf_u32(out, p->saved->rec.rec.mode);
        buf_u64(out, p->saved->rec.rec.size);
        buf_u64(out, (uint64_t)p->saved->rec.rec.mtime_ns);
    }
}

/* Without `saved` it skips the record. That borrows from the cursor, and owns only its key. */
static int decode(struct cursor *c, struct step *s, struct cut_row *saved)
{
    enum saved_form form;
    struct span key, bytes;

    *s = (struct step){.pair.difference = cursor_u8(c)};
    s->pair.name = cursor_bytes16(c);
    s->pair.same_file = cursor_u8(c);
    s->pair.is_shadowed = cursor_u8(c);
    s->pair.home = cursor_bytes16(c);
    s->pair.former_name = cursor_bytes16(c);
    s->pair.tag = cursor_u8(c);
    s->live_mode = cursor_u32(c);
    s->live_number = cursor_u64(c);
    s->listed.digest = cursor_u64(c);
    s->listed.is_linked = cursor_u8(c);
    s->growth = take_usage(c);
    s->n_freed = cursor_u64(c);
    form = cursor_u8(c);
    s->pair.saved = form != SAVED_NONE ? saved : NULL;
    if (form == SAVED_BRIEF) {
        struct record brief = {.mode = cursor_u32(c)};

        brief.size = cursor_u64(c);
        brief.mtime_ns = (int64_t)cursor_u64(c);
        if (saved != NULL)
            saved->rec.rec = brief;
    }
    if (form != SAVED_WHOLE)
        return c->err;
    key = cursor_bytes16(c);
    bytes = cursor_bytes32(c);
    if (c->err < 0 || saved == NULL)
        return c->err;
    return buf_set(&saved->key, key) < 0 ? -ENOMEM : record_decode(bytes, key, &saved->rec.rec);
}

static int spill(struct tree_plan *p)
{
    uint32_t len = (uint32_t)p->batch.len;
    size_t start = p->earlier_len + sizeof(len), end = start + len;
    int rc = 0;

    if (p->earlier == NULL || p->earlier->len < end)
        rc =
            spool_reserve(&p->earlier, p->earlier_len, max_u64(end + end / 4, MEMORY_BLOB_MAX + 1));
    if (rc == 0)
        rc = spool_write(p->earlier, p->earlier_len, span_of(&len, sizeof(len)));
    if (rc == 0)
        rc = spool_write(p->earlier, start, buf_span(&p->batch));
    if (rc == 0) {
        p->earlier_len = end;
        buf_clear(&p->batch);
    }
    return rc;
}

int tree_plan_add(struct tree_plan *p, const struct name_pair *pair, struct usage growth,
                  uint64_t n_freed)
{
    encode(&p->batch, pair, growth, n_freed);
    return p->batch.err == 0 && p->batch.len >= BATCH_LEN ? spill(p) : p->batch.err;
}

static int replay_batch(struct span batch, const struct plan_visitor *v)
{
    struct cut_row saved = {0};
    struct step s;
    int rc = 0;

    for (struct cursor c = cursor_of(batch); rc == 0 && v->announce != NULL && cursor_left(&c) > 0;)
        if ((rc = decode(&c, &s, NULL)) == 0)
            v->announce(v->ctx, &s);
    for (struct cursor c = cursor_of(batch); rc == 0 && cursor_left(&c) > 0;)
        if ((rc = decode(&c, &s, &saved)) == 0)
            rc = v->visit(v->ctx, &s);
    buf_fini(&saved.key);
    return rc;
}

int tree_plan_replay(const struct tree_plan *p, const struct plan_visitor *v)
{
    int rc = 0;

    for (size_t at = 0; rc == 0 && at < p->earlier_len;) {
        struct value all = {p->earlier, p->earlier->data, p->earlier_len};
        uint32_t len;

        memcpy(&len, all.data + at, sizeof(len));
        rc = replay_batch(span_of(all.data + at + sizeof(len), len), v);
        spool_pass(all, at, at + sizeof(len) + len);
        at += sizeof(len) + len;
    }
    return rc < 0 ? rc : replay_batch(buf_span(&p->batch), v);
}

void tree_plan_fini(struct tree_plan *p)
{
    buf_fini(&p->batch);
    blob_unref(p->earlier);
    *p = (struct tree_plan){0};
}
