/* setup.c - plans, prints and makes changes to files and systemd units. */
#include "ctl/deploy/setup.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <linux/fs.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "ctl/base/output.h"
#include "ctl/deploy/paths.h"
#include "ctl/base/program.h"

static const char *const verbs[] = {
    [SETUP_MKDIR] = "create",  [SETUP_PROTECT] = "protect", [SETUP_UNPROTECT] = "unprotect",
    [SETUP_WRITE] = "write",   [SETUP_REMOVE] = "remove",   [SETUP_REMOVE_DROP_IN] = "remove",
    [SETUP_RELOAD] = "reload", [SETUP_ENABLE] = "enable",   [SETUP_DISABLE] = "disable",
    [SETUP_START] = "start",   [SETUP_STOP] = "stop",       [SETUP_RESTART] = "restart",
};

int setup_add(struct setup *s, enum setup_action action, const char *target)
{
    char *copy = s->n_steps < SETUP_STEPS_MAX ? strdup(target) : NULL;

    if (copy == NULL)
        return -ENOMEM;
    s->actions[s->n_steps] = action;
    s->targets[s->n_steps++].path = copy;
    return 0;
}

int setup_add_file(struct setup *s, const char *path, const struct buf *text, mode_t mode,
                   gid_t group, struct err *err)
{
    struct new_file *file = &s->targets[s->n_steps];
    struct buf old = {0};
    struct stat st;
    int rc = path_read(path, &old, &st, err);
    bool is_as_wanted =
        rc == 0 && span_eq(buf_span(&old), buf_span(text)) &&
        (mode == 0 || ((st.st_mode & ALLPERMS) == mode && st.st_uid == 0 && st.st_gid == group));

    buf_fini(&old);
    if (is_as_wanted || (rc < 0 && rc != -ENOENT))
        return rc;
    if (text->err < 0 || setup_add(s, SETUP_WRITE, path) < 0)
        return err_set(err, -ENOMEM, "%s: out of memory", path);
    file->mode = mode;
    file->group = group;
    return buf_set(&file->text, buf_span(text));
}

bool setup_is_empty(const struct setup *s)
{
    return s->n_steps == 0;
}

static int create_directory(const char *path, struct err *err)
{
    int fd = path_open_directory(path, MISSING_IS_CREATED, err);

    if (fd < 0)
        return fd;
    close(fd);
    return 0;
}

/* Some file systems and containers have no immutable flag, and the mount works without it. */
static int protect_directory(const char *path, struct err *err)
{
    int fd = path_open_directory(path, MISSING_FAILS, err), flags = 0;

    if (fd < 0)
        return fd;
    if (ioctl(fd, FS_IOC_GETFLAGS, &flags) < 0 ||
        ioctl(fd, FS_IOC_SETFLAGS, &(int){flags | FS_IMMUTABLE_FL}) < 0)
        output_warn("cannot make %s immutable: %s. While kvfs is not mounted, root's writes there "
                    "go to the local disk",
                    path, strerror(errno));
    close(fd);
    return 0;
}

static int unprotect_directory(const char *path, struct err *err)
{
    int fd = path_open_directory(path, MISSING_FAILS, err), flags = 0, rc = 0;

    if (fd < 0)
        return fd == -ENOENT ? 0 : fd;
    if (ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_IMMUTABLE_FL) &&
        ioctl(fd, FS_IOC_SETFLAGS, &(int){flags & ~FS_IMMUTABLE_FL}) < 0)
        rc = path_error(path, err);
    close(fd);
    return rc;
}

static int remove_drop_in(const char *path, struct err *err)
{
    char copy[PATH_MAX];

    if (unlink(path) < 0)
        return path_error(path, err);
    (void)snprintf(copy, sizeof(copy), "%s", path);
    (void)rmdir(dirname(copy));
    return 0;
}

/* Stages the writes that follow too, so that a full disk cannot part a certificate from its key. */
static int write_file(struct setup *s, unsigned step, struct err *err)
{
    int rc = 0;

    for (unsigned i = step; rc == 0 && i < s->n_steps && s->actions[i] == SETUP_WRITE; i++)
        rc = new_file_stage(&s->targets[i], err);
    return rc < 0 ? rc : new_files_replace(&s->targets[step], 1, err);
}

static int take_step(struct setup *s, unsigned step, struct err *err)
{
    const char *verb = verbs[s->actions[step]], *target = s->targets[step].path;

    switch (s->actions[step]) {
    case SETUP_MKDIR:
        return create_directory(target, err);
    case SETUP_PROTECT:
        return protect_directory(target, err);
    case SETUP_UNPROTECT:
        return unprotect_directory(target, err);
    case SETUP_WRITE:
        return write_file(s, step, err);
    case SETUP_REMOVE:
        return unlink(target) == 0 ? 0 : path_error(target, err);
    case SETUP_REMOVE_DROP_IN:
        return remove_drop_in(target, err);
    case SETUP_RELOAD:
        return systemctl("daemon-reload", NULL) ? 0 : err_set(err, -EIO, "cannot reload systemd");
    case SETUP_ENABLE:
    case SETUP_DISABLE:
    case SETUP_START:
    case SETUP_STOP:
    case SETUP_RESTART:
        break;
    }
    if (!systemctl(verb, target))
        return err_set(err, -EIO, "cannot %s %s; see 'journalctl -u %s', then repeat this command",
                       verb, target, target);
    return 0;
}

static int print_json(const struct setup *s, unsigned n_steps, bool dry_run)
{
    struct json j = {.out = &(struct buf){0}};

    json_begin(&j, '{');
    field_flag(&j, "dry_run", dry_run);
    field_begin(&j, "changes", '[');
    for (unsigned i = 0; i < n_steps; i++) {
        json_begin(&j, '{');
        field_text(&j, "action", verbs[s->actions[i]]);
        field_text(&j, "target", s->targets[i].path);
        json_end(&j, '}');
    }
    json_end(&j, ']');
    json_end(&j, '}');
    return output_json(stdout, &j);
}

int setup_run(struct setup *s, bool dry_run, bool json, struct err *err)
{
    unsigned step;
    int rc = 0;

    for (step = 0; step < s->n_steps; step++) {
        if (!json)
            output_line("%s%s %s", dry_run ? "would " : "", verbs[s->actions[step]],
                        s->targets[step].path);
        (void)fflush(stdout);
        rc = dry_run ? 0 : take_step(s, step, err);
        if (rc < 0)
            break;
    }
    if (json && print_json(s, step, dry_run) < 0)
        return -ENOMEM;
    return rc;
}

void setup_print_if_empty(const struct setup *s)
{
    if (setup_is_empty(s))
        output_line("This machine is up to date.");
}

void setup_fini(struct setup *s)
{
    new_files_fini(s->targets, s->n_steps);
}
