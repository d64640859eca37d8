/* ops.c - the table of handlers, what they share, and the handlers of inodes: lookup, attributes,
 * extended attributes. */
#include "fs/ops/ops.h"

#include <assert.h>
#include <string.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/base/transition.h"
#include "common/proto/attrs/acl.h"
#include "fs/base/inspect.h"
#include "fs/base/mountpoint.h"
#include "fs/ops/pump.h"

/* An entry reply may make an inode known to the kernel just after the notification that it has
 * changed. So limit how long the kernel believes such attributes. */
#define NEW_ATTR_TIMEOUT_MAX_S 1.0
#define ROOT_ATTR_TIMEOUT_MAX_S 1.0 /* programs stat the mount point to see whether kvfs is alive */
#define ERRNO_MAX 4095

/* --- what all share --------------------------------------------------------------------------- */

/* The caller got a signal. libfuse holds the request's lock, so this never runs after
 * request_end(). */
static void on_interrupt(fuse_req_t req, void *arg)
{
    (void)req;
    caller_signalled(arg);
}

/* The handlers of calls that change an open file call locks_guard() themselves. */
static bool changes_by_name(enum fs_call call)
{
    return call == CALL_CREATE || call == CALL_MKDIR || call == CALL_MKNOD ||
           call == CALL_SYMLINK || call == CALL_LINK || call == CALL_UNLINK || call == CALL_RMDIR ||
           call == CALL_RENAME || call == CALL_SETXATTR || call == CALL_REMOVEXATTR;
}

void request_begin(fuse_req_t req, enum fs_call call, struct caller *who)
{
    const struct fuse_ctx *ctx = fuse_req_ctx(req);

    caller_begin(mount_of(req)->callers, call, ctx->uid, ctx->gid, ctx->pid, who);
    who->umask = ctx->umask;
    who->is_mapped = mount_of(req)->idmap == IDMAP_ON;
    who->is_judged = who->is_mapped || (call == CALL_SETXATTR && mount_of(req)->has_setxattr_flags);
    who->keeps_setid = who->is_judged && idmap_keeps_setid(pump_request());
    fuse_req_interrupt_func(req, on_interrupt, who);
    if (pump_is_trying())
        caller_time_out(who);
    fs_expire_caches(mount_of(req)->fs, who);
    if (changes_by_name(call))
        locks_guard(mount_of(req)->locks, who, NULL);
}

/* The one place that turns our errors into the kernel's. Trouble in the cluster must never read as
 * "no such file". */
static int errno_for_kernel(int err)
{
    if (err == LOOK_AGAIN)
        return EHOSTDOWN;
    if (err < -ERRNO_MAX) { /* of private_errors.h; an abort would cost users unflushed data */
        assert(!checks_invariants);
        return EIO;
    }
    switch (-err) {
    case EBADMSG: /* damaged on every replica */
    case EBADE:   /* the nodes hold another ring */
    case ENOLCK:  /* the lock that guards the call is lost */
    case -FILE_CRASHED:
    case EPROTO:
    case EREMCHG:
        return EIO;
    case EUSERS: /* too many writers of one key */
        return EBUSY;
    default:
        return error_is_outage(err) ? EHOSTDOWN : -err;
    }
}

/* A node that is down has its own line in the log, but a full one has none. */
static enum log_event failure_event(const struct caller *who)
{
    return strstr(who->why.msg, strerror(ENOSPC)) != NULL ? EVENT_FAILED_FOR_SPACE : EVENT_FAILED;
}

static bool may_belong_to_removal(enum fs_call call)
{
    return call != CALL_READ && call != CALL_OPEN && call != CALL_LINK;
}

/* Without a sync before it, a reply that raises the size shows the zeros after the old end. */
static bool only_shows_attrs(enum fs_call call)
{
    return call == CALL_LOOKUP || call == CALL_GETATTR;
}

