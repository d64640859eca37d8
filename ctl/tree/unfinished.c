/* unfinished.c - reads and conditionally writes the marker of a copy's target. */
#include "ctl/tree/unfinished.h"

#include <assert.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/private_errors.h"
#include "common/proto/attrs/attr_list.h"
#include "ctl/backup/placement.h"
#include "ctl/base/output.h"

#define COPYING_ATTR "kvfs.copying" /* mounts hide it, so no user can forge it */

bool unfinished_is(const struct record *marker)
{
    return record_is_live(marker) && marker->mode == S_IFDIR &&
           xattr_find(marker->attrs, COPYING_ATTR, NULL);
}

static int check_vacant(const struct unfinished *u, struct err *err)
{
    struct known_keys keys = {u->cluster, u->target, .err = err};
    unsigned flags;
    int rc = known_keys_find(&keys, u->target, &flags);

    known_keys_fini(&keys);
    if (rc == 0 && (flags & (KNOWN_EXISTS | KNOWN_HAS_ENTRIES)))
        return err_set(err, -EEXIST, "the target %s exists",
                       log_quote(u->target.data, u->target.len));
    return rc < 0 ? rc : placement_check_range(u->cluster, u->target, "create", err);
}

int unfinished_find(struct unfinished *u, struct err *err)
{
    struct read_result res = {0};
    const struct record *marker = &res.rec.rec;
    struct span source;
    int rc = cluster_read(u->cluster, &(struct read_args){.key = u->target}, NULL, &res);

    if (rc < 0) {
        *err = res.why;
        (void)output_blame_key(err, rc, u->target);
    } else if (!unfinished_is(marker)) {
        rc = check_vacant(u, err);
    } else if (xattr_find(marker->attrs, COPYING_ATTR, &source) && span_eq(source, u->source)) {
        u->number = marker->rdev;
    } else {
        rc = err_set(err, -EEXIST,
                     "the target is an unfinished copy of another directory, %s; finish that "
                     "copy, or delete it with 'kvctl remove'",
                     log_quote(source.data, source.len));
    }
    read_result_fini(&res);
    return rc;
}

static int write_marker(const struct unfinished *u, struct key_change c, struct err *err)
{
    int rc;

    c.key = u->target;
    c.required_rdev = u->number;
    c.renews_ctime = true;
    rc = tree_writer_add_planned(u->writer, &c, (struct usage){.keys = c.kind == CHANGE_CREATE});
    rc = tree_writer_finish(u->writer, rc);
    if (rc == -EEXIST || rc == KEY_CHANGED)
        return err_set(err, -EBUSY, "another copy or program has taken the target meanwhile");
    return rc;
}

int unfinished_begin(struct unfinished *u, struct err *err)
{
    struct key_change c = {u->number != 0 ? CHANGE_REPLACE : CHANGE_CREATE,
                           .rec = {.mode = S_IFDIR, .uid = geteuid(), .gid = getegid()}};
    struct buf attrs = {0};
    uint64_t bits;
    int rc;

    if (getrandom(&bits, sizeof(bits), 0) < 0)
        return -errno;
    rc = xattr_set(&attrs, COPYING_ATTR, u->source);
    c.rec.rdev = inode_number_from(bits) | UINT64_C(1) << 32;
    c.rec.mtime_ns = c.rec.atime_ns = (int64_t)cluster_now(u->cluster).now_us * 1000;
    c.rec.attrs = buf_span(&attrs);
    if (rc == 0)
        rc = write_marker(u, c, err);
    if (rc == 0)
        u->number = c.rec.rdev;
    buf_fini(&attrs);
    return rc;
}

int unfinished_end(const struct unfinished *u, const struct cut_row *marker, struct err *err)
{
    struct key_change c = {.kind = CHANGE_UNMARK};

    assert(u->number != 0);
    if (marker != NULL) {
        c = (struct key_change){CHANGE_REPLACE, .rec = marker->rec.rec, .saved = marker,
                                .is_copy = true};
        c.rec.rdev = c.rec.mode != 0 ? u->number : 0;
        c.rec.expires_ns = 0;
    }
    return write_marker(u, c, err);
}
