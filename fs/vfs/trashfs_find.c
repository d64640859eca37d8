/* trashfs_find.c - scans the trash for what one caller may see of it. */
#include "fs/vfs/trashfs.h"

#include <sys/stat.h>

#include "common/client/register/expiry.h"
#include "common/proto/attrs/overwrite.h"
#include "fs/core/root.h"

#define FEW_ROWS 8U /* of a page, where the first answers the question as a rule */

void kept_file_fini(struct kept_file *f)
{
    buf_fini(&f->entry_key);
    record_copy_fini(&f->rec);
}

/* --- one removal ------------------------------------------------------------------------------ */

/* A device would open on a mount with allow_dev. */
static bool has_usable_contents(const struct inquiry *q, const struct trash_event *e)
{
    const struct record *rec = e->entry != NULL ? &e->entry->rec : NULL;

    return rec != NULL && e->entry->has_contents && e->entry->links.role != LINK_ALIAS &&
           !S_ISCHR(rec->mode) && !S_ISBLK(rec->mode) &&
           !root_is_record(e->name, rec->mode, rec->size) &&
           !expiry_is_due(e->entry->expires_ns, cluster_now(q->fs->cluster));
}

static bool is_lost_link(const struct trash_event *e)
{
    return e->entry != NULL && e->entry->has_record && e->entry->links.role == LINK_ALIAS &&
           !e->removal.keeps_nothing &&
           (e->removal.kind == REMOVAL_DELETED || e->removal.kind == REMOVAL_REPLACED);
}

/* A home's own entry shows only under the names of its aliases. */
static bool may_show(const struct inquiry *q, const struct trash_event *e)
{
    return e->group == 0 && (has_usable_contents(q, e) || is_lost_link(e));
}

/* Copies the record without what would give a program privileges. */
static int copy_record(const struct trash_event *e, struct record_copy *out)
{
    struct record rec = e->entry->rec;
    struct buf attrs = {0};
    int err = buf_set(&attrs, rec.attrs);

    (void)xattr_remove(&attrs, CAPABILITY_ATTR);
    rec.attrs = buf_span(&attrs);
    rec.mode &= ~(uint32_t)(S_ISUID | S_ISGID);
    if (err == 0)
        err = record_replace(out, &rec);
    buf_fini(&attrs);
    return err;
}

static int take_version(const struct trash_event *e, struct kept_file *out)
{
    int err = buf_set(&out->entry_key, e->entry_key);

    if (err == 0)
        err = copy_record(e, &out->rec);
    return err < 0 ? err : 1;
}

/*
 * True if the entry has the file as it was when the alias was removed. Through its other names it
 * may have got new contents and rights since. An unlink gives its own date to the file's ctime, or
 * to its end, so that date proves that no change has followed, whatever the writers' clocks show.
 */
static bool is_file_of_link(const struct inquiry *q, const struct trash_event *link,
                            const struct trash_event *e)
{
    bool is_end = e->group == link->entry->links.group && e->removal.kind == REMOVAL_DELETED;
    int64_t removed_ns = (int64_t)link->time_us * 1000;

    if (!has_usable_contents(q, e) || e->entry->rec.rdev != link->entry->rec.rdev)
        return false;
    if (e->entry->rec.ctime_ns == removed_ns || (is_end && e->time_us == link->time_us))
        return true;
    return q->sees_all && span_has_prefix(e->name, q->root) &&
           (is_end || e->time_us > link->time_us) && e->entry->rec.mtime_ns <= removed_ns;
}

/* Takes the earliest entry that fits, if there are several. */
static int follow_link(struct inquiry *q, const struct trash_event *link, struct kept_file *out)
{
    struct trash_query query = {key_placed_as(link->entry->links.home), .extent = TRASH_OF_NAME,
                                .group = link->entry->links.group};
    uint64_t found_us = UINT64_MAX;
    struct trash_scan *s;
    struct trash_event e;
    int got = inquiry_scan(q, query, &s);

    while (got >= 0 && (got = inquiry_next(q, s, &e)) > 0) {
        if (e.time_us < found_us && is_file_of_link(q, link, &e)) {
            found_us = e.time_us;
            got = take_version(&e, out);
        }
    }
    trash_scan_free(s);
    if (got == -EACCES) /* the home is beyond the token */
        return 0;
    return got < 0 ? got : found_us != UINT64_MAX;
}

/* listed: as for trash_find_dir(). *closed_len: as in a passage. */
static int see(struct inquiry *q, const struct trash_event *e, const struct span *listed,
               struct kept_file *out, size_t *closed_len)
{
    struct passage p = {key_parent(e->name), e->time_us, .lists = listed != NULL};
    int got;

    *closed_len = 0;
    if (!may_show(q, e) || e->name.len == q->root.len)
        return 0;
    if (listed != NULL)
        p.listed = *listed;
    got = inquiry_passes(q, &p);
    *closed_len = p.closed_len;
    if (got <= 0)
        return got;
    return is_lost_link(e) ? follow_link(q, e, out) : take_version(e, out);
}

