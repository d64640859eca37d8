/* attrs.c - decides which result is the newest, and whether it is still valid. */
#include "fs/cache/table.h"

#include <assert.h>
#include <errno.h>

#include "common/base/clock.h"
#include "common/proto/attrs/ctime.h"

#define XATTRS_KEPT_MAX 1024U /* enough for ACLs, which the kernel asks for with each open */

static bool is_older(const struct inode *in, const struct found *found,
                     const struct cache_mark *mark)
{
    const struct cached_attrs *have = &in->attrs;

    if (in->state == INODE_NEW)
        return found->source != SOURCE_WRITE;
    /* Reads are linearizable. Versions alone would mislead once a tombstone is dropped. */
    if (found->source != SOURCE_ONE && mark->clock >= have->updated)
        return false;
    return found_is_newer(&have->found, found) &&
           (have->found.source != SOURCE_ONE || found->source == SOURCE_ONE);
}

static void install_locked(struct inode_table *t, struct inode *in, const struct found *found)
{
    struct found *have = &in->attrs.found;
    bool same_version = ballot_cmp(found->version, have->version) == 0;
    bool repeated = in->kind == INODE_FILE && same_version && !ballot_is_none(found->version) &&
                    found_content_id(have) != 0;
    unsigned kept =
        have->facts & (found->source == SOURCE_WRITE ? FOUND_HIDES_FILE | FOUND_NAMED_HERE
                       : same_version                ? FOUND_NAMED_HERE
                                                     : 0);

    if (repeated) {                               /* a listing knows less than a read */
        have->meta.n_links = found->meta.n_links; /* a link shows before its home is written */
        have->meta.ctime_ns = found->meta.ctime_ns;
        have->group = found->group;
        if (found->source != SOURCE_ONE)
            have->source = found->source;
        return;
    }
    in->attrs.has_xattrs &= same_version && !ballot_is_none(found->version);
    *have = *found;
    have->facts |= kept | (in->key_len == 0 ? FOUND_MARKER : 0);
    in->attrs.valid = 0;
    in->attrs.updated = ++t->clock;
    table_renumber_locked(t, in);
}

/* Unlike the attributes, the place does not depend on the changes below the directory. */
static bool proves_place(const struct inode_table *t, const struct inode *in,
                         const struct found *found, const struct cache_mark *mark)
{
    return in->kind == INODE_DIR && in->number != 0 && mark->epoch == t->epoch &&
           (found->source == SOURCE_FEED || (found->source == SOURCE_WRITE && !t->partial)) &&
           in->attrs.unplaced <= mark->clock;
}

enum update_result attrs_update_locked(struct inode_table *t, struct inode *in, struct found *found,
                                       const struct cache_mark *mark)
{
    struct cached_attrs *have = &in->attrs;
    bool same =
        found->source == SOURCE_WRITE || in == t->root || found_is_same_file(&have->found, found);

    assert(!(found->facts & FOUND_NAME_ONLY));
    found->key_serial = have->found.key_serial;
    if (is_older(in, found, mark))
        return same ? UPDATE_OLDER : UPDATE_VOID;
    if (found->source != SOURCE_ONE)
        have->newest = ballot_max(have->newest, found->version);
    if (!same) {
        have->valid = 0;
        return UPDATE_OTHER_FILE;
    }
    install_locked(t, in, found);
    if (in->state == INODE_NEW)
        in->state = INODE_LINKED;
    table_save_locked(t, in);
    if (proves_place(t, in, found, mark))
        have->place_epoch = t->epoch;
    /* Changes are not counted for the top directory and for pieces of long names. */
    if (mark_vouches_locked(t, mark, found->source) &&
        (in->kind == INODE_FILE || key_is_marker(key_of(in)))) {
        have->valid |= VALID_CACHED;
        have->epoch = t->epoch;
    }
    return UPDATE_DONE;
}

enum update_result inode_update(struct inode_table *t, struct inode *in, struct span key,
                                struct found *found, const struct cache_mark *mark)
{
    enum update_result result = UPDATE_VOID;

