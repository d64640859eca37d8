/* upload.c - cuts a value into parts, and stages several at once. */
#include "ctl/backup/upload.h"

#include "common/base/minmax.h"
#include "common/base/window.h"

#define N_STAGES 4u
#define N_EXTENTS_MAX 256u /* each has a lease to renew, so more are joined into one */

struct stage {
    uint64_t offset; /* in the value */
    struct extent part;
    struct stage_args args;
    struct stage_result res;
    struct window_slot *slot;
};

struct staging {
    const struct upload *u;
    const struct tar_member *member;
    struct buf *extents;
    struct value part; /* being filled, up to the length of its blob */
    uint64_t part_offset;
    struct window window;
    struct stage stages[N_STAGES];
};

static int add_staged(const struct upload *u, struct buf *extents, uint64_t offset,
                      const struct stage_result *res)
{
    if (res->err == 0)
        return extents_add(extents, offset, pinned_ref(res->pinned));
    *u->err = res->why;
    return res->err;
}

int upload_join(const struct upload *u, struct span key, uint64_t size, struct buf *extents)
{
    struct stage_args args = {.key = key, .patch = extents_patch(extents, size)};
    struct stage_result res = {0};
    int rc;

    (void)cluster_stage(u->cluster, &args, NULL, &res);
    extent_list_fini(extents);
    rc = add_staged(u, extents, 0, &res);
    stage_result_fini(&res);
    return rc;
}

static int join_if_many(struct staging *s, uint64_t size)
{
    return extents_patch(s->extents, size).n_extents < N_EXTENTS_MAX
               ? 0
               : upload_join(s->u, s->member->key, size, s->extents);
}

/* Adds the oldest stage to the extents unless rc is an error already. Returns the new rc. */
static int finish_stage(struct staging *s, int rc)
{
    struct stage *stage = &s->stages[window_await(&s->window)];

    if (rc == 0)
        rc = add_staged(s->u, s->extents, stage->offset, &stage->res);
    pinned_unref(stage->part.source);
    stage_result_fini(&stage->res);
    return rc < 0 ? rc : join_if_many(s, stage->offset + stage->part.length);
}

static void on_staged(void *arg, struct stage_result *res)
{
    struct stage *stage = arg;

    stage->res = *res;
    res->pinned = NULL;
    window_post(stage->slot);
}

static int stage_part(struct staging *s)
{
    struct window_slot *slot = window_enter(&s->window, NULL, 0);
    struct stage *stage = &s->stages[slot->index];
    int rc = -ENOMEM;

    *stage = (struct stage){
        .offset = s->part_offset,
        .part = {.length = s->part.len, .source = pinned_of_value(s->part)},
        .args = {s->member->key, .patch = {0, s->part.len, &stage->part, 1},
                 .is_first = s->part_offset == 0, .stripe = stripe_at(s->part_offset)},
        .slot = slot,
    };
    value_fini(&s->part);
    if (stage->part.source != NULL)
        rc = cluster_stage_async(s->u->cluster, &stage->args, on_staged, stage);
    if (rc < 0)
        on_staged(stage, &(struct stage_result){.err = rc});
    return !window_has_room(&s->window, 0) ? finish_stage(s, 0) : 0;
}

/* Makes the current part one that covers the offset. Parts are aligned, so blocks are sent once. */
static int seek_part(struct staging *s, uint64_t offset)
{
    struct blob *blob = s->part.blob;
    int rc;

    if (blob != NULL && offset < s->part_offset + blob->len)
        return 0;
    rc = blob != NULL ? stage_part(s) : 0;
    if (rc < 0)
        return rc;
    s->part_offset = offset - offset % BLOCK_LEN_MAX;
    blob = blob_new(min_u64(s->member->rec.size - s->part_offset, UPLOAD_PART_LEN));
    if (blob == NULL)
        return -ENOMEM;
    s->part = (struct value){blob, blob->data, 0};
    return 0;
}

/* Holes inside a part are filled with zeros, which the client turns into holes again. */
static int add_bytes(struct staging *s, uint64_t offset, struct span bytes)
{
    for (size_t done = 0, n, at; done < bytes.len; done += n) {
        int rc = seek_part(s, offset + done);

        if (rc < 0)
            return rc;
        at = offset + done - s->part_offset;
        n = min_u64(bytes.len - done, s->part.blob->len - at);
        memset(s->part.blob->data + s->part.len, 0, at - s->part.len);
        memcpy(s->part.blob->data + at, bytes.data + done, n);
        s->part.len = at + n;
    }
    return 0;
}

int upload_value(const struct upload *u, const struct tar_member *m, struct buf *extents)
{
    struct staging s = {.u = u, .member = m, .extents = extents};
    struct span bytes;
    uint64_t offset;
    int rc;

    window_init(&s.window, NULL, N_STAGES, 0);
    while ((rc = u->source.next(u->source.ctx, &offset, &bytes)) == 1) {
        rc = add_bytes(&s, offset, bytes);
        if (rc < 0)
            break;
        u->progress->n_bytes += bytes.len;
        progress_update(u->progress);
    }
    while (s.window.n > 0)
        rc = finish_stage(&s, rc);
    if (rc == 0 && s.part.len > 0)
        rc = extents_add(extents, s.part_offset, pinned_of_value(s.part));
    value_fini(&s.part);
    return rc;
}
