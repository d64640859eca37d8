/* download.c - finds the holes of a value, and fetches the rest ahead of the archive's writer. */
#include "ctl/backup/download.h"

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/base/window.h"
#include "common/io/spool.h"

#define PART_LEN (1u << 20)
#define N_PARTS 8u

struct part {
    struct fetch_args args;
    struct fetch_result res;
    struct window_slot *slot;
};

static int seek(const struct download *d, struct pinned *from, enum fetch_what what,
                uint64_t *offset)
{
    struct fetch_args args = {.from = from, .what = what, .offset = *offset};
    struct fetch_result res = {0};

    if (cluster_fetch(d->cluster, &args, NULL, &res) < 0)
        *d->err = res.why;
    *offset = res.found;
    return res.err;
}

/* Appends a struct extent for each range that is not a hole. */
static int map_data(const struct download *d, const struct read_result *found, struct buf *out)
{
    const struct record *rec = &found->rec.rec;

    for (uint64_t start = 0, end = rec->size; start < rec->size; start = end) {
        if (record_is_tree(rec)) {
            int rc = seek(d, found->pinned, FETCH_NEXT_DATA, &start);

            end = start;
            if (rc == 0)
                rc = seek(d, found->pinned, FETCH_NEXT_HOLE, &end);
            if (rc < 0)
                return rc;
        }
        if (start < end)
            buf_add(out, &(struct extent){.offset = start, .length = end - start},
                    sizeof(struct extent));
    }
    return out->err;
}

static void on_fetched(void *arg, struct fetch_result *res)
{
    struct part *p = arg;

    p->res = *res;
    res->value = (struct value){0};
    window_post(p->slot);
}

static void start_part(const struct download *d, struct part *p, struct value head)
{
    struct fetch_result res = {0};

    if (p->args.offset + p->args.length <= head.len) {
        res.value = value_slice(head, p->args.offset, p->args.length);
    } else {
        res.err = cluster_fetch_async(d->cluster, &p->args, on_fetched, p);
        if (res.err == 0)
            return;
    }
    on_fetched(p, &res);
}

/* Passes the part on unless rc is an error already. Returns the new rc. */
static int finish_part(const struct download *d, struct part *p, struct hash_stream *sum, int rc)
{
    if (rc == 0 && p->res.err < 0) {
        rc = p->res.err;
        *d->err = p->res.why;
    }
    if (rc == 0 && sum != NULL) {
        hash_stream_add(sum, value_span(p->res.value));
        spool_pass(p->res.value, 0, p->res.value.len);
    } else if (rc == 0) {
        rc = writer_data(d->writer, p->args.offset, value_span(p->res.value));
        spool_pass(p->res.value, 0, p->res.value.len);
        d->progress->n_bytes += p->args.length;
        d->progress->done += p->args.length;
        progress_update(d->progress);
    }
    fetch_result_fini(&p->res);
    return rc;
}

/* The data goes to `sum`, or to the archive if that is NULL. */
static int copy_data(const struct download *d, const struct writer_key *k,
                     const struct read_result *found, struct hash_stream *sum)
{
    struct part parts[N_PARTS];
    struct window window;
    int rc = 0;

    window_init(&window, NULL, N_PARTS, 0);
    for (size_t i = 0; i < k->n_data; i++) {
        uint64_t end = k->data[i].offset + k->data[i].length;

        for (uint64_t at = k->data[i].offset; rc == 0 && at < end; at += PART_LEN) {
            struct window_slot *slot = window_enter(&window, NULL, 0);

            parts[slot->index].args = (struct fetch_args){
                .from = found->pinned, .offset = at, .length = min_u64(end - at, PART_LEN)};
            parts[slot->index].slot = slot;
            start_part(d, &parts[slot->index], found->value);
            if (!window_has_room(&window, 0))
                rc = finish_part(d, &parts[window_await(&window)], sum, rc);
        }
    }
    while (window.n > 0)
        rc = finish_part(d, &parts[window_await(&window)], sum, rc);
    return rc;
}

static int sum_data(const struct download *d, const struct writer_key *k,
                    const struct read_result *found, uint64_t *out)
{
    struct hash_stream *sum = hash_stream_new();
    int rc = sum != NULL ? copy_data(d, k, found, sum) : -ENOMEM;

    if (rc == 0)
        *out = hash_stream_sum(sum);
    hash_stream_free(sum);
    return rc;
}

static int write_member(const struct download *d, const struct writer_key *k,
                        const struct read_result *found)
{
    int rc = writer_begin_key(d->writer, k);

    if (rc < 0)
        return rc;
    rc = copy_data(d, k, found, NULL);
    /* A disk may fail between the two passes. The checksum then marks the member as damaged. */
    if (rc < 0 && !download_skips(d, rc))
        return rc;
    return writer_end_key(d->writer) < 0 ? -EIO : rc;
}

int download_key(const struct download *d, struct writer_key k, const struct read_result *found,
                 bool is_last)
{
    struct buf map = {0};
    uint64_t sum = 0;
    int rc = writer_link_key(d->writer, &k);

    if (rc != 0)
        return rc < 0 ? rc : 0;
    rc = map_data(d, found, &map);
    k.data = (const void *)map.data;
    k.n_data = map.len / sizeof(struct extent);
    if (rc == 0 && k.head.len < k.rec->size &&
        (d->skips != SKIP_NOTHING || (is_last && !writer_is_empty(d->writer)))) {
        rc = sum_data(d, &k, found, &sum);
        k.data_sum = &sum;
    }
    if (rc == 0)
        rc = write_member(d, &k, found);
    buf_fini(&map);
    return rc;
}
