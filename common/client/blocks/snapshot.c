/* snapshot.c - reference-counted handles to immutable values. */
#include "common/client/blocks/snapshot.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "common/client/blocks/lease.h"
#include "common/client/format1/format1.h"
#include "common/client/round/job.h"

static struct snapshot *snapshot_new(enum snapshot_kind kind, uint64_t size)
{
    struct snapshot *s = calloc(1, sizeof(*s));

    if (s != NULL) {
        atomic_init(&s->refs, 1);
        s->kind = kind;
        s->size = size;
    }
    return s;
}

struct snapshot *snapshot_of_value(struct value bytes)
{
    struct snapshot *s = snapshot_new(SNAPSHOT_LOCAL, bytes.len);

    if (s != NULL)
        s->bytes = value_ref(bytes);
    return s;
}

/* Gives a snapshot of a value on the replicas its key and lease. Frees it on failure. */
static int place(struct client *c, struct snapshot *s, const struct lease_args *at, bool leased,
                 struct snapshot **out)
{
    buf_add_span(&s->key, at->key);
    if (leased)
        s->lease = lease_new(c->renewer, at);
    if (s->key.err < 0 || (leased && s->lease == NULL)) {
        snapshot_unref(s);
        return -ENOMEM;
    }
    *out = s;
    return 0;
}

int snapshot_of_tree(struct client *c, struct span key, struct block_ref root, uint64_t size,
                     struct snapshot **out)
{
    struct lease_args at = {
        .key = key, .roots = span_of(&root, sizeof(root)), .placed = client_layout(c)};
    struct snapshot *s = snapshot_new(SNAPSHOT_TREE, size);

    if (s == NULL)
        return -ENOMEM;
    s->root = root;
    return place(c, s, &at, !block_is_hole(root), out);
}

int snapshot_of_record(struct client *c, struct span key, const struct record *rec,
                       struct value at_hand, struct snapshot **out)
{
    struct lease_args at = {.key = key, .pin = rec->version};
    bool small = rec->size <= INLINE_VALUE_MAX;
    struct snapshot *s;

    if (rec->size == 0) {
        *out = NULL;
        return 0;
    }
    if (small && at_hand.len == rec->size) {
        *out = snapshot_of_value(at_hand);
        return *out != NULL ? 0 : -ENOMEM;
    }
    if (record_is_tree(rec))
        return snapshot_of_tree(c, key, rec->root, rec->size, out);
    s = snapshot_new(SNAPSHOT_FLAT, rec->size);
    if (s == NULL)
        return -ENOMEM;
    s->version = rec->version;
    s->value_id = record_value_id(rec);
    return place(c, s, &at, !small && !format1_in_use(c), out);
}

struct snapshot *snapshot_ref(struct snapshot *s)
{
    if (s != NULL)
        atomic_fetch_add_explicit(&s->refs, 1, memory_order_relaxed);
    return s;
}

void snapshot_unref(struct snapshot *s)
{
    if (s == NULL || atomic_fetch_sub_explicit(&s->refs, 1, memory_order_acq_rel) > 1)
        return;
    lease_free(s->lease);
    value_fini(&s->bytes);
    buf_fini(&s->key);
    free(s);
}

uint64_t snapshot_size(const struct snapshot *s)
{
    return s != NULL ? s->size : 0;
}

bool snapshot_bytes(const struct snapshot *s, struct value *out)
{
    if (s != NULL && s->kind != SNAPSHOT_LOCAL)
        return false;
    *out = s != NULL ? s->bytes : (struct value){0};
    return true;
}

bool snapshot_is_retained(const struct snapshot *s)
{
    return s == NULL || s->kind != SNAPSHOT_FLAT || s->lease != NULL;
}

bool snapshot_same(const struct snapshot *a, const struct snapshot *b)
{
    return a->kind == b->kind && a->size == b->size && a->bytes.data == b->bytes.data &&
           block_ref_eq(a->root, b->root) && a->value_id == b->value_id;
}