/* --- lookups ---------------------------------------------------------------------------------- */

/* True if the name is that of the directory key + "/", or sorts before it. */
static bool is_up_to_dir(struct span name, struct span key)
{
    return name.len == key.len || name.data[key.len] <= '/';
}

/* The scan goes on to the next name, which mostly saves the lookup one for a directory. */
int trash_find_file(struct inquiry *q, struct span key, bool for_listing, struct kept_file *out,
                    bool *may_be_dir)
{
    struct trash_query query = {key, .extent = TRASH_OF_DIRECTORY, .page_rows = FEW_ROWS};
    struct span dir = key_parent(key);
    struct trash_scan *s;
    struct trash_event e;
    int got = inquiry_scan(q, query, &s), found = 0;

    *may_be_dir = false;
    for (unsigned n = 1; got >= 0 && (got = inquiry_next(q, s, &e)) > 0; n++) {
        if (e.name.len > key.len || (found > 0 && n >= FEW_ROWS)) {
            *may_be_dir = is_up_to_dir(e.name, key);
            break;
        }
        if (found == 0)
            got = found = see(q, &e, for_listing ? &dir : NULL, out, &(size_t){0});
    }
    trash_scan_free(s);
    return got < 0 ? got : found;
}

struct search {
    struct trash_query query;
    const struct span *listed;
    struct buf next; /* the name from which to scan on; empty: the search is over */
    uint64_t time_us;
};

/* True if the scan ends here: at a directory that is closed, or to go on with larger pages. */
static bool breaks_off(struct search *at, struct span name, size_t closed_len, unsigned n_seen)
{
    if (closed_len > at->query.prefix.len) {
        buf_add(&at->next, name.data, closed_len - 1);
        buf_u8(&at->next, '/' + 1);
    } else if (closed_len == 0 && n_seen == at->query.page_rows) {
        buf_add_span(&at->next, name);
        at->query.page_rows = 0;
        return true;
    }
    return closed_len != 0;
}

static int search_on(struct inquiry *q, struct search *at)
{
    struct kept_file file = {0};
    struct trash_scan *s;
    struct trash_event e;
    size_t closed_len;
    int got;

    at->query.start_at = buf_span(&at->next);
    got = inquiry_scan(q, at->query, &s);
    buf_clear(&at->next);
    for (unsigned n = 1; got == 0 && (got = inquiry_next(q, s, &e)) > 0; n++) {
        at->time_us = e.time_us;
        got = see(q, &e, at->listed, &file, &closed_len);
        if (got == 0 && breaks_off(at, e.name, closed_len, n))
            break;
    }
    trash_scan_free(s);
    kept_file_fini(&file);
    return at->next.err < 0 ? at->next.err : got;
}

int trash_find_dir(struct inquiry *q, struct span prefix, const struct span *listed,
                   uint64_t *time_us)
{
    struct search at = {{prefix, .page_rows = FEW_ROWS}, .listed = listed};
    int got;

    do
        got = search_on(q, &at);
    while (got == 0 && at.next.len > 0);
    *time_us = at.time_us;
    buf_fini(&at.next);
    return got;
}

int trash_find_entry(struct inquiry *q, struct span entry_key, struct record_copy *out)
{
    struct trash_place place = {0};
    struct trash_scan *s;
    struct trash_event e;
    int got;

    if (!key_trash_place(entry_key, &place))
        return 0;
    got = inquiry_scan(
        q, (struct trash_query){place.name, .extent = TRASH_OF_NAME, .group = place.group}, &s);
    while (got >= 0 && (got = inquiry_next(q, s, &e)) > 0 && !span_eq(e.entry_key, entry_key))
        continue;
    if (got > 0 && !has_usable_contents(q, &e))
        got = 0;
    if (got > 0 && copy_record(&e, out) < 0)
        got = -ENOMEM;
    trash_scan_free(s);
    return got;
}

/* --- listings --------------------------------------------------------------------------------- */

int trash_list(struct inquiry *q, struct span prefix, trash_visit_fn *visit, void *ctx)
{
    struct span dir = prefix.len == 0 || key_is_marker(prefix) ? prefix : key_parent(prefix);
    struct kept_file file = {0};
    struct buf shown = {0};
    struct trash_scan *s;
    struct trash_event e;
    int got = inquiry_scan(q, (struct trash_query){prefix, .extent = TRASH_OF_DIRECTORY}, &s);

    while (got >= 0 && (got = inquiry_next(q, s, &e)) > 0) {
        bool is_dir = e.fate == TRASH_DIRECTORY;

        if (e.name.len == prefix.len || span_eq(e.name, buf_span(&shown)))
            continue;
        got = is_dir ? trash_find_dir(q, e.name, &dir, &(uint64_t){0})
                     : see(q, &e, &dir, &file, &(size_t){0});
        if (got > 0 && (got = buf_set(&shown, e.name)) == 0)
            got = visit(ctx, e.name, is_dir ? NULL : &file);
    }
    trash_scan_free(s);
    kept_file_fini(&file);
    buf_fini(&shown);
    return got;
}
