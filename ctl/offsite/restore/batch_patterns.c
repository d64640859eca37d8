/*
 * batch_patterns.c - restic tries each pattern on each name, so there must be few. A file is
 * therefore selected by the shortest start of its path that no unwanted file shares. In sorted
 * paths, the nearest unwanted file on either side shares the most.
 */
#include <stdlib.h>

#include "common/base/minmax.h"
#include "ctl/offsite/restore/batch.h"

static bool is_in_the_way(const struct batch_file *f, unsigned round)
{
    return f->round != round && f->state != FILE_INCIDENTAL;
}

/* Sets shared[i] to what file i shares with the next one in the way. Counts the round's files. */
static size_t measure_following(const struct batch *b, unsigned round, size_t *shared)
{
    size_t len = b->n_shared_after, n_chosen = 0;

    for (size_t i = batch_count(b); i-- > 0;) {
        const struct batch_file *f = batch_at(b, i);

        shared[i] = len;
        len = is_in_the_way(f, round) ? f->n_shared : min_u64(len, f->n_shared);
        n_chosen += f->round == round;
    }
    return n_chosen;
}

int batch_add_patterns(const struct batch *b, unsigned round, struct buf *out)
{
    size_t *shared_after = calloc(batch_count(b) + 1, sizeof(*shared_after));
    size_t shared_before = SIZE_MAX, n_chosen;
    struct span last = {0};
    int n = 0;

    if (shared_after == NULL)
        return -ENOMEM;
    n_chosen = measure_following(b, round, shared_after);
    for (size_t i = 0; i < batch_count(b); i++) {
        const struct batch_file *f = batch_at(b, i);
        struct span path = buf_span(&f->path);
        size_t shared;
        bool is_prefix;

        shared_before = is_in_the_way(f, round) ? SIZE_MAX : min_u64(shared_before, f->n_shared);
        if (f->round != round || (last.len > 0 && span_has_prefix(path, last)))
            continue;
        shared = max_u64(shared_before, shared_after[i]);
        /* A single file gets its exact path, so that any damage is its own. */
        is_prefix = shared < path.len && !f->is_out_of_order && n_chosen > 1;
        if (is_prefix)
            path = last = span_of(path.data, shared + 1);
        restic_add_pattern(out, "--include", path, is_prefix);
        n++;
    }
    free(shared_after);
    return out->err < 0 ? out->err : n;
}