int request_end(fuse_req_t req, struct caller *who, int err)
{
    int code = errno_for_kernel(caller_result(who, err));

    /* A mount that has lost its directory must not look empty, or a mirror of it is emptied too. */
    if (code == ENOENT && root_is_removed(fs_inodes(mount_of(req)->fs)) && !control_has(who->dir))
        code = ESTALE;
    if (code == 0 && only_shows_attrs(who->call) && notifier_has_left(mount_of(req)->notifier))
        code = ENOTCONN;
    if (code == ESTALE && may_belong_to_removal(who->call) && !who->repeats_lookup)
        mount_of(req)->fs->walk_refused_us = clock_now_us();
    if (changes_by_name(who->call) || who->call == CALL_SETATTR)
        fs_acknowledge_changes(mount_of(req)->fs);
    fuse_req_interrupt_func(req, NULL, NULL);
    metrics_answered(mount_of(req)->metrics, who->call, code, caller_age_us(who));
    caller_end(who);
    if (code == EIO || code == ENOMEM || code == EHOSTDOWN)
        log_event(failure_event(who), "error=%s reason=%s", strerrorname_np(code),
                  log_text(who->why.msg));
    return code;
}

void reply_status(fuse_req_t req, struct caller *who, int err)
{
    if (request_succeeds(req, who, err))
        fuse_reply_err(req, 0);
}

bool request_succeeds(fuse_req_t req, struct caller *who, int err)
{
    int code;

    if (err < 0 && pump_is_trying() && errno_for_kernel(caller_result(who, err)) == EHOSTDOWN) {
        fuse_req_interrupt_func(req, NULL, NULL);
        caller_end(who);
        fuse_reply_none(req);
        pump_try_later();
        return false;
    }
    code = request_end(req, who, err);
    if (code != 0)
        fuse_reply_err(req, code);
    return code == 0;
}

static unsigned name_timeout_s(const struct fs_entry *e)
{
    bool may_move = S_ISDIR(e->st.st_mode) && !snapfs_has(e->id) && !control_has(e->id);

    return may_move && e->name_s > DIR_NAME_TIMEOUT_S ? DIR_NAME_TIMEOUT_S : e->name_s;
}

/*
 * Names and attributes get a timeout only while the change feed vouches for them. Otherwise the
 * kernel must ask on each path walk, or it would not see what other mounts have done.
 */
void fill_entry(const struct mount *m, const struct fs_entry *e, struct fuse_entry_param *out)
{
    double attr_s = 0;

    if (snapfs_has(e->id))
        attr_s = SNAPFS_CACHE_S;
    else if (m->attr_timeout_s > 0 && fs_attrs_hold(m->fs, e->id, &e->st))
        attr_s =
            m->attr_timeout_s < NEW_ATTR_TIMEOUT_MAX_S ? m->attr_timeout_s : NEW_ATTR_TIMEOUT_MAX_S;
    *out = (struct fuse_entry_param){
        .ino = e->id, .attr = e->st, .attr_timeout = attr_s, .entry_timeout = name_timeout_s(e)};
}

/* The kernel has forgotten the inode, or never heard of it. */
static void forget(struct mount *m, uint64_t id, uint64_t nlookup)
{
    if (control_has(id))
        control_forget(m->control, id, nlookup);
    else
        fs_forget(m->fs, id, nlookup);
}

void reply_entry(fuse_req_t req, struct caller *who, int err, const struct fs_entry *e)
{
    struct mount *m = mount_of(req);
    struct fuse_entry_param param;

    if (!request_succeeds(req, who, err))
        return;
    fill_entry(m, e, &param);
    if (fuse_reply_entry(req, &param) == -ENOENT)
        forget(m, e->id, 1); /* the caller is gone */
}

/* --- session ---------------------------------------------------------------------------------- */

static void on_statfs(fuse_req_t req, fuse_ino_t ino)
{
    struct statvfs st;
    struct caller who;

    request_begin(req, CALL_STATFS, &who);
    /* umount(8) either runs our helper, or asks this and takes the mount for any FUSE. */
    if (mount_of(req)->fs->policy.defers_changes && inspect_is_program(who.pid, "umount"))
        (void)fs_barrier(mount_of(req)->fs, &who, BARRIER_DRAINS);
    fs_statfs(mount_of(req)->fs, &who, ino, &st);
    request_end(req, &who, 0);
    fuse_reply_statfs(req, &st);
}

/* Identifies the caller of a request that is not counted as a call. */
static struct caller identify(fuse_req_t req)
{
    const struct fuse_ctx *ctx = fuse_req_ctx(req);

    return (struct caller){
        .uid = ctx->uid, .pid = ctx->pid, .is_mapped = mount_of(req)->idmap == IDMAP_ON};
}

