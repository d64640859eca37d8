/* fake_pinned.c - pinned.h for fake_cluster.c. */
#include "tests/lib/fake_pinned.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "tests/lib/fake_cluster.h"

struct pinned {
    _Atomic unsigned refs;
    struct value bytes;
    bool remote;
};

struct pinned *pinned_of_value(struct value bytes)
{
    struct pinned *s = malloc(sizeof(*s));

    assert(s != NULL);
    *s = (struct pinned){.refs = 1, .bytes = value_ref(bytes)};
    return s;
}

struct pinned *fake_pinned_stored(struct value bytes)
{
    struct pinned *s = bytes.len > 0 ? pinned_of_value(bytes) : NULL;

    if (s != NULL)
        s->remote = bytes.len > INLINE_VALUE_MAX;
    return s;
}

struct pinned *pinned_ref(struct pinned *s)
{
    if (s != NULL)
        s->refs++;
    return s;
}

void pinned_unref(struct pinned *s)
{
    if (s == NULL || --s->refs > 0)
        return;
    value_fini(&s->bytes);
    free(s);
}

uint64_t pinned_size(const struct pinned *s)
{
    return s != NULL ? s->bytes.len : 0;
}

uint64_t pinned_data_len(const struct pinned *s)
{
    return pinned_size(s);
}

bool pinned_bytes(const struct pinned *s, struct value *out)
{
    if (s != NULL && s->remote)
        return false;
    *out = s != NULL ? s->bytes : (struct value){0};
    return true;
}

bool pinned_is_retained(const struct pinned *s)
{
    (void)s;
    return true;
}

/* Only write-behind makes patched values. */
bool pinned_is_patched(const struct pinned *s)
{
    (void)s;
    return false;
}

void pinned_resolve(struct extent *range)
{
    (void)range;
}

size_t pinned_memory(const struct pinned *s)
{
    return s != NULL && !s->remote ? s->bytes.len : 0;
}

struct value fake_pinned_patch(const struct patch *patch, struct value old, uint64_t *n_sent)
{
    struct blob *b = blob_new(patch->size);
    uint64_t end = 0;

    assert(b != NULL && patch->keep <= old.len && patch->keep <= patch->size);
    if (patch->keep > 0)
        memcpy(b->data, old.data, patch->keep);
    memset(b->data + patch->keep, 0, patch->size - patch->keep);
    for (size_t i = 0; i < patch->n_extents; i++) {
        const struct extent *e = &patch->extents[i];

        assert(e->length > 0 && e->offset >= end && e->offset + e->length <= patch->size);
        end = e->offset + e->length;
        if (e->source == NULL) {
            memset(b->data + e->offset, 0, e->length);
            continue;
        }
        assert(e->source_offset + e->length <= e->source->bytes.len);
        memcpy(b->data + e->offset, e->source->bytes.data + e->source_offset, e->length);
        if (!e->source->remote || (e->offset - e->source_offset) % BLOCK_LEN_MAX != 0)
            *n_sent += e->length;
    }
    return (struct value){b, b->data, b->len};
}

static bool is_in_hole(struct value v, uint64_t offset)
{
    static const uint8_t zeros[BLOCK_LEN_MAX];

    offset -= offset % BLOCK_LEN_MAX;
    return memcmp(v.data + offset, zeros, MIN(BLOCK_LEN_MAX, v.len - offset)) == 0;
}

void fake_pinned_fetch(const struct fetch_args *args, struct fetch_result *out)
{
    struct value all = args->from->bytes;
    uint64_t at = args->offset;

    assert(at <= all.len && args->length <= FETCH_LEN_MAX);
    if (args->what == FETCH_BYTES) {
        out->value = value_slice(all, at, MIN(args->length, all.len - at));
        return;
    }
    while (at < all.len && is_in_hole(all, at) != (args->what == FETCH_NEXT_HOLE))
        at = roundup(at + 1, (uint64_t)BLOCK_LEN_MAX);
    out->found = MIN(at, all.len);
}
