/*
 * rebase.c - lets the renames of a batch take along what other clients have done to their files.
 *
 * A rename is two mutations: one stores the file under its new key, and one removes it from the
 * old. The first is applied before the second can notice a change. So, unlike other mutations, the
 * pair is merged before the commit, at the cost of reading the old key.
 */
#include <assert.h>
#include <stdlib.h>

#include "common/client/journal/merge.h"
#include "common/client/journal/steps.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/rename_note.h"

#define READS_MAX 64U /* under way at a time */

struct rebasing {
    struct job job;
    struct journal_batch *batch;
    struct id_map files;
    size_t next; /* mutation */
    int err;     /* the first failure */
    struct window window;
};

static bool is_file(struct span key, const struct record *rec)
{
    return record_is_live(rec) && !key_is_marker(key) && !record_is_alias(rec);
}

int journal_index_files(const struct journal_batch *batch, struct id_map *out)
{
    for (size_t i = 0; i < batch->n; i++) {
        const struct mutation *m = &batch->mutations[i];

        if (is_file(m->key, m->after) && id_map_set(out, record_file_id(m->after), i + 1) < 0)
            return -ENOMEM;
    }
    return 0;
}

struct mutation *journal_arrival(const struct journal_batch *batch, const struct id_map *files,
                                 const struct mutation *source)
{
    uint64_t place = is_file(source->key, source->before)
                         ? id_map_get(files, record_file_id(source->before))
                         : 0;

    assert(place <= batch->n);
    return place != 0 && &batch->mutations[place - 1] != source ? &batch->mutations[place - 1]
                                                                : NULL;
}

static bool make_rebased(struct mutation *m)
{
    if (m->rebased == NULL)
        m->rebased = calloc(1, sizeof(*m->rebased));
    return m->rebased != NULL;
}

int mutation_set_base(struct mutation *m, const struct record *base)
{
    if (!make_rebased(m) || record_replace(&m->rebased->before, base) < 0)
        return -ENOMEM;
    m->before = &m->rebased->before.rec;
    return 0;
}

static int take_merge(struct mutation *source, struct mutation *target, struct merge *mg,
                      const struct read_result *res)
{
    const struct record *theirs = &res->rec.rec;

    if (mg->taken == MERGED_DATA) {
        mg->rec.flags = theirs->flags;
        mg->rec.size = theirs->size;
        mg->rec.sums = theirs->sums;
        mg->rec.root = theirs->root;
    }
    if (!make_rebased(target) || record_replace(&target->rebased->after, &mg->rec) < 0 ||
        mutation_set_base(source, theirs) < 0)
        return -ENOMEM;
    target->after = &target->rebased->after.rec;
    target->merged = mg->taken > target->merged ? mg->taken : target->merged;
    if (mg->taken == MERGED_DATA) {
        struct extent *value = &target->rebased->value;

        pinned_unref(value->source);
        *value = (struct extent){.length = theirs->size, .source = pinned_ref(res->pinned)};
        target->patch = (struct patch){0, theirs->size, value, theirs->size > 0};
    }
    return 0;
}

/* A conflict is left for the appliers to find. */
static int rebase(struct mutation *source, struct mutation *target, const struct read_result *res)
{
    bool keeps_value = record_same_value(source->before, target->after);
    struct delta delta = {.flags = keeps_value ? 0 : DELTA_REPLACES};
    struct mutation whole = {
        .key = source->key, .before = source->before, .after = target->after, .delta = &delta};
    struct merge mg = {0};
    int err;

    if (record_state_id(source->before) == record_state_id(&res->rec.rec) ||
        !pinned_is_retained(res->pinned))
        return 0;
    err = merge_mutation(&whole, &res->rec.rec, &mg);
    if (err == 0)
        err = take_merge(source, target, &mg, res);
    merge_fini(&mg);
    return err == -ESTALE ? 0 : err;
}

static void on_read(void *arg, struct read_result *res)
{
    struct window_slot *slot = arg;
    struct rebasing *r = slot->window->owner;
    struct mutation *source = slot->item;

    if (r->err == 0 && res->err == 0) {
        r->err = rebase(source, journal_arrival(r->batch, &r->files, source), res);
    } else if (r->err == 0 && res->err != -EBADMSG) { /* the batch has the file's bytes */
        r->err = res->err;
        r->job.why = res->why;
    }
    job_slot_ended(slot);
}

static void rebasing_step(struct job *job)
{
    struct rebasing *r = (struct rebasing *)job;

    while (r->err == 0 && r->next < r->batch->n && window_has_room(&r->window, 0)) {
        struct mutation *m = &r->batch->mutations[r->next++];
        struct read_args args = {.key = m->key, .want_value = true};
        struct window_slot *slot;

        if (m->delta == NULL || journal_arrival(r->batch, &r->files, m) == NULL)
            continue;
        args.length = record_is_tree(m->before) ? 0 : INLINE_VALUE_MAX;
        slot = window_enter(&r->window, m, 0);
        r->err = window_begun(slot, read_begin(job->op.c, &args, on_read, slot));
    }
    if (r->window.n == 0)
        job_finish(job, r->err);
}

static void rebasing_finish(struct job *job, int err)
{
    (void)err;
    id_map_fini(&((struct rebasing *)job)->files);
}

struct op *journal_rebase(struct job *parent, struct journal_batch *batch)
{
    static const struct job_type type = {sizeof(struct rebasing), OP_OF_NODE, rebasing_step,
                                         rebasing_finish};
    struct rebasing *r = job_new_untimed(&type, parent->op.c, batch->tree, job_resume, parent);

    assert(batch->phase == JOURNAL_UNCOMMITTED);
    if (r == NULL)
        return NULL;
    r->batch = batch;
    r->job.window = &r->window;
    window_init(&r->window, r, READS_MAX, 0);
    r->err = journal_index_files(batch, &r->files);
    return &r->job.op;
}
