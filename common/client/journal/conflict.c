/*
 * conflict.c - keeps both versions of a file when another client has changed it meanwhile.
 *
 * Theirs stays under the key, and ours becomes a file with an inode number of its own: a copy next
 * to it, or the new name if we have renamed it. Names and numbers derive from the change's id, so
 * all appliers make the same file.
 */
#include <sys/stat.h>

#include "common/base/hash.h"
#include "common/client/journal/applying.h"
#include "common/proto/attrs/acl.h"
#include "common/proto/rename_note.h"
#include "common/proto/roots.h"

/* A second id for a change. */
static uint64_t derived_id(const struct task *t)
{
    return hash_fmix64(redo_id(t->a->set, t->rd)) | 1;
}

/* The other client may have narrowed the rights to the old contents, or removed their directory. */
static int make_private(struct task *t, struct record *rec)
{
    if (S_ISLNK(rec->mode))
        return 0;
    rec->mode &= S_IFMT | S_IRWXU;
    if (buf_set(&t->attrs, rec->attrs) == 0)
        acl_apply_mode(&t->attrs, rec->mode);
    rec->attrs = buf_span(&t->attrs);
    return t->attrs.err;
}

/* --- copies --- */

static bool needs_base(const struct redo *rd)
{
    return rd->patch.keep > 0 && rd->base.tree_size > 0;
}

/* An alias keeps its link id, which its home counts. Any other copy is a new file. */
static int copy_edit(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    struct task *t = ctx;

    (void)cur_value;
    if (t->a->cleared || record_is_live(cur) || record_is_recent(cur, redo_id(t->a->set, t->rd)))
        return -EALREADY;
    next->rec = t->rd->after;
    next->patch = &t->patch;
    if (record_is_alias(&next->rec))
        return 0;
    next->rec.links = (struct links){0};
    next->rec.generation = derived_id(t);
    next->rec.rdev = record_renumbered(&next->rec, derived_id(t));
    return make_private(t, &next->rec);
}

static void on_copied(void *arg, struct write_result *res)
{
    struct window_slot *slot = arg;
    struct task *t = slot->item;
    const struct record *rec = &res->rec.rec;
    bool has_failed = res->err < 0 && res->err != -EALREADY;
    bool exists = record_is_live(rec) || record_is_recent(rec, redo_id(t->a->set, t->rd));
    /* The other client's write has ended the lease of the base, as a replay may have found too. */
    bool may_lack_base = has_failed ? res->err == -ESTALE || res->err == -EBADMSG : !exists;

    if (may_lack_base && t->copy_kind == COPY_WHOLE && needs_base(t->rd) && !t->a->job.ending) {
        slot->op = conflict_copy(t, COPY_INCOMPLETE, slot);
        if (slot->op != NULL)
            return;
        task_fail(t, -ENOMEM, NULL);
    } else if (has_failed) {
        task_fail(t, res->err, &res->why);
    } else if (exists) {
        task_conclude(t, t->copy_kind == COPY_WHOLE ? MUTATION_COPIED : MUTATION_COPIED_IN_PART,
                      rec);
    } else if (t->rd->report != NULL) { /* the replay met no conflict, and later writes hide that */
        task_conclude(t, MUTATION_SUPERSEDED, &t->rd->report->theirs.rec);
    }
    job_slot_ended(slot);
}

/* Leaves out the first len bytes if none of them is known, so that an append gets no zeros. */
static void skip_missing_start(struct overlay *l, uint64_t len)
{
    if (len > l->size || (l->n > 0 && l->extents[0].offset < len))
        return;
    l->size -= len;
    for (size_t i = 0; i < l->n; i++)
        l->extents[i].offset -= len;
}

struct op *conflict_copy(struct task *t, enum copy_kind kind, struct window_slot *slot)
{
    const struct redo *rd = t->rd;
    struct write_args args = {.edit = copy_edit, .id = redo_id(t->a->set, rd)};
    struct pinned *base = NULL;
    int err = 0;

    t->copy_kind = kind;
    overlay_fini(&t->overlay);
    buf_clear(&t->key);
    conflict_copy_key(rd->key, args.id, kind, &t->key);
    if (kind == COPY_WHOLE && needs_base(rd))
        err = pinned_of_tree(t->a->job.op.c, rd->key, rd->base.root, rd->base.tree_size, &base);
    if (err == 0)
        err = overlay_init(&t->overlay, &rd->patch, base);
    pinned_unref(base);
    if (err < 0 || t->key.err < 0)
        return NULL;
    if (kind == COPY_INCOMPLETE)
        skip_missing_start(&t->overlay, rd->patch.keep);
    t->patch = (struct patch){0, t->overlay.size, t->overlay.extents, t->overlay.n};
    args.key = buf_span(&t->key);
    return task_write(t, args, on_copied, slot);
}

/* --- renamed files --- */

static int renumber_edit(void *ctx, const struct record *cur, struct value cur_value,
                         struct draft *next)
{
    struct task *t = ctx;

    (void)cur_value;
    if (!record_is_live(cur) || cur->links.role != LINK_NONE ||
        record_file_id(cur) != record_file_id(&t->rd->after))
        return -EALREADY;
    next->same_value = true;
    next->rec.rdev = record_renumbered(cur, derived_id(t));
    return make_private(t, &next->rec);
}

static void on_renumbered(void *arg, struct write_result *res)
{
    struct window_slot *slot = arg;
    struct task *t = slot->item;
    const struct record *rec = &res->rec.rec;

    if (res->err < 0 && res->err != -EALREADY)
        task_fail(t, res->err, &res->why);
    else if (record_is_live(rec) && rec->recent[0] == derived_id(t))
        task_conclude(t, MUTATION_RENUMBERED, rec);
    job_slot_ended(slot);
}

struct op *conflict_renumber(struct task *t, struct window_slot *slot)
{
    struct write_args args = {.key = t->rd->key, .edit = renumber_edit, .id = derived_id(t)};

    return task_write(t, args, on_renumbered, slot);
}
