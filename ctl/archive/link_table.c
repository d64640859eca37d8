/* link_table.c - open addressing over a spool of texts, each after its u32 length. */
#include "ctl/archive/link_table.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/io/spool.h"

#define SLOTS_MIN 256u
#define TEXTS_MIN (64u << 10)

struct link_slot {
    uint64_t number;
    uint64_t at; /* of the text; 0: the slot is free */
};

static struct link_slot *slot_for(const struct link_table *t, uint64_t number)
{
    size_t i = hash_fmix64(number) % t->n_slots;

    while (t->slots[i].at != 0 && t->slots[i].number != number)
        i = (i + 1) % t->n_slots;
    return &t->slots[i];
}

static int grow_slots(struct link_table *t)
{
    struct link_table old = *t;

    t->n_slots = max_u64(2 * old.n_slots, SLOTS_MIN);
    t->slots = calloc(t->n_slots, sizeof(*t->slots));
    if (t->slots == NULL) {
        *t = old;
        return -ENOMEM;
    }
    for (size_t i = 0; i < old.n_slots; i++) {
        if (old.slots[i].at != 0)
            *slot_for(t, old.slots[i].number) = old.slots[i];
    }
    free(old.slots);
    return 0;
}

static int append_text(struct link_table *t, struct span text)
{
    uint32_t len = (uint32_t)text.len;
    size_t end = t->texts_len + sizeof(len) + text.len;
    int err = 0;

    if (t->texts == NULL || t->texts->len < end)
        err = spool_reserve(&t->texts, t->texts_len, max_u64(2 * end, TEXTS_MIN));
    if (err == 0)
        err = spool_write(t->texts, t->texts_len, span_of(&len, sizeof(len)));
    if (err == 0)
        err = spool_write(t->texts, t->texts_len + sizeof(len), text);
    if (err == 0)
        t->texts_len = end;
    return err;
}

int link_table_add(struct link_table *t, uint64_t number, struct span text)
{
    int err = 2 * t->n >= t->n_slots ? grow_slots(t) : 0;

    if (err < 0 || slot_for(t, number)->at != 0)
        return err;
    err = append_text(t, text);
    if (err == 0) {
        *slot_for(t, number) = (struct link_slot){number, t->texts_len - text.len};
        t->n++;
    }
    return err;
}

struct span link_table_find(const struct link_table *t, uint64_t number)
{
    uint64_t at = t->n > 0 ? slot_for(t, number)->at : 0;
    uint32_t len;

    if (at == 0)
        return span_of(NULL, 0);
    memcpy(&len, t->texts->data + at - sizeof(len), sizeof(len));
    return span_of(t->texts->data + at, len);
}

void link_table_fini(struct link_table *t)
{
    free(t->slots);
    blob_unref(t->texts);
    *t = (struct link_table){0};
}
