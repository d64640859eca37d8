/*
 * lost_files.c - takes the files whose data is gone out of a batch, so that the rest can be stored.
 *
 * The data of a large file waits on the replicas under a lease. That ends if the writer is cut off
 * for long, or if the disks fill up. A failed commit does not say whose blocks it lacked, so this
 * reads back all that the batch has staged.
 */
#include "common/base/minmax.h"
#include "common/client/blocks/blocks.h"
#include "common/client/journal/steps.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"

struct loss_search {
    struct job job;
    struct journal_batch *batch;
    size_t mutation, extent; /* that is being read ... */
    uint64_t n_read;         /* ... and how far */
    bool has_found;
};

static bool is_file(struct span key, const struct record *rec)
{
    return record_is_live(rec) && !key_is_marker(key) && !record_is_alias(rec);
}

/* Indexes the mutations by the files that they store. 0 or -ENOMEM. */
static int index_files(const struct journal_batch *batch, struct id_map *out)
{
    for (size_t i = 0; i < batch->n; i++) {
        const struct mutation *m = &batch->mutations[i];

        if (is_file(m->key, m->after) && id_map_set(out, record_file_id(m->after), i + 1) < 0)
            return -ENOMEM;
    }
    return 0;
}

/* Returns the mutation that gives a new key to the file that `source` had, or NULL. */
static const struct mutation *arrival_of(const struct journal_batch *b, const struct id_map *files,
                                         const struct mutation *source)
{
    uint64_t place = is_file(source->key, source->before)
                         ? id_map_get(files, record_file_id(source->before))
                         : 0;

    return place != 0 && &b->mutations[place - 1] != source ? &b->mutations[place - 1] : NULL;
}

/* `gzip f` deletes f because it has written f.gz. Only a rename's deletion is known to be safe. */
static bool may_rely_on_loss(const struct journal_batch *b, const struct id_map *files,
                             const struct mutation *m)
{
    const struct mutation *arrival = arrival_of(b, files, m);

    if (record_is_alias(m->after)) {
        uint64_t home = id_map_get(files, m->after->rdev);

        return home == 0 || mutation_is_dropped(&b->mutations[home - 1]);
    }
    return (m->after->flags & RECORD_TOMBSTONE) &&
           (arrival == NULL || mutation_is_dropped(arrival));
}

int journal_withdraw(struct journal_batch *batch)
{
    bool has_loss = batch->follows_loss;
    struct id_map files = {0};
    int err;

    for (size_t i = 0; i < batch->n; i++)
        has_loss |= batch->mutations[i].outcome == MUTATION_LOST;
    if (!has_loss)
        return 0;
    err = index_files(batch, &files);
    for (struct mutation *m = batch->mutations; err == 0 && m < batch->mutations + batch->n; m++)
        if (m->outcome == MUTATION_PENDING && may_rely_on_loss(batch, &files, m))
            m->outcome = MUTATION_WITHDRAWN;
    id_map_fini(&files);
    return err;
}

/* Returns the next extent with staged bytes that are not read yet, or NULL. */
static const struct extent *next_extent(struct loss_search *s)
{
    for (; s->mutation < s->batch->n; s->mutation++, s->extent = s->n_read = 0) {
        const struct mutation *m = &s->batch->mutations[s->mutation];

        for (; m->outcome == MUTATION_PENDING && s->extent < m->patch.n_extents;
             s->extent++, s->n_read = 0) {
            const struct extent *e = &m->patch.extents[s->extent];

            if (s->n_read < e->length && !pinned_bytes(e->source, &(struct value){0}))
                return e;
        }
    }
    return NULL;
}

static void on_fetched(void *arg, struct fetch_result *res)
{
    struct loss_search *s = arg;
    bool is_lost = res->err == -ESTALE || res->err == -EBADMSG;

    s->n_read += FETCH_LEN_MAX;
    s->has_found |= is_lost;
    if (is_lost)
        s->batch->mutations[s->mutation].outcome = MUTATION_LOST;
    job_resume(s, is_lost ? 0 : res->err, &res->why);
}

static void search_step(struct job *job)
{
    struct loss_search *s = (struct loss_search *)job;
    const struct extent *e = next_extent(s);

    if (e != NULL) {
        struct fetch_args args = {.from = e->source,
                                  .offset = e->source_offset + s->n_read,
                                  .length = min_u64(e->length - s->n_read, FETCH_LEN_MAX)};

        job_await(job, client_fetch(job->op.c, &args, on_fetched, s));
    } else if (s->has_found) {
        job_finish(job, 0);
    } else {
        job_finish(job, err_set(&job->why, -EIO, "the journal refers to unreadable blocks"));
    }
}

struct op *journal_find_lost(struct job *parent, struct journal_batch *batch)
{
    static const struct job_type type = {sizeof(struct loss_search), OP_OF_NODE, search_step, NULL};
    struct loss_search *s = job_new_untimed(&type, parent->op.c, batch->tree, job_resume, parent);

    if (s == NULL)
        return NULL;
    s->batch = batch;
    return &s->job.op;
}