static void reply_reload(fuse_req_t req, bool begins)
{
    struct mount *m = mount_of(req);
    struct caller who = identify(req);
    struct reload_status status;
    int err = -ENOSYS;

    if (m->on_reload != NULL)
        err = caller_owns_mount(&who) ? m->on_reload(m->callback_arg, begins, &status) : -EPERM;
    if (err < 0)
        fuse_reply_err(req, -err);
    else
        fuse_reply_ioctl(req, 0, &status, sizeof(status));
}

static void reply_withheld(fuse_req_t req)
{
    struct caller who = identify(req);
    struct withheld_files files;

    report_withheld(mount_of(req)->fs, &files);
    if (!report_shows_names(&who))
        files = (struct withheld_files){.n = files.n, .names = "only root can see their names"};
    fuse_reply_ioctl(req, 0, &files, sizeof(files));
}

static void on_ioctl(fuse_req_t req, fuse_ino_t ino, unsigned cmd, void *arg,
                     struct fuse_file_info *fi, unsigned flags, const void *in, size_t in_len,
                     size_t out_len)
{
    (void)arg, (void)fi, (void)flags, (void)in, (void)in_len, (void)out_len;
    if (control_is_top(ino) && (cmd == RELOAD_BEGIN || cmd == RELOAD_POLL))
        reply_reload(req, cmd == RELOAD_BEGIN);
    else if (control_is_top(ino) && cmd == LIST_WITHHELD)
        reply_withheld(req);
    else
        fuse_reply_err(req, ENOSYS);
}

/* --- inodes ----------------------------------------------------------------------------------- */

static void on_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
    struct mount *m = mount_of(req);
    struct caller who;
    struct fs_entry e;
    int err;

    request_begin(req, CALL_LOOKUP, &who);
    who.dir = parent;
    if (!control_is_name(parent, name))
        parent = id_of(req, parent);
    if (control_has(parent) || control_is_name(parent, name))
        err = control_lookup(m->control, &who, parent, name, &e);
    else
        err = fs_lookup(m->fs, &who, parent, name, &e);
    reply_entry(req, &who, err, &e);
}

static void on_forget(fuse_req_t req, fuse_ino_t ino, uint64_t nlookup)
{
    forget(mount_of(req), ino, nlookup);
    fuse_reply_none(req);
}

static void on_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets)
{
    for (size_t i = 0; i < count; i++)
        forget(mount_of(req), forgets[i].ino, forgets[i].nlookup);
    fuse_reply_none(req);
}

/*
 * asked: the kernel asked for these attributes, and will drop them if it was notified of a change
 * meanwhile. It does not check this for attributes that come back from its own changes, so those
 * of a directory get no timeout. Those of a file only expire.
 */
static void reply_attr(fuse_req_t req, struct caller *who, int err, fuse_ino_t ino,
                       const struct stat *st, bool asked)
{
    struct mount *m = mount_of(req);
    double attr_s = snapfs_has(ino) ? SNAPFS_CACHE_S : 0;

    if (!request_succeeds(req, who, err))
        return;
    if ((asked || !S_ISDIR(st->st_mode)) && m->attr_timeout_s > 0 && fs_attrs_hold(m->fs, ino, st))
        attr_s = m->attr_timeout_s;
    if (ino == FUSE_ROOT_ID && attr_s > ROOT_ATTR_TIMEOUT_MAX_S)
        attr_s = ROOT_ATTR_TIMEOUT_MAX_S;
    fuse_reply_attr(req, st, attr_s);
}

static void on_getattr(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
    struct caller who;
    struct stat st;
    int err;

    request_begin(req, CALL_GETATTR, &who);
    ino = id_of(req, ino);
    if (control_has(ino))
        err = control_getattr(mount_of(req)->control, ino, &st);
    else
        err = fs_getattr(mount_of(req)->fs, &who, ino, handle_of(req, fi), &st);
    if (err == 0 && control_has(ino) && st.st_size == 0)
        st.st_size = (off_t)opened_text_len(mount_of(req)->opened, ino);
    reply_attr(req, &who, err, ino, &st, true);
}

