/*
 * rights.c - Linux's rules for a new file, and the limits of a copy. A ceiling is two u16 levels,
 * the u32 mode, uid, gid and length of the access ACL, and that ACL.
 */
#include "common/proto/attrs/rights.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "common/proto/attrs/marker.h"

struct ceiling {
    unsigned first_level, last_level;
    struct rights rights;
};

/* --- ceilings --------------------------------------------------------------------------------- */

static void add_ceiling(struct buf *out, struct ceiling limit)
{
    buf_u16(out, (uint16_t)limit.first_level);
    buf_u16(out, (uint16_t)limit.last_level);
    buf_u32(out, limit.rights.mode);
    buf_u32(out, limit.rights.uid);
    buf_u32(out, limit.rights.gid);
    buf_u32(out, (uint32_t)limit.rights.acl.len);
    buf_add_span(out, limit.rights.acl);
}

/* False at the end, or with c->err set. */
static bool next_ceiling(struct cursor *c, struct ceiling *limit)
{
    if (c->err != 0 || cursor_left(c) == 0)
        return false;
    limit->first_level = cursor_u16(c);
    limit->last_level = cursor_u16(c);
    limit->rights.mode = cursor_u32(c);
    limit->rights.uid = cursor_u32(c);
    limit->rights.gid = cursor_u32(c);
    limit->rights.acl = cursor_bytes32(c);
    if (limit->rights.acl.len > 0 && !acl_is_valid(limit->rights.acl))
        c->err = -EBADMSG;
    return c->err == 0;
}

void ceilings_add_source(struct buf *ceilings, const struct record *source, bool is_target_dir)
{
    struct ceiling limit = {.rights = acl_rights_of(source)};

    if (source->mode == 0)
        return;
    if (is_target_dir && S_ISREG(source->mode))
        limit.rights.mode |= (limit.rights.mode & (S_IRUSR | S_IRGRP | S_IROTH)) >> 2U;
    else if (is_target_dir ? !S_ISDIR(source->mode) : !S_ISREG(source->mode))
        limit.rights.mode &= S_IRUSR | S_IWUSR | S_IRGRP | S_IROTH; /* a symlink has mode 777 */
    add_ceiling(ceilings, limit);
}

void ceilings_add_dir(struct buf *ceilings, const struct record *marker, unsigned first_level,
                      unsigned last_level)
{
    if (record_is_live(marker) && marker->mode != 0)
        add_ceiling(ceilings, (struct ceiling){first_level, last_level, acl_rights_of(marker)});
}

bool ceilings_have_dirs(struct span ceilings)
{
    struct cursor c = cursor_of(ceilings);
    struct ceiling limit;

    while (next_ceiling(&c, &limit))
        if (limit.last_level > 0)
            return true;
    return false;
}

static bool closes(const struct record *marker, const struct rights *gate)
{
    struct rights dir = {.mode = ACCESSPERMS};

    if (marker != NULL && marker->mode != 0)
        dir = acl_rights_of(marker);
    return marker == NULL || acl_is_as_closed(&dir, gate);
}

void ceilings_pass(struct buf *ceilings, unsigned level, const struct record *marker)
{
    struct cursor c = cursor_of(buf_span(ceilings));
    struct buf kept = {.err = ceilings->err};
    struct ceiling limit;

    while (next_ceiling(&c, &limit))
        if (limit.first_level < level || !closes(marker, &limit.rights))
            add_ceiling(&kept, limit);
    if (c.err != 0)
        kept.err = -EBADMSG;
    buf_fini(ceilings);
    *ceilings = kept;
}

/* --- a new key -------------------------------------------------------------------------------- */

static bool is_gate(const struct creation *c, const struct ceiling *limit)
{
    return limit->first_level > c->level;
}

/* Steps through the ceilings that limit the key. A file in an existing directory has no gates. */
static bool next_limit(const struct creation *c, struct cursor *at, struct ceiling *limit)
{
    while (next_ceiling(at, limit))
        if (limit->last_level >= c->level && (S_ISDIR(c->mode) || !is_gate(c, limit)))
            return true;
    return false;
}

static bool may_own(const struct creation *c, uint32_t uid)
{
    struct cursor at = cursor_of(c->ceilings);
    struct ceiling limit;

    while (next_limit(c, &at, &limit)) {
        unsigned needed = (is_gate(c, &limit) ? 0 : S_IROTH) | (S_ISDIR(c->mode) ? S_IXOTH : 0);

        if (!acl_surely_admits(&limit.rights, uid, needed))
            return false;
    }
    return true;
}

/*
 * Finds the ceiling whose rights the key starts with. An owner can open a file at will, so it must
 * be a user whom all ceilings admit, or else root. False: there is no ceiling.
 */
static bool choose_ceiling(const struct creation *c, struct ceiling *out)
{
    struct cursor at = cursor_of(c->ceilings);
    bool found = false;

    for (struct ceiling limit; next_limit(c, &at, &limit); found = true) {
        *out = limit;
        if (limit.rights.uid != 0 && may_own(c, limit.rights.uid))
            return true;
        out->rights.uid = 0;
    }
    return found;
}

static int take_ceiling(const struct creation *c, const struct ceiling *limit, struct record *out,
                        struct buf *attrs)
{
    uint32_t mode = limit->rights.mode & ACCESSPERMS & ~(is_gate(c, limit) ? c->umask : 0);
    int err = limit->rights.acl.len > 0 ? acl_set_access(attrs, limit->rights.acl, &out->mode) : 0;

    out->mode = (c->mode & S_IFMT) | mode;
    out->uid = limit->rights.uid;
    out->gid = limit->rights.gid;
    acl_apply_mode(attrs, out->mode);
    return err;
}

static int inherit(const struct creation *c, uint32_t mode, struct record *out, struct buf *attrs)
{
    bool passes_group = (c->dir->mode & S_ISGID) != 0;

    out->mode = mode | (passes_group && S_ISDIR(mode) ? S_ISGID : 0);
    out->uid = c->has_user ? c->uid : c->dir->uid;
    out->gid = c->has_user && !passes_group ? c->gid : c->dir->gid;
    return acl_inherit(attrs, c->dir->attrs, c->umask, &out->mode);
}

int rights_of_new_key(const struct creation *c, struct record *out, struct buf *attrs)
{
    struct cursor at = cursor_of(c->ceilings);
    struct ceiling limit;
    bool is_copy = choose_ceiling(c, &limit);
    int err = 0;

    out->mode = out->uid = out->gid = 0;
    if (c->has_user || marker_is_inheritable(c->dir))
        err = inherit(c, c->mode | (is_copy ? ACCESSPERMS : 0), out, attrs);
    else if (is_copy)
        err = take_ceiling(c, &limit, out, attrs);
    while (err == 0 && next_limit(c, &at, &limit)) {
        acl_limit(attrs, out, &limit.rights, is_gate(c, &limit) ? LIMIT_SEARCH : LIMIT_ALL);
        if (S_ISDIR(c->mode) && !is_gate(c, &limit))
            out->mode |= limit.rights.mode & S_ISVTX;
    }
    return err == 0 && at.err != 0 ? -EBADMSG : err;
}
