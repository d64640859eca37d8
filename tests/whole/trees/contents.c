/* contents.c - cuts, joins and compares lists of runs. */
#include "tests/whole/trees/contents.h"

#include <assert.h>
#include <string.h>

#include "common/base/minmax.h"
#include "tests/lib/rng.h"

#define PERIOD 262139U /* of the stream: a prime, so that no two blocks of a file are equal */
#define HOLE SIZE_MAX

struct run {
    size_t len;
    size_t source; /* an offset in the stream, or HOLE */
};

/* Returns at least one of the run's bytes from this offset on. */
static struct span bytes_of(const struct run *r, size_t offset)
{
    static uint8_t stream[PERIOD], zeros[PERIOD];
    size_t at = r->source == HOLE ? 0 : (r->source + offset) % PERIOD;

    if (stream[0] == 0) /* letters, which also suit a link's target and a header */
        for (size_t i = 0; i < PERIOD; i++)
            stream[i] = (uint8_t)('a' + rng_mix(i) % 26);
    return span_of(r->source == HOLE ? zeros : stream + at, min_u64(r->len - offset, PERIOD - at));
}

static void add_run(struct buf *runs, struct run r)
{
    if (r.len > 0)
        buf_add(runs, &r, sizeof(r));
}

static void add_slice(struct buf *runs, struct contents c, size_t offset, size_t len)
{
    for (size_t i = 0; i < c.n_runs; i++) {
        struct run r = c.runs[i];
        size_t skipped = min_u64(offset, r.len), taken = min_u64(len, r.len - skipped);

        add_run(runs, (struct run){taken, r.source == HOLE ? HOLE : r.source + skipped});
        offset -= skipped;
        len -= taken;
    }
    add_run(runs, (struct run){len, HOLE});
}

static struct contents take_runs(const struct buf *runs, size_t size)
{
    assert(runs->err == 0);
    return (struct contents){(const void *)runs->data, runs->len / sizeof(struct run), size};
}

struct contents contents_new(size_t len)
{
    static size_t n_used;
    struct buf runs = {0};

    add_run(&runs, (struct run){len, n_used});
    n_used += len + 1;
    return take_runs(&runs, len);
}

struct contents contents_hole(size_t len)
{
    return contents_slice((struct contents){0}, 0, len);
}

struct contents contents_slice(struct contents c, size_t offset, size_t len)
{
    struct buf runs = {0};

    add_slice(&runs, c, offset, len);
    return take_runs(&runs, len);
}

struct contents contents_write(struct contents c, size_t offset, struct contents data)
{
    size_t end = offset + data.size, size = max_u64(end, c.size);
    struct buf runs = {0};

    add_slice(&runs, c, 0, offset);
    add_slice(&runs, data, 0, data.size);
    add_slice(&runs, c, end, size - end);
    return take_runs(&runs, size);
}

struct buf contents_bytes(struct contents c)
{
    struct buf out = {0};

    buf_reserve(&out, c.size + 1)[c.size] = 0;
    for (size_t i = 0; i < c.n_runs; i++)
        for (size_t start = out.len; out.len - start < c.runs[i].len;)
            buf_add_span(&out, bytes_of(&c.runs[i], out.len - start));
    return out;
}

size_t contents_match(struct contents c, size_t offset, struct span bytes)
{
    size_t n = 0;

    for (size_t i = 0; i < c.n_runs && n < bytes.len; offset -= c.runs[i++].len) {
        while (offset < c.runs[i].len && n < bytes.len) {
            struct span part = bytes_of(&c.runs[i], offset);
            size_t len = min_u64(part.len, bytes.len - n);

            if (memcmp(part.data, bytes.data + n, len) != 0) {
                while (*part.data++ == bytes.data[n])
                    n++;
                return n;
            }
            n += len;
            offset += len;
        }
    }
    return n;
}

bool contents_are(struct contents c, struct span bytes)
{
    return c.size == bytes.len && contents_match(c, 0, bytes) == bytes.len;
}

size_t contents_find_data(struct contents c, size_t offset)
{
    for (size_t i = 0, start = 0; i < c.n_runs; start += c.runs[i++].len)
        if (c.runs[i].source != HOLE && start + c.runs[i].len > offset)
            return max_u64(start, offset);
    return c.size;
}