static void on_access(fuse_req_t req, fuse_ino_t ino, int mask)
{
    struct caller who;
    int err;

    request_begin(req, CALL_ACCESS, &who);
    ino = id_of(req, ino);
    if (control_has(ino))
        err = control_access(mount_of(req)->control, ino, mask);
    else
        err = fs_access(mount_of(req)->fs, &who, ino, mask);
    reply_status(req, &who, err);
}

static struct attr_change change_of(const struct stat *attr, int to_set)
{
    struct attr_change ch = {.mode = attr->st_mode, .uid = attr->st_uid, .gid = attr->st_gid};

    if (to_set & FUSE_SET_ATTR_MODE)
        ch.set |= CHANGE_MODE;
    if (to_set & FUSE_SET_ATTR_UID)
        ch.set |= CHANGE_UID;
    if (to_set & FUSE_SET_ATTR_GID)
        ch.set |= CHANGE_GID;
    if (to_set & (FUSE_SET_ATTR_MTIME | FUSE_SET_ATTR_MTIME_NOW))
        ch.set |= CHANGE_MTIME;
    if (to_set & (FUSE_SET_ATTR_ATIME | FUSE_SET_ATTR_ATIME_NOW))
        ch.set |= CHANGE_ATIME;
    ch.mtime_ns = to_set & FUSE_SET_ATTR_MTIME_NOW ? attr_now_ns() : attr_ns_of(attr->st_mtim);
    ch.atime_ns = to_set & FUSE_SET_ATTR_ATIME_NOW ? attr_now_ns() : attr_ns_of(attr->st_atim);
    return ch;
}

static void on_setattr(fuse_req_t req, fuse_ino_t ino, struct stat *attr, int to_set,
                       struct fuse_file_info *fi)
{
    struct attr_change ch = change_of(attr, to_set);
    uint64_t size = to_set & FUSE_SET_ATTR_SIZE ? (uint64_t)attr->st_size : UINT64_MAX;
    struct caller who;
    struct stat st;
    int err;

    request_begin(req, CALL_SETATTR, &who);
    ino = id_of(req, ino);
    err = control_has(ino) ? -EROFS : 0;
    if (err == 0) {
        locks_guard(mount_of(req)->locks, &who, handle_of(req, fi));
        err = fs_setattr(mount_of(req)->fs, &who, ino, handle_of(req, fi), &ch, size, &st);
    }
    reply_attr(req, &who, err, ino, &st, false);
}

static void on_readlink(fuse_req_t req, fuse_ino_t ino)
{
    struct buf target = {0};
    struct caller who;
    int err;

    request_begin(req, CALL_READLINK, &who);
    err = snapfs_has(ino) ? snapfs_readlink(snapfs_of(req), &who, ino, &target)
                          : fs_readlink(mount_of(req)->fs, &who, ino, &target);
    buf_u8(&target, 0);
    if (request_succeeds(req, &who, err < 0 ? err : target.err))
        fuse_reply_readlink(req, (const char *)target.data);
    buf_fini(&target);
}

/* --- extended attributes ---------------------------------------------------------------------- */

/* size: the room for the answer; 0 asks for its length. */
static void reply_xattr(fuse_req_t req, struct caller *who, int err, const struct buf *b,
                        size_t size)
{
    if (!request_succeeds(req, who, err == 0 && size > 0 && b->len > size ? -ERANGE : err))
        return;
    if (size == 0)
        fuse_reply_xattr(req, b->len);
    else
        fuse_reply_buf(req, (const char *)b->data, b->len);
}

static int get_xattr(fuse_req_t req, struct caller *who, fuse_ino_t ino, const char *name,
                     struct buf *out)
{
    if (snapfs_has(ino))
        return snapfs_getxattr(snapfs_of(req), who, ino, name, out);
    return control_has(ino) ? -ENODATA : fs_getxattr(mount_of(req)->fs, who, ino, name, out);
}

/* cp and tar read both ACLs of a directory, and copy neither if one is "not supported". */
static bool may_have_other_acl(fuse_req_t req, struct caller *who, fuse_ino_t ino, const char *name)
{
    bool is_access = strcmp(name, ACL_ACCESS_ATTR) == 0;
    struct buf value = {0};
    int err;

    if (!is_access && strcmp(name, ACL_DEFAULT_ATTR) != 0)
        return false;
    err = get_xattr(req, who, ino, is_access ? ACL_DEFAULT_ATTR : ACL_ACCESS_ATTR, &value);
    buf_fini(&value);
    return err != -ENODATA;
}

