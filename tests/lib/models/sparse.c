/* sparse.c - a model of sparse values and patches. */
#include "tests/lib/models/sparse.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#define KIB UINT64_C(1024)
#define PATTERN_PERIOD 65521u /* a prime, so that a misplaced block shows */
#define BLOCK ((uint64_t)BLOCK_LEN_MAX)

/* --- values ---------------------------------------------------------------------------------- */

static void fill(uint8_t *out, struct sparse_run run)
{
    static uint8_t pattern[PATTERN_PERIOD];

    if (pattern[0] == 0) {
        for (unsigned i = 0; i < PATTERN_PERIOD; i++)
            pattern[i] = (uint8_t)(1 + rng_mix(i) % 255);
    }
    for (uint64_t done = 0, n; done < run.length; done += n) {
        uint64_t at = (run.pattern_offset + done) % PATTERN_PERIOD;

        n = MIN(run.length - done, PATTERN_PERIOD - at);
        memcpy(out + done, pattern + at, n);
    }
}

static void add_run(struct sparse *v, struct sparse_run run)
{
    struct sparse_run *runs = realloc(v->runs, (v->n_runs + 1) * sizeof *runs);

    assert(runs != NULL);
    v->runs = runs;
    v->runs[v->n_runs++] = run;
}

/* Appends the range [start, end) of `from` at `offset`. */
static void add_range(struct sparse *v, uint64_t offset, const struct sparse *from, uint64_t start,
                      uint64_t end)
{
    for (size_t i = 0; i < from->n_runs; i++) {
        struct sparse_run r = from->runs[i];
        uint64_t lo = MAX(start, r.offset), hi = MIN(end, r.offset + r.length);

        if (lo < hi)
            add_run(v, (struct sparse_run){offset + lo - start, hi - lo,
                                           r.pattern_offset + lo - r.offset});
    }
}

void sparse_fini(struct sparse *v)
{
    free(v->runs);
    *v = (struct sparse){0};
}

bool sparse_matches(const struct sparse *v, uint64_t offset, struct span bytes)
{
    uint8_t *expected = calloc(1, bytes.len + 1);
    struct sparse window = {0};
    bool equal;

    assert(expected != NULL);
    add_range(&window, 0, v, offset, offset + bytes.len);
    for (size_t i = 0; i < window.n_runs; i++)
        fill(expected + window.runs[i].offset, window.runs[i]);
    equal = span_eq(bytes, span_of(expected, bytes.len));
    sparse_fini(&window);
    free(expected);
    return equal && (bytes.len == 0 || offset + bytes.len <= v->size);
}

static uint64_t next_data(const struct sparse *v, uint64_t offset)
{
    for (size_t i = 0; i < v->n_runs; i++) {
        if (v->runs[i].offset + v->runs[i].length > offset)
            return MAX(offset, v->runs[i].offset);
    }
    return v->size;
}

/* Zeros may be reported as data, but data never as a hole. */
bool sparse_explains(const struct sparse *v, const struct fetch_args *args,
                     const struct fetch_result *res)
{
    uint64_t offset = MIN(args->offset, v->size);

    if (args->what == FETCH_BYTES || args->what == FETCH_EXCERPT)
        return res->value.len == MIN(args->length, v->size - offset) &&
               sparse_matches(v, offset, value_span(res->value));
    if (res->found < offset)
        return false;
    if (args->what == FETCH_NEXT_DATA)
        return res->found <= next_data(v, offset);
    return res->found == v->size || next_data(v, res->found) > res->found;
}

/* --- random choices -------------------------------------------------------------------------- */

static uint64_t draw_length(struct rng *rng)
{
    if (rng_chance(rng, 500))
        return rng_between(rng, 1, 100);
    return rng_chance(rng, 500) ? BLOCK * rng_between(rng, 1, 2) : rng_between(rng, 1, 3 * BLOCK);
}

/* Draws a position up to max: at or near the value's end, a run, or the edge of a subtree. */
static uint64_t draw_position(struct rng *rng, const struct sparse *v, uint64_t max)
{
    uint64_t at = v->size, distance = draw_length(rng);

    if (v->n_runs > 0 && rng_chance(rng, 500)) {
        struct sparse_run r = v->runs[rng_below(rng, v->n_runs)];

        at = r.offset + r.length * rng_below(rng, 2);
    } else if (rng_chance(rng, 750)) {
        at = block_reach((unsigned)rng_below(rng, MAX(block_root_level(max), 1)));
        at *= rng_below(rng, 4);
    }
    if (rng_chance(rng, 600))
        at = rng_chance(rng, 400) ? at + distance : at - MIN(at, distance);
    return MIN(at, max);
}

struct fetch_args sparse_draw_fetch(struct rng *rng, struct sparse_source from)
{
    struct fetch_args args = {.from = from.pinned};

    args.offset = draw_position(rng, from.model, from.model->size);
    if (rng_chance(rng, 250)) {
        args.what = FETCH_EXCERPT;
        args.length = rng_between(rng, 1, BLOCK - args.offset % BLOCK);
    } else if (rng_chance(rng, 800)) {
        args.length = 2 * draw_length(rng);
    } else {
        args.what = rng_chance(rng, 500) ? FETCH_NEXT_DATA : FETCH_NEXT_HOLE;
    }
    return args;
}

