/* session.c - the calls of libfuse that begin and end a mount. */
#include "fs/session.h"

#include <stdlib.h>
#include <unistd.h>

#include "fs/base/mountpoint.h"

/* FUSE's own options are the name in /proc/mounts, and what the command line passes on. */
int session_new(const struct options *opts, bool is_read_only, struct mount *m,
                struct fuse_session **out, struct err *why)
{
    char *source = realpath(opts->config, NULL);
    struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
    struct buf list = {0};
    int err = -ENOMEM;

    /* A later fsname= overrides it. */
    options_add_escaped(&list, "fsname", source != NULL ? source : opts->config);
    buf_add_span(&list, buf_span(&opts->fuse));
    if ((opts->flags & MS_NOSYMFOLLOW) && HAVE_LIBFUSE_3_17)
        buf_add_str(&list, "nosymfollow,");
    if (is_read_only)
        buf_add_str(&list, "ro,");
    buf_add_str(&list, "subtype=kvfs");
    buf_u8(&list, 0);
    free(source);
    if (list.err == 0 && fuse_opt_add_arg(&args, "kvfs") == 0 &&
        fuse_opt_add_arg(&args, "-o") == 0 &&
        fuse_opt_add_arg(&args, (const char *)list.data) == 0) {
        *out = fuse_session_new(&args, &ops_table, sizeof(ops_table), m);
        err = *out == NULL ? -EINVAL : 0; /* libfuse has printed the reason */
    }
    fuse_opt_free_args(&args);
    buf_fini(&list);
    return err < 0 ? err_set(why, err, "starting: %s", strerror(-err)) : 0;
}

int session_mount(struct fuse_session *session, const struct options *opts, dev_t *device,
                  struct err *why)
{
    int err = 0;

    if (fuse_session_mount(session, opts->mountpoint) != 0)
        return err_set(why, -EIO, "%s: cannot be mounted", opts->mountpoint);
    *device = mountpoint_is_descriptor(opts->mountpoint) ? 0 : mountpoint_device(opts->mountpoint);
    if ((opts->flags & MS_NOSYMFOLLOW) && !HAVE_LIBFUSE_3_17)
        err = mountpoint_set_nosymfollow(opts->mountpoint);
    if (err < 0)
        err_set(why, err, "nosymfollow needs libfuse 3.17, or root and Linux 5.14: %s",
                strerror(-err));
    return err;
}

int session_loop(struct fuse_session *session, unsigned max_threads)
{
    struct fuse_loop_config *loop = fuse_loop_cfg_create();
    int err = 0;

    if (loop == NULL)
        return -ENOMEM;
    fuse_loop_cfg_set_clone_fd(loop, 1);
    fuse_loop_cfg_set_max_threads(loop, max_threads);
    fuse_loop_cfg_set_idle_threads(loop,
                                   max_threads < IDLE_THREADS_MAX ? max_threads : IDLE_THREADS_MAX);
    /* Not earlier: libfuse fails the mount if its wait for mount(8) is interrupted. */
    session_unblock_wake_signal();
    if (!HAVE_LIBFUSE_3_17) /* with that, on_init() can ask for all flags */
        err = ops_init_io(session, fuse_session_fd(session));
    if (err == 0)
        err = fuse_session_loop_mt(session, loop);
    fuse_loop_cfg_destroy(loop);
    return err;
}

/*
 * libfuse unmounts by path, where after `umount -l` another file system may be mounted. It only
 * frees its state if the session's descriptor polls as broken, so in that case the descriptor is
 * replaced by a broken pipe, which also closes it.
 */
void session_end(struct fuse_session *session, const char *mountpoint, dev_t device)
{
    bool is_safe = mountpoint != NULL && mountpoint_device(mountpoint) == device;
    int fds[2];

    if (!is_safe && pipe(fds) == 0) {
        close(fds[0]);
        is_safe = dup2(fds[1], fuse_session_fd(session)) >= 0;
        close(fds[1]);
    }
    if (is_safe)
        fuse_session_unmount(session);
    fuse_session_destroy(session);
}