    table_lock(t);
    if (!inode_is_gone(in) && span_eq(key, key_of(in)))
        result = attrs_update_locked(t, in, found, mark);
    if (result == UPDATE_OTHER_FILE && in->kind == INODE_FILE)
        table_set_state_locked(t, in, INODE_DISPLACED);
    else if (result == UPDATE_OTHER_FILE)
        kernel_revoke_name_locked(t, in, NAME_IS_WRONG);
    table_unlock(t);
    return result;
}

void inode_adopt(struct inode_table *t, struct inode *dir, struct found *successor)
{
    table_lock(t);
    successor->key_serial = dir->attrs.found.key_serial + 1;
    dir->attrs.found = *successor;
    dir->attrs.has_xattrs = false;
    dir->attrs.valid = 0;
    dir->attrs.updated = ++t->clock;
    table_renumber_locked(t, dir);
    table_save_locked(t, dir);
    table_unlock(t);
}

void inode_change_locally(struct inode_table *t, struct inode *in, const struct attr_change *ch)
{
    struct attr_change dated = *ch;

    table_lock(t);
    if (in->kind == INODE_FILE)
        dated.ctime_ns = ctime_after(in->attrs.found.meta.ctime_ns, 1, ch->ctime_ns);
    meta_apply(&in->attrs.found.meta, &dated);
    table_unlock(t);
}

void attrs_trim_locked(struct inode *in)
{
    if (in->file == NULL && in->id != INODE_ROOT && in->attrs.xattrs.cap > XATTRS_KEPT_MAX) {
        buf_fini(&in->attrs.xattrs);
        in->attrs.has_xattrs = false;
    }
}

void inode_keep_xattrs(struct inode_table *t, struct inode *in, const struct found *found,
                       struct span list)
{
    struct cached_attrs *a = &in->attrs;

    table_lock(t);
    if (found == NULL || (found->key_serial == a->found.key_serial &&
                          ballot_cmp(found->version, a->found.version) == 0)) {
        buf_fini(&a->xattrs);
        if (list.len > 0)
            buf_add_span(&a->xattrs, list);
        a->has_xattrs = a->xattrs.err == 0;
        a->found.facts =
            (a->found.facts & ~(unsigned)FOUND_NO_XATTRS) | (list.len == 0 ? FOUND_NO_XATTRS : 0);
        attrs_trim_locked(in);
    }
    table_unlock(t);
}

int inode_kept_xattrs(struct inode_table *t, struct inode *in, struct buf *out)
{
    const struct cached_attrs *a = &in->attrs;
    bool none;
    int err;

    table_lock(t);
    none = a->found.facts & FOUND_NO_XATTRS;
    if (!none)
        buf_add_span(out, buf_span(&a->xattrs));
    err = none || a->has_xattrs ? 0 : -ENODATA;
    table_unlock(t);
    return out->err < 0 ? out->err : err;
}

struct found inode_attrs(struct inode_table *t, struct inode *in)
{
    struct found found;

    (void)inode_recall(t, in, 0, 0, &found);
    return found;
}

struct found inode_attrs_at(struct inode_table *t, struct span key, enum inode_kind kind)
{
    struct inode *in = inode_find(t, key, kind);
    struct found found = in != NULL ? inode_attrs(t, in) : (struct found){0};

    inode_put(t, in);
    return found;
}

bool inode_recall_at(struct inode_table *t, struct span key, enum inode_kind kind,
                     struct found *out)
{
    struct inode *in = inode_find(t, key, kind);
    bool known = in != NULL && in->state == INODE_LINKED &&
                 inode_recall(t, in, VALID_CACHED, 0, out) == ATTRS_VALID;

    inode_put(t, in);
    return known;
}

struct ballot inode_newest(struct inode_table *t, struct inode *in)
{
    struct ballot newest;

    table_lock(t);
    newest = in->attrs.newest;
    table_unlock(t);
    return newest;
}

bool inode_has_left_key(struct inode_table *t, struct inode *in)
{
    bool has;

    table_lock(t);
    has = in->state != INODE_NEW && ballot_cmp(in->attrs.deleted, in->attrs.found.version) > 0;
    table_unlock(t);
    return has;
}

