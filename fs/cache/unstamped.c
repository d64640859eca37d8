/* unstamped.c - advances the times of directories from the change feed. */
#include "fs/cache/unstamped.h"

#include <sys/param.h>

#include "common/proto/key_class.h"
#include "fs/cache/table.h"

#define REPORT_DELAY_MAX_NS (FEED_SILENT_US * INT64_C(1000))

/* True if utimens may have followed. */
static bool was_set_after(const struct meta *m, int64_t written_ns)
{
    return meta_mtime_origin(m) == MTIME_SET && m->ctime_ns >= written_ns;
}

static void advance_locked(struct inode_table *t, struct inode *dir, int64_t written_ns)
{
    const struct meta *seen = &dir->attrs.found.meta;
    struct unstamped *u = &dir->unstamped;
    int64_t last_ns =
        MAX(u->shown_ns, meta_mtime_origin(seen) == MTIME_OF_ENTRY ? seen->mtime_ns : 0);
    int64_t now_ns = attr_now_ns();

    /* A ctime that leads by more than a report can be late comes from a wrong clock. */
    if (was_set_after(seen, written_ns) && seen->ctime_ns - written_ns < REPORT_DELAY_MAX_NS)
        return;
    u->shown_ns = now_ns > last_ns ? now_ns : last_ns + (last_ns < INT64_MAX);
    u->written_ns = MAX(u->written_ns, written_ns);
    u->seen_ns = seen->mtime_ns;
    kernel_revoke_attrs_locked(t, dir);
}

/* False if the directory may have appeared or vanished with the key, which changes its parent. */
static bool has_stayed(const struct inode *dir, enum feed_kind kind)
{
    return kind == FEED_PUT || (dir->attrs.found.facts & FOUND_MARKER);
}

void unstamped_note(struct inode_table *t, struct span key, struct ballot version,
                    enum feed_kind kind)
{
    if (key_is_internal(key))
        return;
    table_lock(t);
    for (size_t len = key.len; len-- > 0;) {
        bool is_prefix = len == 0 || key.data[len - 1] == '/';
        struct inode *dir =
            is_prefix ? table_find_locked(t, span_of(key.data, len), INODE_DIR) : NULL;

        if (dir == NULL)
            continue;
        advance_locked(t, dir, (int64_t)ballot_time_us(version.counter) * 1000);
        if (has_stayed(dir, kind))
            break;
    }
    table_unlock(t);
}

void unstamped_show(struct inode_table *t, const struct inode *dir, struct meta *m)
{
    struct unstamped u;

    table_lock(t);
    u = dir->unstamped;
    table_unlock(t);
    if (u.shown_ns == 0 || (meta_mtime_origin(m) == MTIME_OF_ENTRY && m->mtime_ns >= u.shown_ns) ||
        (was_set_after(m, u.written_ns) && m->mtime_ns != u.seen_ns))
        return;
    m->mtime_ns = u.shown_ns;
    m->ctime_ns = MAX(m->ctime_ns, u.shown_ns);
}

void unstamped_clear(struct inode_table *t, struct inode *dir)
{
    table_lock(t);
    dir->unstamped.shown_ns = 0;
    table_unlock(t);
}
