/*
 * xattr.c - extended attributes: user.*, kept in the record beside the value.
 *
 * Names that begin with user.kvfs. are answered by the mount: the version that the cluster has, and
 * the nodes that keep the key. They are not listed, so that programs which copy attributes leave
 * them alone, and cannot be set.
 */
#include "fs/vfs/impl.h"

#include <errno.h>
#include <string.h>
#include <sys/xattr.h>

#include "common/base/limits.h"
#include "fs/file/file.h"
#include "fs/vfs/change.h"
#include "fs/vfs/place.h"

#define PREFIX "user."
#define OWN_PREFIX "user.kvfs."

/* Returns 0, or why nothing can have an attribute of this name. */
static int check_name(const char *name)
{
    if (strncmp(name, PREFIX, strlen(PREFIX)) != 0)
        return -EOPNOTSUPP;
    if (name[strlen(PREFIX)] == 0)
        return -EINVAL;
    return strlen(name) <= ATTR_NAME_LEN_MAX ? 0 : -ERANGE;
}

/* --- reading ---------------------------------------------------------------------------------- */

/* A directory without a marker has no attributes. */
static int read_marker(struct fs *fs, struct caller *who, struct inode *in, struct read_args *args,
                       struct read_result *out)
{
    struct key_use k;
    int err = place_check(fs, who, in, REACH_EITHER);

    if (err < 0)
        return err;
    err = key_enter(fs, who, in, &k);
    args->key = buf_span(&k.key);
    if (err == 0 && key_is_marker(args->key))
        err = core_read(fs, who, args, out);
    key_leave(fs, &k);
    return err;
}

/* Reads the record that holds the attributes. -ENOENT: the file is gone, or not stored yet. */
static int read_record(struct fs *fs, struct caller *who, struct inode *in, struct read_result *out)
{
    struct read_args args = {.from = fs_from(fs, READ_ONE_IN_NEED)};
    struct found found;

    return in->kind == INODE_DIR ? read_marker(fs, who, in, &args, out)
                                 : bound_read(fs, who, in, REACH_EITHER, args, out, &found);
}

/* Appends the list of attributes. */
static int read_list(struct fs *fs, struct caller *who, uint64_t id, struct buf *out)
{
    struct inode *in = inode_get(fs->inodes, id);
    struct read_result res = {0};
    struct file *f = NULL; /* keeps the list of a file that goes, though its handles close */
    int err = in != NULL ? 0 : -ESTALE;

    if (err == 0 && in->kind == INODE_FILE)
        err = file_get(fs, in, &f);
    if (err == 0)
        err = read_record(fs, who, in, &res);
    if (err == 0)
        buf_add_span(out, res.rec.rec.attrs);
    if (err == -ENOENT)
        err = inode_kept_xattrs(fs->inodes, in, out);
    read_result_fini(&res);
    file_put(fs, f);
    inode_put(fs->inodes, in);
    return err < 0 ? err : out->err;
}

static bool is_own(const char *name)
{
    return strncmp(name, OWN_PREFIX, strlen(OWN_PREFIX)) == 0;
}

/* The same JSON as GET /replicas/{key}; takes no request. */
static int get_replicas(struct fs *fs, uint64_t id, struct buf *out)
{
    struct inode *in = inode_get(fs->inodes, id);
    struct buf key = {0}, json = {0};
    int err = in != NULL ? inode_last_key(fs->inodes, in, &key) : -ESTALE;

    if (err == 0 && key.len == 0)
        err = -ENODATA; /* the root */
    if (err == 0) {
        layout_owners_json(cluster_layout(fs->cluster), buf_span(&key), &json);
        err = json.err;
    }
    if (err == 0) {
        buf_add(out, json.data, json.len - 1); /* without its newline */
        err = out->err;
    }
    inode_put(fs->inodes, in);
    buf_fini(&key);
    buf_fini(&json);
    return err;
}

/* The same text as in the ETag of GET. */
static int get_version(struct fs *fs, struct caller *who, uint64_t id, struct buf *out)
{
    struct inode *in = inode_get(fs->inodes, id);
    struct read_result res = {0};
    char text[BALLOT_TEXT_LEN];
    int err = in != NULL ? read_record(fs, who, in, &res) : -ESTALE;

    inode_put(fs->inodes, in);
    if (err == -ENOENT || (err == 0 && !record_is_live(&res.rec.rec)))
        err = -ENODATA;
    if (err == 0) {
        ballot_text(res.rec.rec.version, text);
        buf_add_str(out, text);
        err = out->err;
    }
    read_result_fini(&res);
    return err;
}

static int get_own(struct fs *fs, struct caller *who, uint64_t id, const char *name,
                   struct buf *out)
{
    name += strlen(OWN_PREFIX);
    if (strcmp(name, "replicas") == 0)
        return get_replicas(fs, id, out);
    return strcmp(name, "version") == 0 ? get_version(fs, who, id, out) : -ENODATA;
}