static bool is_outdated(const struct cached_attrs *a)
{
    bool implicit_dir = a->found.kind == INODE_DIR && ballot_is_none(a->found.version);

    return !implicit_dir && ballot_cmp(a->found.version, a->newest) < 0;
}

bool attrs_are_cached_locked(const struct inode_table *t, const struct inode *in)
{
    return (in->attrs.valid & VALID_CACHED) && in->attrs.epoch == t->epoch &&
           !is_outdated(&in->attrs);
}

enum freshness inode_recall(struct inode_table *t, struct inode *in, unsigned wanted, pid_t thread,
                            struct found *out)
{
    struct cached_attrs *a = &in->attrs;
    enum freshness result;
    unsigned once;

    table_lock(t);
    *out = a->found;
    if (a->until_us <= t->listed_ended_us)
        a->valid &= ~(unsigned)VALID_LISTED;
    once = thread != 0 && thread == a->thread ? a->valid & wanted & ~(unsigned)VALID_CACHED : 0;
    a->valid &= ~once;
    if (((wanted & VALID_CACHED) && attrs_are_cached_locked(t, in)) ||
        (once != 0 && clock_now_us() < a->until_us))
        result = ATTRS_VALID;
    else
        result = is_outdated(a) ? ATTRS_OUTDATED : ATTRS_UNKNOWN;
    table_unlock(t);
    return result;
}

void inode_vouch(struct inode_table *t, struct inode *in, enum attrs_validity use, pid_t thread,
                 uint64_t until_us)
{
    table_lock(t);
    in->attrs.valid = (in->attrs.valid & VALID_CACHED) | use;
    in->attrs.thread = thread;
    in->attrs.until_us = until_us;
    if (use == VALID_LISTED)
        budget_note_listed_locked(t, in);
    else
        budget_note_use_locked(t, in);
    table_unlock(t);
}

void inode_end_listed(struct inode_table *t, uint64_t id)
{
    struct inode *in;

    table_lock(t);
    in = table_get_locked(t, id);
    if (in != NULL)
        in->attrs.valid &= ~(unsigned)VALID_LISTED;
    table_unlock(t);
}

void inode_end_all_listed(struct inode_table *t, uint64_t until_us)
{
    table_lock(t);
    if (t->listed_ended_us < until_us)
        t->listed_ended_us = until_us;
    table_unlock(t);
}

void inode_invalidate(struct inode_table *t, struct inode *in, unsigned validities)
{
    table_lock(t);
    in->attrs.valid &= ~validities;
    table_unlock(t);
}

/* --- the place of a directory --- */

void attrs_unplace_locked(struct inode_table *t, struct inode *in)
{
    if (in->kind == INODE_DIR) {
        in->attrs.place_epoch = in->attrs.until_us = 0;
        in->attrs.unplaced = ++t->clock;
    }
}

void attrs_track_locked(struct inode_table *t, struct inode *in)
{
    if (t->track != NULL &&
        (in->kind == INODE_DIR || in->file != NULL || kernel_keeps_alias_locked(t, in)) &&
        !atomic_exchange(&in->is_tracked, true))
        t->track(t->track_arg, in->id, in->kind);
}

void inode_track(struct inode_table *t, struct inode *in)
{
    table_lock(t);
    attrs_track_locked(t, in);
    table_unlock(t);
}

bool inode_is_placed(struct inode_table *t, struct inode *dir, pid_t thread)
{
    const struct cached_attrs *a = &dir->attrs;
    bool placed;

    table_lock(t);
    placed = (dir->number != 0 || dir == t->root) &&
             ((t->epoch != 0 && a->place_epoch == t->epoch) ||
              (thread != 0 && thread == a->thread && a->unplaced < a->updated &&
               clock_now_us() < a->until_us));
    table_unlock(t);
    return placed;
}

void inode_doubt_place(struct inode_table *t, struct inode *dir)
{
    table_lock(t);
    dir->attrs.valid = 0;
    attrs_unplace_locked(t, dir);
    attrs_track_locked(t, dir);
    table_unlock(t);
}