/* --- patches --------------------------------------------------------------------------------- */

static void add_extent(struct sparse_patch *p, struct extent e)
{
    assert(p->patch.n_extents < SPARSE_EXTENTS_MAX && e.length > 0);
    p->extents[p->patch.n_extents++] = e;
    p->patch.extents = p->extents;
    p->patch.size = MAX(p->patch.size, e.offset + e.length);
}

void sparse_patch_write(struct sparse_patch *p, struct sparse_run run)
{
    struct blob *b = blob_new(run.length);
    struct extent e = {.offset = run.offset, .length = run.length};

    assert(b != NULL);
    fill(b->data, run);
    e.source = pinned_of_value((struct value){b, b->data, b->len});
    assert(e.source != NULL);
    blob_unref(b);
    add_extent(p, e);
    add_run(&p->written, run);
}

/* Adds a part of the source, no longer than e: in place, moved by whole blocks, or unaligned. */
static void draw_copy(struct rng *rng, struct sparse_patch *p, struct extent e,
                      struct sparse_source from)
{
    uint64_t size = from.model->size, length = draw_length(rng);

    e.source_offset = draw_position(rng, from.model, size);
    if (e.offset < size && rng_chance(rng, 500)) {
        e.source_offset = e.offset;
        length = size;
    } else if (rng_chance(rng, 600)) {
        e.source_offset = e.source_offset / BLOCK * BLOCK + e.offset % BLOCK;
        length += block_reach(1) * rng_below(rng, 4);
    }
    if (e.source_offset >= size)
        return;
    length = MIN(length, size - e.source_offset);
    e.length = MIN(e.length, length);
    e.source = pinned_ref(from.pinned);
    add_extent(p, e);
    add_range(&p->written, e.offset, from.model, e.source_offset, e.source_offset + e.length);
}

static uint64_t end_of_extents(const struct sparse_patch *p)
{
    size_t n = p->patch.n_extents;

    return n > 0 ? p->extents[n - 1].offset + p->extents[n - 1].length : 0;
}

static void draw_extent(struct rng *rng, const struct sparse *base, struct sparse_source source,
                        uint64_t size_max, struct sparse_patch *p)
{
    uint64_t at = rng_chance(rng, 150) ? 0 : draw_position(rng, base, size_max);
    uint64_t end = draw_position(rng, base, size_max), length = draw_length(rng);

    at = MAX(at, end_of_extents(p));
    if (at == size_max)
        return;
    if (source.model != NULL && rng_chance(rng, 600))
        draw_copy(rng, p, (struct extent){.offset = at, .length = size_max - at}, source);
    else if (end > at && rng_chance(rng, 300))
        add_extent(p, (struct extent){.offset = at, .length = end - at});
    else
        sparse_patch_write(
            p, (struct sparse_run){at, MIN(length, size_max - at), rng_below(rng, PATTERN_PERIOD)});
}

/* Rewrites a few KiB at a multiple of that within a run, as a database does. */
static void draw_page(struct rng *rng, const struct sparse *base, struct sparse_patch *p)
{
    struct sparse_run r = base->runs[rng_below(rng, base->n_runs)];
    uint64_t at = (r.offset + rng_below(rng, r.length)) / KIB * KIB;
    uint64_t length = KIB * rng_between(rng, 1, 12);

    if (at >= end_of_extents(p) && at + length <= base->size)
        sparse_patch_write(p, (struct sparse_run){at, length, rng_below(rng, PATTERN_PERIOD)});
}

void sparse_patch_draw(struct rng *rng, const struct sparse *base, struct sparse_source source,
                       uint64_t size_max, struct sparse_patch *out)
{
    uint64_t size = rng_chance(rng, 200) ? draw_position(rng, base, size_max) : 0;

    out->patch.keep = rng_chance(rng, 250) ? draw_position(rng, base, base->size) : base->size;
    out->patch.size = MAX(size, out->patch.keep);
    for (uint64_t n = rng_between(rng, 0, SPARSE_EXTENTS_MAX); n > 0; n--) {
        if (base->n_runs > 0 && rng_chance(rng, 300))
            draw_page(rng, base, out);
        else
            draw_extent(rng, base, source, size_max, out);
    }
}

struct sparse sparse_patch_apply(const struct sparse_patch *p, const struct sparse *base)
{
    struct sparse v = {.size = p->patch.size};
    uint64_t at = 0;

    for (size_t i = 0; i < p->patch.n_extents; i++) {
        const struct extent *e = &p->extents[i];

        add_range(&v, at, base, at, MIN(e->offset, p->patch.keep));
        at = e->offset + e->length;
        add_range(&v, e->offset, &p->written, e->offset, at);
    }
    add_range(&v, at, base, at, p->patch.keep);
    return v;
}

void sparse_patch_fini(struct sparse_patch *p)
{
    for (size_t i = 0; i < p->patch.n_extents; i++)
        pinned_unref(p->extents[i].source);
    sparse_fini(&p->written);
    *p = (struct sparse_patch){0};
}