/*
 * With noacl, an absent ACL or label is "not supported", after which ls asks for no other file's.
 * One that is stored still shows: a copy without its ACL would give the mask's rights to the group.
 * The kernel itself would only stop asking after ENOSYS, which ends all extended attributes.
 * It reads the ACL for the checks of all but the file's owner, and would fail their calls.
 */
static bool is_unsupported(const struct mount *m, const struct caller *who, fuse_ino_t ino,
                           const char *name)
{
    if (!m->noacl || span_has_prefix(span_str(name), span_str("security.")))
        return m->noacl;
    return span_has_prefix(span_str(name), span_str("system.")) &&
           (!m->fs->checks_permissions || (!control_has(ino) && fs_is_owner(m->fs, who, ino)));
}

static void on_getxattr(fuse_req_t req, fuse_ino_t ino, const char *name, size_t size)
{
    struct buf value = {0};
    struct caller who;
    int err;

    request_begin(req, CALL_GETXATTR, &who);
    ino = id_of(req, ino);
    err = get_xattr(req, &who, ino, name, &value);
    if (err == -ENODATA && is_unsupported(mount_of(req), &who, ino, name) &&
        !may_have_other_acl(req, &who, ino, name))
        err = -EOPNOTSUPP;
    reply_xattr(req, &who, err, &value, size);
    buf_fini(&value);
}

static void on_listxattr(fuse_req_t req, fuse_ino_t ino, size_t size)
{
    struct buf names = {0};
    struct caller who;
    int err;

    request_begin(req, CALL_LISTXATTR, &who);
    ino = id_of(req, ino);
    if (snapfs_has(ino))
        err = snapfs_listxattr(snapfs_of(req), &who, ino, &names);
    else
        err = control_has(ino) ? 0 : fs_listxattr(mount_of(req)->fs, &who, ino, &names);
    reply_xattr(req, &who, err, &names, size);
    buf_fini(&names);
}

static void on_setxattr(fuse_req_t req, fuse_ino_t ino, const char *name, const char *value,
                        size_t size, int flags)
{
    struct caller who;
    int err;

    request_begin(req, CALL_SETXATTR, &who);
    ino = id_of(req, ino);
    err = control_has(ino)
              ? -EROFS
              : fs_setxattr(mount_of(req)->fs, &who, ino, name, span_of(value, size), flags);
    reply_status(req, &who, err);
}

static void on_removexattr(fuse_req_t req, fuse_ino_t ino, const char *name)
{
    struct caller who;
    int err;

    request_begin(req, CALL_REMOVEXATTR, &who);
    ino = id_of(req, ino);
    err = control_has(ino) ? -EROFS : fs_removexattr(mount_of(req)->fs, &who, ino, name);
    reply_status(req, &who, err);
}

const struct fuse_lowlevel_ops ops_table = {
    .init = on_init,
    .statfs = on_statfs,
    .ioctl = on_ioctl,
    .lookup = on_lookup,
    .forget = on_forget,
    .forget_multi = on_forget_multi,
    .getattr = on_getattr,
    .access = on_access,
    .setattr = on_setattr,
    .readlink = on_readlink,
    .getxattr = on_getxattr,
    .listxattr = on_listxattr,
    .setxattr = on_setxattr,
    .removexattr = on_removexattr,
    .create = on_create,
    .open = on_open,
    .read = on_read,
    .write = on_write,
    .flush = on_flush,
    .fsync = on_fsync,
    .release = on_release,
    .getlk = on_getlk,
    .setlk = on_setlk,
    .flock = on_flock,
    .fallocate = on_fallocate,
    .lseek = on_lseek,
    .copy_file_range = on_copy_file_range,
    .mkdir = on_mkdir,
    .mknod = on_mknod,
    .symlink = on_symlink,
    .link = on_link,
    .unlink = on_unlink,
    .rmdir = on_rmdir,
    .rename = on_rename,
    .opendir = on_opendir,
    .readdir = on_readdir,
    .readdirplus = on_readdirplus,
    .releasedir = on_releasedir,
    .fsyncdir = on_fsyncdir,
};
