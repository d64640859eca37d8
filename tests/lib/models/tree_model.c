/* tree_model.c - the directories p/, q/ and r/, each with an s/, and three names in each. */
#include "tests/lib/models/tree_model.h"

#include <string.h>
#include <sys/stat.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/proto/links.h"

#define FILES_OF(dir) dir "a", dir "b", dir "c"

static const char *const keys[MODEL_SLOTS] = {
    "t/",
    "t/p/",
    "t/p/s/",
    "t/q/",
    "t/q/s/",
    "t/r/",
    "t/r/s/",
    FILES_OF("t/"),
    FILES_OF("t/p/"),
    FILES_OF("t/p/s/"),
    FILES_OF("t/q/"),
    FILES_OF("t/q/s/"),
    FILES_OF("t/r/"),
    FILES_OF("t/r/s/"),
};

struct span model_key(unsigned slot)
{
    return span_str(keys[slot]);
}

unsigned model_slot(struct span key)
{
    unsigned slot = MODEL_SLOTS - 1;

    while (slot > 0 && !span_eq(key, model_key(slot)))
        slot--;
    return slot;
}

unsigned model_parent(unsigned slot)
{
    return slot >= MODEL_DIRS ? (slot - MODEL_DIRS) / 3 : slot % 2 == 0 ? slot - 1 : 0;
}

void model_fini(struct tree_model *m)
{
    for (unsigned i = 0; i < MODEL_SLOTS; i++)
        buf_fini(&m->files[i].bytes);
}

static uint32_t count_names(const struct tree_model *m, const struct model_file *f)
{
    uint32_t n = 0;

    for (unsigned i = 0; i < MODEL_SLOTS; i++)
        n += m->slots[i] == f;
    return n;
}

/* --- drawing ---------------------------------------------------------------------------------- */

static bool is_reachable(const struct tree_model *m, unsigned slot)
{
    return model_parent(slot) == 0 || m->slots[model_parent(slot)] != NULL;
}

static bool is_empty(const struct tree_model *m, unsigned dir)
{
    for (unsigned i = 1; i < MODEL_SLOTS; i++)
        if (model_parent(i) == dir && m->slots[i] != NULL)
            return false;
    return true;
}

static bool is_valid(const struct tree_model *m, const struct model_call *c)
{
    bool is_dir = c->slot < MODEL_DIRS;

    if (c->kind == MODEL_PUT)
        return is_reachable(m, c->slot) && !(is_dir && m->slots[c->slot] != NULL);
    if (m->slots[c->slot] == NULL)
        return false;
    if (c->kind == MODEL_RENAME && is_dir)
        return c->to % 2 == c->slot % 2 && is_reachable(m, c->to) && m->slots[c->to] == NULL;
    if (c->kind == MODEL_RENAME)
        return is_reachable(m, c->to) && m->slots[c->to] != m->slots[c->slot];
    if (c->kind == MODEL_LINK)
        return !is_dir && is_reachable(m, c->to) && m->slots[c->to] == NULL;
    return !is_dir || c->kind == MODEL_CHMOD || (c->kind == MODEL_REMOVE && is_empty(m, c->slot));
}

/* Some values are trees, and some have runs that share their blocks with the journal. */
static uint64_t draw_length(struct rng *rng)
{
    return rng_between(rng, 0, 15) == 0 ? rng_between(rng, 60000, 180000) : rng_between(rng, 0, 40);
}

struct model_call model_draw(struct tree_model *m, struct rng *rng)
{
    static const enum model_kind kinds[] = {MODEL_PUT,    MODEL_PUT,    MODEL_PATCH,  MODEL_PATCH,
                                            MODEL_PATCH,  MODEL_CHMOD,  MODEL_REMOVE, MODEL_REMOVE,
                                            MODEL_REMOVE, MODEL_RENAME, MODEL_RENAME, MODEL_LINK};
    struct model_call c = {.serial = ++m->n_calls};