int fs_getxattr(struct fs *fs, struct caller *who, uint64_t id, const char *name, struct buf *out)
{
    struct buf list = {0};
    struct span value;
    int err = check_name(name);

    if (err == 0 && is_own(name))
        return get_own(fs, who, id, name, out);
    if (err < 0) /* security.capability before each write: not worth a request */
        return err;
    err = read_list(fs, who, id, &list);
    if (err == 0)
        err = attr_find(buf_span(&list), ATTR_XATTR, span_str(name), &value);
    if (err == 0) {
        buf_add_span(out, value);
        err = out->err;
    }
    buf_fini(&list);
    return err;
}

/* `ls -l` lists the attributes of every entry, and the directory listing has told most answers. */
static bool is_cached_without_xattrs(struct fs *fs, uint64_t id)
{
    struct inode *in = inode_get(fs->inodes, id);
    struct found found;
    bool none = in != NULL && inode_is_named(in) &&
                inode_recall(fs->inodes, in, VALID_CACHED, 0, &found) == ATTRS_VALID &&
                (found.facts & FOUND_NO_XATTRS);

    inode_put(fs->inodes, in);
    return none;
}

int fs_listxattr(struct fs *fs, struct caller *who, uint64_t id, struct buf *out)
{
    struct buf list = {0};
    int err = is_cached_without_xattrs(fs, id) ? 0 : read_list(fs, who, id, &list);

    if (err == 0) {
        struct span name, value;
        enum attr_kind kind;
        size_t pos = 0;

        while ((err = attr_next(buf_span(&list), &pos, &kind, &name, &value)) > 0) {
            if (span_eq(name, span_str(LOCK_ID_ATTR)))
                continue;
            if (kind != ATTR_XATTR || span_eq(name, span_str(ORIGIN_ATTR)) ||
                span_eq(name, span_str(CLAIM_ATTR)))
                continue;
            buf_add_span(out, name);
            buf_u8(out, 0);
        }
        if (err == 0)
            err = out->err;
    }
    buf_fini(&list);
    return err;
}

/* --- changing --------------------------------------------------------------------------------- */

struct xattr_edit {
    struct span name, value;
    bool remove;
    int flags;
    struct buf attrs; /* of the last try */
};

/* Copies all attributes but `drop`. *had: it was there. */
static int copy_others(struct span list, struct span drop, struct buf *out, bool *had)
{
    struct span name, value;
    enum attr_kind kind;
    size_t pos = 0;
    int err;

    *had = false;
    while ((err = attr_next(list, &pos, &kind, &name, &value)) > 0) {
        if (kind == ATTR_XATTR && span_eq(name, drop))
            *had = true;
        else
            attr_add(out, kind, name, value);
    }
    return err < 0 ? err : out->err;
}

static int xattr_edit(void *ctx, const struct record *cur, struct record *next)
{
    struct xattr_edit *e = (struct xattr_edit *)ctx;
    bool had = false;
    int err;

    buf_clear(&e->attrs);
    err = copy_others(cur->attrs, e->name, &e->attrs, &had);
    if (err < 0)
        return err;
    if ((e->remove || (e->flags & XATTR_REPLACE)) && !had)
        return -ENODATA;
    if ((e->flags & XATTR_CREATE) && had)
        return -EEXIST;
    if (!e->remove) {
        /* The list has a limit, and each attribute takes a few bytes beside its name and value. */
        if (e->attrs.len + e->name.len + e->value.len + 16 > ATTRS_LEN_MAX)
            return -ENOSPC;
        attr_add(&e->attrs, ATTR_XATTR, e->name, e->value);
    }
    if (e->attrs.err < 0)
        return e->attrs.err;
    next->attrs = buf_span(&e->attrs);
    return 0;
}

static int change(struct fs *fs, struct caller *who, uint64_t id, struct xattr_edit *e)
{
    struct inode *in = inode_get(fs->inodes, id);
    struct record_change ch = {
        .attrs = &(struct attr_change){.ctime_ns = attr_now_ns()}, .edit = xattr_edit, .ctx = e};
    struct file *f;
    int err;

    if (in == NULL)
        return -ESTALE;
    f = inode_file(fs->inodes, in);
    /* The attribute needs a record. Storing the file makes one, with the file's owner and mode. */
    err = file_status(f).fresh ? file_flush(fs, who, f) : 0;
    if (err == 0)
        err = change_store(fs, who, in, REACH_EITHER, &ch);
    if (err == -ENOENT)
        err = core_refuse(fs, who, id);
    buf_fini(&e->attrs);
    file_put(fs, f);
    inode_put(fs->inodes, in);
    return err;
}

int fs_setxattr(struct fs *fs, struct caller *who, uint64_t id, const char *name, struct span value,
                int flags)
{
    struct xattr_edit e = {.name = span_str(name), .value = value, .flags = flags};
    int err = check_name(name);

    if (err == 0 && is_own(name))
        err = -EPERM;
    if (err == 0 && value.len > ATTR_VALUE_LEN_MAX)
        err = -E2BIG;
    return err < 0 ? err : change(fs, who, id, &e);
}

int fs_removexattr(struct fs *fs, struct caller *who, uint64_t id, const char *name)
{
    struct xattr_edit e = {.name = span_str(name), .remove = true};
    int err = check_name(name);

    if (err == 0 && is_own(name))
        err = -EPERM;
    return err < 0 ? err : change(fs, who, id, &e);
}