    do {
        bool is_dir = rng_between(rng, 0, 4) == 0;
        unsigned first = is_dir ? 1 : MODEL_DIRS, last = is_dir ? MODEL_DIRS - 1 : MODEL_SLOTS - 1;

        c.kind = kinds[rng_between(rng, 0, sizeof(kinds) / sizeof(kinds[0]) - 1)];
        c.slot = (unsigned)rng_between(rng, first, last);
        c.to = (unsigned)rng_between(rng, first, last);
        if (!is_dir && rng_between(rng, 0, 1) == 0) /* in the same directory */
            c.to = MODEL_DIRS + 3 * model_parent(c.slot) + c.to % 3;
        c.mode = (is_dir ? S_IFDIR : S_IFREG) | (uint32_t)rng_between(rng, 0, 0777);
    } while (!is_valid(m, &c));
    if (c.slot >= MODEL_DIRS)
        c.size = c.length = draw_length(rng);
    if (c.kind == MODEL_PATCH) {
        uint64_t size = m->slots[c.slot]->bytes.len;

        c.offset = rng_between(rng, 0, size + draw_length(rng));
        c.size = max_u64(c.offset + c.length, rng_between(rng, 0, 3) > 0 ? size : 0);
    }
    return c;
}

/* --- applying --------------------------------------------------------------------------------- */

void model_fill(const struct model_call *call, uint8_t *bytes)
{
    for (uint64_t i = 0; i < call->length; i++)
        bytes[i] = (uint8_t)(call->serial + i + (i >> 8));
}

static struct model_file *create(struct tree_model *m, const struct model_call *c)
{
    struct model_file *f = m->files;

    while (count_names(m, f) > 0)
        f++;
    f->number = c->serial;
    f->mode = c->mode;
    return m->slots[c->slot] = f;
}

static void patch(struct model_file *f, const struct model_call *c)
{
    if (c->size > f->bytes.len)
        memset(buf_reserve(&f->bytes, c->size - f->bytes.len), 0, c->size - f->bytes.len);
    f->bytes.len = c->size;
    if (c->length > 0)
        model_fill(c, f->bytes.data + c->offset);
}

static void move(struct tree_model *m, unsigned from, unsigned to)
{
    m->slots[to] = m->slots[from];
    m->slots[from] = NULL;
    for (unsigned i = 0; from < MODEL_DIRS && i < 3; i++)
        move(m, MODEL_DIRS + 3 * from + i, MODEL_DIRS + 3 * to + i);
    if (from < MODEL_DIRS && from % 2 == 1)
        move(m, from + 1, to + 1);
}

void model_apply(struct tree_model *m, const struct model_call *call)
{
    struct model_file *f = m->slots[call->slot];

    switch (call->kind) {
    case MODEL_PUT:
        f = f != NULL ? f : create(m, call);
        buf_clear(&f->bytes);
        patch(f, call);
        break;
    case MODEL_PATCH:
        patch(f, call);
        break;
    case MODEL_CHMOD:
        f->mode = call->mode;
        break;
    case MODEL_REMOVE:
        m->slots[call->slot] = NULL;
        break;
    case MODEL_RENAME:
        move(m, call->slot, call->to);
        break;
    case MODEL_LINK:
        m->slots[call->to] = f;
        break;
    }
}

/* --- images ----------------------------------------------------------------------------------- */

static uint64_t digest(uint64_t number, uint32_t mode, uint32_t n_names, struct span value)
{
    const uint64_t words[] = {number, mode, n_names, hash_xxh3(value)};

    return hash_xxh3(span_of(words, sizeof(words))) | 1;
}

uint64_t model_digest(const struct record *rec, struct span value)
{
    return record_is_live(rec) ? digest(rec->rdev, rec->mode, record_n_links(rec), value) : 0;
}

struct tree_image model_image(const struct tree_model *m)
{
    struct tree_image image = {{0}};

    for (unsigned i = 0; i < MODEL_SLOTS; i++) {
        const struct model_file *f = m->slots[i];

        if (f != NULL)
            image.slots[i] = digest(f->number, f->mode, count_names(m, f), buf_span(&f->bytes));
    }
    return image;
}
