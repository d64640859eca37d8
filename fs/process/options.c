/* options.c - the command line of kvfs, which mount(8) uses too. */
#include "fs/process/options.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/quantity.h"
#include "common/cli/help.h"
#include "common/cli/parser.h"
#include "common/host/budgets.h"
#include "common/ring/config.h"
#include "fs/cache/budget.h"
#include "common/proto/snapshot/catalog.h"
#include "fs/base/subtree.h"

#define HARD_DEFAULT_S "3600"
#define HARD_LIMIT_S 21600 /* a retried write must end long before tombstones are dropped */

/* --- values ----------------------------------------------------------------------------------- */

static int parse_u32(const struct cli_arg *arg, int base, uint32_t min, uint32_t max, uint32_t *out,
                     struct err *err)
{
    unsigned long long n;
    char *end;

    errno = 0;
    n = strtoull(arg->value, &end, base);
    if (*arg->value < '0' || *arg->value > '9' || *end != 0 || errno != 0 || n < min || n > max)
        return err_set(err, -EINVAL,
                       base == 8 ? "option %s: '%s' is not an octal number from %o to %o"
                                 : "option %s: '%s' is not a number from %u to %u",
                       arg->name, arg->value, min, max);
    *out = (uint32_t)n;
    return 0;
}

static int set_number(const struct cli_arg *arg, void *settings, struct err *err)
{
    return parse_u32(arg, 10, (uint32_t)arg->option->min, (uint32_t)arg->option->max,
                     cli_field(arg, settings), err);
}

static int set_id(const struct cli_arg *arg, void *settings, struct err *err)
{
    return parse_u32(arg, 10, 0, UINT32_MAX - 1, cli_field(arg, settings), err);
}

static int set_umask(const struct cli_arg *arg, void *settings, struct err *err)
{
    return parse_u32(arg, 8, 0, 0777, &((struct options *)settings)->umask, err);
}

/* Parses a number of seconds, which may have a fraction. */
static int parse_seconds(const struct cli_arg *arg, double *out, struct err *err)
{
    const struct cli_option *option = arg->option;
    char *end;
    double n = strtod(arg->value, &end);

    if (*arg->value < '0' || *arg->value > '9' || *end != 0 ||
        !(n >= option->min && n <= option->max))
        return err_set(err, -EINVAL, "option %s: '%s' is not a number of seconds from %g to %g",
                       arg->name, arg->value, option->min, option->max);
    *out = n;
    return 0;
}

static int set_seconds(const struct cli_arg *arg, void *settings, struct err *err)
{
    return parse_seconds(arg, cli_field(arg, settings), err);
}

/* Stores at least 1 ms, because 0 stands for an option that was not given. */
static int set_ms(const struct cli_arg *arg, void *settings, struct err *err)
{
    uint32_t *ms = cli_field(arg, settings);
    double s = 0;

    if (parse_seconds(arg, &s, err) < 0)
        return -EINVAL;
    *ms = (uint32_t)(s * 1000);
    *ms += *ms == 0;
    return 0;
}

static int set_hard(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct cli_arg with_value = *arg;

    if (arg->value == NULL)
        with_value.value = HARD_DEFAULT_S;
    return set_ms(&with_value, settings, err);
}

static int set_memory(const struct cli_arg *arg, void *settings, struct err *err)
{
    int64_t len;

    if (quantity_parse(arg->value, QUANTITY_BYTES, &len) < 0 || len < MEMORY_TOTAL_MIN)
        return err_set(err, -EINVAL,
                       "option memory: '%.100s' is not a size of at least %dM, such as 256M or 1G",
                       arg->value, MEMORY_TOTAL_MIN >> 20);
    ((struct options *)settings)->memory_len = (uint64_t)len;
    return 0;
}

static int set_read(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;

    o->read_one = strcmp(arg->value, "one") == 0;
    if (o->read_one || strcmp(arg->value, "quorum") == 0)
        return 0;
    return err_set(err, -EINVAL, "option read: '%s' is neither quorum nor one", arg->value);
}

static int set_overwrite(const struct cli_arg *arg, void *settings, struct err *err)
{
    static const char *const names[] = {[OVERWRITE_ATOMIC] = "atomic",
                                        [OVERWRITE_IN_PLACE] = "inplace",
                                        [OVERWRITE_FOLLOW] = "follow"};
    struct options *o = settings;

    for (enum overwrite_mode mode = 0; mode < sizeof(names) / sizeof(names[0]); mode++) {
        if (strcmp(arg->value, names[mode]) == 0) {
            o->overwrite = mode;
            o->asks.atomic = mode == OVERWRITE_ATOMIC;
            return 0;
        }
    }
    return err_set(err, -EINVAL, "option overwrite: '%s' is not atomic, inplace or follow",
                   arg->value);
}

static int set_exclusive(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;
    bool has_value = arg->value != NULL && *arg->value != 0;

    if (has_value && strcmp(arg->value, "wait") != 0)
        return err_set(err, -EINVAL, "option exclusive: '%s' is not wait", arg->value);
    o->asks.exclusive = true;
    o->is_standby = has_value;
    return 0;
}

static int set_subdir(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;

    buf_clear(&o->subdir);
    if (subtree_parse(&o->subdir, arg->value) < 0)
        return err_set(err, -EINVAL, "option subdir: '%.100s' is not a directory path", arg->value);
    return 0;
}

static int set_snapshot(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;

    if (snap_check_name(span_str(arg->value), err) < 0)
        return err_wrap(err, -EINVAL, "option snapshot");
    return buf_set(&o->snapshot, span_str(arg->value));
}

int options_set_token_file(struct options *o, const char *value, struct err *err)
{
    free(o->token_file);
    o->token_file = config_resolve_path(NULL, value);
    if (o->token_file == NULL)
        return err_set(err, -EINVAL, "option token_file: %s", strerror(errno));
    return 0;
}

static int set_token_file(const struct cli_arg *arg, void *settings, struct err *err)
{
    return options_set_token_file(settings, arg->value, err);
}

static int set_metrics(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;
    char *host;

    if (config_split_addr(arg->value, &host, &o->metrics_port, err) < 0)
        return err_wrap(err, -EINVAL, "option metrics");
    free(o->metrics_host);
    o->metrics_host = host;
    return 0;
}

/* --- switches --------------------------------------------------------------------------------- */

/* A switch's other name is its opposite. Of the two, the later one counts. */
static bool is_on(const struct cli_arg *arg)
{
    return strcmp(arg->name, arg->option->name) == 0;
}

static int set_switch(const struct cli_arg *arg, void *settings, struct err *err)
{
    (void)err;
    *(bool *)cli_field(arg, settings) = is_on(arg);
    return 0;
}

static int set_nocto(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;

    (void)err;
    o->asks.nocto = is_on(arg);
    o->asks.cto = !o->asks.nocto;
    return 0;
}

/* The option's bits are a flag of mount(2). */
static int set_mount_flag(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;

    (void)err;
    o->flags = is_on(arg) ? o->flags | arg->option->bits : o->flags & ~arg->option->bits;
    return 0;
}

static int add_flag(const struct cli_arg *arg, void *settings, struct err *err)
{
    (void)err;
    *(uint64_t *)cli_field(arg, settings) |= arg->option->bits;
    return 0;
}

/* nosuid or nodev, or the opposite. */
static int set_restriction(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;
    uint64_t bit = arg->option->bits;

    (void)err;
    o->asks.forbidden = is_on(arg) ? o->asks.forbidden | bit : o->asks.forbidden & ~bit;
    o->asks.lifted = is_on(arg) ? o->asks.lifted & ~bit : o->asks.lifted | bit;
    return 0;
}

/* --- options for libfuse and the kernel ------------------------------------------------------- */

void options_add_escaped(struct buf *list, const char *name, const char *value)
{
    buf_addf(list, "%s=", name);
    for (const char *s = value; *s != 0; s++) {
        if (*s == ',' || *s == '\\')
            buf_u8(list, '\\');
        buf_u8(list, (uint8_t)*s);
    }
    buf_u8(list, ',');
}

static int pass_on(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;

    (void)err;
    if (arg->value != NULL)
        options_add_escaped(&o->fuse, arg->name, arg->value);
    else
        buf_addf(&o->fuse, "%s,", arg->name);
    return 0;
}

static int pass_switch(const struct cli_arg *arg, void *settings, struct err *err)
{
    set_switch(arg, settings, err);
    return pass_on(arg, settings, err);
}

static int pass_mount_flag(const struct cli_arg *arg, void *settings, struct err *err)
{
    set_mount_flag(arg, settings, err);
    return pass_on(arg, settings, err);
}

/* Like mount(8), drops SELinux labels without SELinux, whose kernel refuses them. */
static int pass_label(const struct cli_arg *arg, void *settings, struct err *err)
{
    return access("/sys/fs/selinux/enforce", F_OK) == 0 ? pass_on(arg, settings, err) : 0;
}

static int ignore(const struct cli_arg *arg, void *settings, struct err *err)
{
    (void)arg;
    (void)settings;
    (void)err;
    return 0;
}

/* --- flags ------------------------------------------------------------------------------------ */

static int set_debug(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;

    (void)arg;
    (void)err;
    o->debug = o->foreground = true;
    return 0;
}

/* The option's bits are the command. */
static int set_command(const struct cli_arg *arg, void *settings, struct err *err)
{
    (void)err;
    ((struct options *)settings)->command = (enum command)arg->option->bits;
    return 0;
}

/* Parses one option, NAME or NAME=VALUE. Modifies the text. */
static int parse_option(struct options *o, char *text, struct err *err)
{
    char *value = strchr(text, '=');
    const struct cli_option *option;
    struct cli_arg arg;

    /* Notes in fstab for other programs. */
    if (strncmp(text, "x-", 2) == 0 || strncmp(text, "comment=", 8) == 0)
        return 0;
    if (value != NULL)
        *value++ = 0;
    if (cli_find_listed(kvfs_options, text, &arg, err) < 0)
        return -EINVAL;
    option = arg.option;
    if (option->value == NULL && value != NULL)
        return err_set(err, -EINVAL, "option %s takes no value", text);
    if (option->value != NULL && !option->is_value_optional && (value == NULL || *value == 0))
        return err_set(err, -EINVAL, "option %s needs a value: %s", text, option->value);
    arg.value = value;
    return option->set(&arg, o, err);
}

/* Cuts the first option off *list. As for mount(8), a comma between double quotes is text. */
static char *next_option(char **list)
{
    char *text = *list, *end = text;

    for (; *end != 0 && *end != ','; end++) {
        char *closing = *end == '"' ? strchr(end + 1, '"') : NULL;

        if (closing != NULL)
            end = closing;
    }
    *list = *end != 0 ? end + 1 : end;
    *end = 0;
    return text;
}

static int set_list(const struct cli_arg *arg, void *settings, struct err *err)
{
    struct options *o = settings;
    char *copy = strdup(arg->value), *list = copy;
    int code = 0;

    if (copy == NULL)
        return err_set(err, -ENOMEM, "out of memory");
    buf_addf(&o->given, "%s,", arg->value);
    while (code == 0 && *list != 0) {
        char *text = next_option(&list);

        code = *text != 0 ? parse_option(o, text, err) : 0;
    }
    free(copy);
    return code;
}

/* --- the table -------------------------------------------------------------------------------- */

#define BOOL(member) .field = CLI_FIELD(struct options, member, bool)
#define FLAGS(member) .field = CLI_FIELD(struct options, member, uint64_t)
#define U32(member) .field = CLI_FIELD(struct options, member, uint32_t)

static const struct cli_option flags[] = {
    {.letter = 'o', .value = "OPTION,...", .set = set_list,
     .help = "Set the mount options below.",
     .details = "The generic options of mount(8) are accepted too, and unknown ones are refused."},
    {.letter = 'f', .set = cli_set_true, BOOL(foreground),
     .help = "Stay in the foreground and log to stderr."},
    {.letter = 'd', .set = set_debug,
     .help = "Like `-f`, and also log every call that fails with `EHOSTDOWN`, `EIO` or `ENOMEM`."},
    {.name = "sync", .operands = "MOUNTPOINT", .set = set_command, .bits = COMMAND_SYNC,
     .help = "[Flush the changes](../guide/writebehind.md#barriers) of an existing mount. Exit "
             "with 32 if that fails, or if any were lost or had conflicts since the last `--sync`. "
             "Mapped pages are not flushed. Nor is an overwrite in which a write has failed, which "
             "a warning names."},
    {.name = "reload", .operands = "MOUNTPOINT", .set = set_command, .bits = COMMAND_RELOAD,
     .help = "[Switch an existing mount](../guide/restart.md#upgrading) to the installed version "
             "of kvfs, without a failed call. Exit with 32 if something cannot be handed over; the "
             "mount then keeps working.",
     .details = "The mount needs the option `restart`."},
    {.name = "help", .letter = 'h', .set = cli_set_true, BOOL(help), .help = "Print the help."},
    {.name = "version", .letter = 'V', .set = cli_set_true, BOOL(version),
     .help = "Print the version."},
    {.name = "worker", .set = set_command, .bits = COMMAND_WORKER, .visibility = CLI_HIDDEN},
    /* Exits once the command line is parsed. The Kubernetes provisioner checks classes with it. */
    {.name = "check-options", .set = set_command, .bits = COMMAND_CHECK, .visibility = CLI_HIDDEN},
    /* mount(8)'s flags: no mtab entry, sloppy, verbose */
    {.letter = 'n', .set = ignore, .visibility = CLI_HIDDEN},
    {.letter = 's', .set = ignore, .visibility = CLI_HIDDEN},
    {.letter = 'v', .set = ignore, .visibility = CLI_HIDDEN},
    {0},
};

static const struct cli_option general[] = {
    {.name = "subdir", .value = "PATH", .set = set_subdir, .fallback = "the root",
     .help = "Mount only this directory, which must exist.",
     .details = "The mount [follows a rename]"
                "(../guide/mount.md#if-the-mounted-directory-is-renamed-or-removed). "
                "To restrict a client's access, use a [token](security.md) as well."},
    {.name = "snapshot", .value = "NAME", .set = set_snapshot,
     .help = "[Mount this snapshot](../guide/snapshots.md#mounting-a-snapshot) instead of the "
             "current files. Implies `ro`."},
    {.name = "ro", .also = "rw", .set = pass_mount_flag, .bits = MS_RDONLY,
     .help = "Mount read-only.",
     .fallback = "`rw`"},
    {.name = "remount", .set = set_switch, BOOL(remount),
     .help = "Change `ro`, `rw`, `allow_suid`, `allow_dev` or `exec` on an existing mount.",
     .details = "To change any other option, unmount and mount again."},
    {.name = "restart", .set = set_switch, BOOL(restart),
     .help = "Keep the mount and its open files [when kvfs crashes](../guide/restart.md), and "
             "allow `--reload`.",
     .details = "Whatever has lost data or a lock in a crash fails with `EIO`."},
    {.name = "fsname", .value = "NAME", .set = pass_on, .fallback = "the path of `CONFIG`",
     .help = "The source name that `mount` and `df` show."},
    {.name = "metrics", .value = "HOST:PORT", .set = set_metrics,
     .help = "Serve [Prometheus metrics](monitoring.md#prometheus) at this address, without TLS or "
             "authentication."},
    {.name = "lazytime", .also = "nostrictatime iversion", .set = ignore,
     .visibility = CLI_REFERENCE,
     .help = "Accepted, but have no effect."},
    {.name = "noexec", .also = "exec", .set = pass_mount_flag, .bits = MS_NOEXEC,
     .visibility = CLI_HIDDEN},
    {.name = "auto_unmount", .set = pass_on, .visibility = CLI_HIDDEN},
    /* mount(8) reads these in /proc/self/mountinfo, for a remount. */
    {.name = "user_id", .also = "group_id", .value = "N", .is_value_optional = true, .set = ignore,
     .visibility = CLI_HIDDEN},
    /* mount(8)'s own, and those that describe how things are anyway */
    {.name = "auto", .set = ignore, .visibility = CLI_HIDDEN,
     .also = "noauto user nouser users owner group _netdev nofail defaults relatime norelatime "
             "strictatime nolazytime noiversion nomand diratime nodiratime loud silent "
             "atime noatime"},
    {0},
};

static const struct cli_option permissions[] = {
    {.name = "token_file", .value = "FILE", .set = set_token_file,
     .fallback = "`auth.token_file` in `CONFIG`",
     .help = "Read the [access token](security.md) from this file."},
    {.name = "allow_other", .set = pass_switch, BOOL(allow_other),
     .help = "Let all users use the mount.",
     .details = "Users other than root need `user_allow_other` in `/etc/fuse.conf` to set it."},
    {.name = "allow_root", .set = pass_switch, BOOL(allow_root),
     .help = "Let root use the mount as well as the mounting user."},
    {.name = "allow_idmap", .set = set_switch, BOOL(allow_idmap),
     .help = "Allow [ID-mapped mounts](../guide/limits.md#id-mapped-mounts), for containers with "
             "user namespaces.",
     .details = "Needs Linux 6.12."},
    {.name = "default_permissions", .set = set_switch, BOOL(default_permissions),
     .visibility = CLI_REFERENCE, .fallback = "on",
     .help = "Let the kernel enforce file modes and ACLs."},
    {.name = "no_permissions", .set = set_switch, BOOL(no_permissions),
     .help = "Ignore file modes, owners and ACLs.",
     .details = "Cannot be combined with `default_permissions`, `allow_other` or `allow_idmap`."},
    {.name = "uid", .value = "N", .set = set_id, U32(uid), .fallback = "the mounting user",
     .help = "The owner of keys that were stored without one, as over HTTP."},
    {.name = "gid", .value = "N", .set = set_id, U32(gid), .fallback = "the mounting user's group",
     .help = "The group of keys that were stored without one."},
    {.name = "umask", .value = "N", .set = set_umask, .preset = "022",
     .fallback = "`022`, which gives mode 0644",
     .help = "The umask of keys that were stored without a mode."},
    {.name = "noacl", .also = "acl", .set = set_switch, BOOL(noacl),
     .help = "Report ACLs and security labels as unsupported on files that have none, which speeds "
             "up long listings by `ls`. For ACLs, that applies to the caller's own files.",
     .details = "Existing ones are still shown, copied and inherited. Cannot be combined with "
                "`allow_other`.",
     .fallback = "`acl`"},
    {.name = "allow_suid", .set = add_flag, FLAGS(asks.allowed), .bits = MS_NOSUID,
     .help = "Let set-user-ID bits and file capabilities take effect. Only root can set it.",
     .details = "Whoever may write to the cluster can then become root on this machine."},
    {.name = "allow_dev", .set = add_flag, FLAGS(asks.allowed), .bits = MS_NODEV,
     .help = "Let programs open device files. Only root can set it.",
     .details = "Whoever may write to the cluster can then reach this machine's disks."},
    {.name = "nosuid", .also = "suid", .set = set_restriction, .bits = MS_NOSUID,
     .visibility = CLI_REFERENCE,
     .help = "`nosuid` overrides `allow_suid`. `suid` enables nothing, because mount(8) adds it by "
             "itself."},
    {.name = "nodev", .also = "dev", .set = set_restriction, .bits = MS_NODEV,
     .visibility = CLI_REFERENCE, .help = "The same for `allow_dev`."},
    {.name = "nosymfollow", .also = "symfollow", .set = set_mount_flag, .bits = MS_NOSYMFOLLOW,
     .help = "Do not follow symlinks.",
     .details = "Needs libfuse 3.17, or root and Linux 5.14.",
     .fallback = "`symfollow`"},
    {.name = "context", .also = "fscontext defcontext rootcontext", .value = "LABEL",
     .set = pass_label, .visibility = CLI_REFERENCE,
     .help = "SELinux labels, which are ignored without SELinux. Quote a label that contains "
             "commas."},
    {0},
};

static const struct cli_option writing[] = {
    {.name = "writeback", .value = "SECONDS", .set = set_ms, U32(writeback_ms), .max = 86400,
     .fallback = "`1`",
     .help = "Flush written data to the cluster within this time, in the background."},
    {.name = "sync", .also = "async", .set = set_mount_flag, .bits = MS_SYNCHRONOUS,
     .help = "Flush each write before it returns.",
     .fallback = "`async`"},
    {.name = "dirsync", .set = pass_switch, BOOL(asks.dirsync), .visibility = CLI_HIDDEN},
    {.name = "overwrite", .value = "atomic|inplace|follow", .set = set_overwrite,
     .fallback = "`atomic`",
     .help = "When other clients see a file that is [truncated and rewritten]"
             "(../guide/mount.md#overwriting-a-file). `atomic`: all at once, at the first fsync or "
             "close, or after 10 s. `inplace`: while it is being written. `follow`: like "
             "`inplace`, and [files that are open here](../guide/mount.md#open-files) also follow "
             "uploads over HTTP and S3."},
    {.name = "writebehind", .set = set_switch, BOOL(asks.writebehind),
     .help = "Return from changes at once, and [flush them in order](../guide/writebehind.md) in "
             "the background. That applies in each directory while this mount uses it alone.",
     .details = "Changes are flushed in batches, within about `writeback` seconds. `close` flushes "
                "nothing; `fsync` of any file or directory waits for all earlier changes. A crash "
                "loses the latest changes, but keeps all changes up to some point in time. Any "
                "number of such mounts can share a tree: another client's access makes this mount "
                "flush."},
    {0},
};

_Static_assert(TIMEOUT_DEFAULT_MS == 5000, "the preset of timeout");

static const struct cli_option caching[] = {
    {.name = "nocto", .also = "cto", .set = set_nocto,
     .help = "Open cached files for reading, and report nonexistent names, [without asking the "
             "nodes](../guide/caching.md#nocto). Changes by other clients may appear up to a "
             "second late.",
     .fallback = "`cto`, close-to-open consistency"},
    {.name = "attr_timeout", .value = "SECONDS", .set = set_seconds,
     .field = CLI_FIELD(struct options, attr_timeout_s, double), .max = 86400, .preset = "1",
     .help = "Kernel cache timeout for directory attributes. 0 also disables the mount's "
             "[metadata cache](../guide/caching.md).",
     .details = "With `writebehind` it also applies to the attributes of files in delegated "
                "directories, which may then be this old."},
    {.name = "memory", .value = "SIZE", .set = set_memory,
     .fallback = "that of the machine or cgroup",
     .help = "Size the caches and buffers for [this much memory](hardware.md#small-machines), "
             "such as `256M`.",
     .details = "The defaults of `max_names` and `max_threads` follow from it."},
    {.name = "max_names", .value = "N", .set = set_number, U32(max_names),
     .min = BUDGET_MIN_INODES, .max = INT32_MAX,
     .fallback = "`100000`, or less on a [small machine](hardware.md#small-machines)",
     .help = "The number of files and directories that [stay cached](../guide/caching.md#memory), "
             "at about 1 KiB each. Only Linux 6.18 and later enforce it."},
    {.name = "read", .value = "quorum|one", .set = set_read, .preset = "quorum",
     .help = "Read from a majority of the replicas, or from [only one]"
             "(../guide/mount.md#reading-from-one-replica), which is cheaper but may return old "
             "data."},
    {0},
};

static const struct cli_option outages[] = {
    {.name = "timeout", .value = "SECONDS", .set = set_ms, U32(timeout_ms),
     .min = 0.001, .max = 600, .preset = "5",
     .help = "Fail a call if a majority of the replicas does not respond within this time."},
    {.name = "hard", .value = "SECONDS", .is_value_optional = true, .set = set_hard, U32(hard_ms),
     .max = HARD_LIMIT_S, .fallback = "off; `" HARD_DEFAULT_S "` without a value",
     .help = "Make calls [wait through an outage](../guide/outages.md) instead of failing, for up "
             "to this long. Use it for services and databases.",
     .details = "Only a fatal signal ends a waiting call. The value is at least `timeout`."},
    {.name = "async_dio", .set = set_switch, BOOL(async_dio),
     .help = "Serve one thread's asynchronous direct I/O in parallel, for [virtual "
             "machines](../guide/virtual-machines.md). Refuses `O_APPEND`."},
    {.name = "max_threads", .value = "N", .set = set_number, U32(max_threads),
     .min = 1, .max = 16384,
     .fallback = "`1024`, or less on a [small machine](hardware.md#small-machines)",
     .help = "The number of calls that are served at the same time. Further calls wait."},
    {.name = "lock_lease", .value = "SECONDS", .set = set_ms, U32(lock_lease_ms),
     .min = 1, .max = 3600, .fallback = "3 x `timeout`, at least 15",
     .help = "Let other mounts take over this mount's [locks](../guide/locks.md#failures) once it "
             "has been unreachable for this long."},
    {.name = "local_lock", .also = "nolocal_lock", .set = set_switch, BOOL(local_lock),
     .help = "Apply flock and fcntl locks within this mount only.",
     .fallback = "`nolocal_lock`"},
    {.name = "exclusive", .value = "wait", .is_value_optional = true, .set = set_exclusive,
     .help = "Be the only exclusive mount of the directory tree, for [a service that fails over]"
             "(../guide/failover.md). The mount ends if another takes over. With `wait`, stand by "
             "until the tree is free.",
     .details = "Without `wait`, a second such mount of an overlapping tree is refused. A standby "
                "takes over once the holder has been unreachable for `lock_lease`; the old holder "
                "can then change nothing. It can be combined with `writebehind`. The systemd units "
                "`kvfs-exclusive@` and `kvfs-standby@` run such a mount."},
    {0},
};

const struct cli_section kvfs_options[] = {
    {"Flags", CLI_DASHED, flags},
    {"General options", CLI_LISTED, general},
    {"Access", CLI_LISTED, permissions},
    {"Writing", CLI_LISTED, writing},
    {"Caching", CLI_LISTED, caching},
    {"Outages and locks", CLI_LISTED, outages},
    {0},
};

void options_print_usage(void)
{
    puts("usage: kvfs CONFIG MOUNTPOINT [-o OPTION,...] [-f] [-d]\n"
         "       kvfs --sync MOUNTPOINT\n"
         "       kvfs --reload MOUNTPOINT\n"
         "\n"
         "Mounts a kvfs cluster as a directory. CONFIG is the cluster's cluster.json.\n"
         "A file's path is its key, and its contents are the value.\n"
         "\n"
         "Example:\n"
         "  kvfs /etc/kvfs/cluster.json /mnt/kv -o allow_other");
    help_print_table(kvfs_options);
    puts("\n"
         "Exit codes:\n"
         "  1   The command line is invalid.\n"
         "  32  Mounting failed, some changes could not be flushed at shutdown, or an\n"
         "      exclusive mount has lost its tree.");
}

/* --- combinations ----------------------------------------------------------------------------- */

struct contrary_option {
    bool is_set;
    const char *name, *why; /* name NULL: the end of the list */
};

static int refuse_contrary(const char *name, const struct contrary_option *c, struct err *err)
{
    for (; c->name != NULL; c++) {
        if (c->is_set)
            return err_set(err, -EINVAL, "option %s cannot be combined with %s: %s", name, c->name,
                           c->why);
    }
    return 0;
}

static int check_exclusive(const struct options *o, struct err *err)
{
    const struct contrary_option contrary[] = {
        {o->asks.nocto && !o->asks.writebehind, "nocto",
         "its cache could answer for names that the last holder still changes"},
        {o->read_one, "read=one", "one replica may hold a late write of the last holder"},
        {o->flags & MS_RDONLY, "ro", "readers need not hold the tree"},
        {0},
    };

    return refuse_contrary("exclusive", contrary, err);
}

/* Refuses what writebehind contradicts. */
static int apply_writebehind(struct options *o, struct err *err)
{
    const struct contrary_option contrary[] = {
        {o->attr_timeout_s == 0, "attr_timeout=0", "it needs the change feed and the caches"},
        {o->read_one, "read=one", "its changes rest on what it has read"},
        {o->asks.cto, "cto", "close does not store a file"},
        {o->asks.atomic, "overwrite=atomic", "it stores all changes in the order of their calls"},
        {o->flags & MS_RDONLY, "ro", "there is nothing to write; nocto caches as much"},
        {o->flags & MS_SYNCHRONOUS, "sync", "each write would wait for the cluster"},
        {o->asks.dirsync, "dirsync", "each change of a name would wait for the cluster"},
        {0},
    };

    return refuse_contrary("writebehind", contrary, err);
}

/* Refuses what snapshot contradicts, and sets what it implies. mount(8) always passes ro or rw. */
static int apply_snapshot(struct options *o, struct err *err)
{
    const struct contrary_option contrary[] = {
        {o->asks.writebehind, "writebehind", "a snapshot is read-only"},
        {o->asks.exclusive, "exclusive", "a snapshot is read-only"},
        {0},
    };

    o->flags |= MS_RDONLY;
    buf_add_str(&o->fuse, "ro,");
    o->asks.nocto = false;
    o->attr_timeout_s = 0; /* that cache and its change feed are for live keys */
    return refuse_contrary("snapshot", contrary, err);
}

static int check_no_permissions(const struct options *o, struct err *err)
{
    const struct contrary_option contrary[] = {
        {o->default_permissions, "default_permissions", "they are opposites"},
        {o->allow_other, "allow_other", "all users could read and change all files"},
        {o->allow_idmap, "allow_idmap", "Linux allows that only if it checks permissions"},
        {0},
    };

    return refuse_contrary("no_permissions", contrary, err);
}

/*
 * The kernel's checks cannot be turned on after mounting. So a supervisor tells its workers, by
 * the option, that they are on.
 */
static int apply_permissions(struct options *o, struct err *err)
{
    if (o->no_permissions)
        return check_no_permissions(o, err);
    if (o->noacl && o->allow_other)
        return err_set(err, -EINVAL,
                       "option noacl cannot be combined with allow_other: overlayfs needs a "
                       "file's ACL to check other users' permissions");
    if (o->allow_idmap && o->allow_root)
        return err_set(err, -EINVAL,
                       "option allow_idmap cannot be combined with allow_root: kvfs cannot tell "
                       "which mapped user is root");
    o->lacks_checks = o->command == COMMAND_WORKER && !o->default_permissions && !o->allow_other;
    buf_add_str(&o->fuse, "default_permissions,");
    buf_add_str(&o->given, "default_permissions,");
    return 0;
}

static void apply_privileges(struct options *o)
{
    o->flags |= (MS_NOSUID | MS_NODEV) & ~(o->asks.allowed & ~o->asks.forbidden);
    buf_add_str(&o->fuse, o->flags & MS_NOSUID ? "nosuid," : "suid,");
    buf_add_str(&o->fuse, o->flags & MS_NODEV ? "nodev," : "dev,");
}

static enum mount_mode mode_of(const struct options *o)
{
    if (o->asks.writebehind)
        return o->asks.exclusive ? MOUNT_EXCLUSIVE_WRITE_BEHIND : MOUNT_WRITE_BEHIND;
    if (o->asks.exclusive)
        return MOUNT_EXCLUSIVE;
    return o->asks.nocto ? MOUNT_NOCTO : MOUNT_DEFAULT;
}

/* --- the command line ------------------------------------------------------------------------- */

/* Returns the index of the first operand, or -errno. */
static int parse_flags(int argc, char **argv, struct options *o, struct err *err)
{
    struct cli_parser parser;
    enum cli_result result;
    struct cli_arg arg;

    cli_parser_init(&parser, kvfs_options, CLI_GNU, argc, argv);
    while ((result = cli_parser_next(&parser, &arg)) == CLI_FOUND) {
        int code = arg.option->set(&arg, o, err);

        if (code < 0)
            return code;
    }
    if (result == CLI_NO_VALUE)
        return err_set(err, -EINVAL, "%s needs an argument", parser.culprit);
    if (result == CLI_UNKNOWN)
        return err_set(err, -EINVAL, "unknown flag %s", parser.culprit);
    return parser.first_operand;
}

int options_parse(int argc, char **argv, struct options *out, struct err *err)
{
    int first;

    *out = (struct options){.uid = getuid(), .gid = getgid()};
    cli_apply_presets(kvfs_options, out);
    first = parse_flags(argc, argv, out, err);
    if (first < 0)
        return first;
    memory_budgets_set_total(out->memory_len);
    if (out->max_names == 0)
        out->max_names = (unsigned)memory_budget(MEMORY_N_NAMES);
    if (out->max_threads == 0) {
        out->max_threads = (unsigned)memory_budget(MEMORY_N_THREADS);
        out->max_outage_threads = (unsigned)memory_budget(MEMORY_N_OUTAGE_THREADS);
    }
    if (out->help || out->version)
        return 0;
    if (out->command == COMMAND_SYNC || out->command == COMMAND_RELOAD) {
        const char *flag = out->command == COMMAND_SYNC ? "--sync" : "--reload";

        out->mountpoint = argv[first];
        return argc - first == 1 ? 0 : err_set(err, -EINVAL, "%s needs one MOUNTPOINT", flag);
    }
    if (argc - first != 2)
        return err_set(err, -EINVAL,
                       argc - first < 2 ? "CONFIG and MOUNTPOINT are needed"
                                         : "too many arguments");
    if (out->snapshot.len > 0 && apply_snapshot(out, err) < 0)
        return -EINVAL;
    if (out->asks.exclusive && !out->remount && check_exclusive(out, err) < 0)
        return -EINVAL;
    if (out->asks.writebehind && !out->remount && apply_writebehind(out, err) < 0)
        return -EINVAL;
    if (out->hard_ms != 0 && out->hard_ms < out->timeout_ms)
        return err_set(err, -EINVAL, "option hard: must be at least the timeout, %g seconds",
                       out->timeout_ms / 1000.0);
    if (!out->remount && apply_permissions(out, err) < 0)
        return -EINVAL;
    apply_privileges(out);
    out->policy = policy_of(mode_of(out));
    out->config = argv[first];
    out->mountpoint = argv[first + 1];
    if (strncmp(out->config, "kvfs#", 5) == 0) /* the old way to name the program in fstab */
        out->config += 5;
    if (out->flags & MS_SYNCHRONOUS)
        buf_add_str(&out->fuse, "sync,");
    buf_u8(&out->given, 0);
    return out->fuse.err < 0 ? out->fuse.err : out->given.err;
}

void options_fini(struct options *o)
{
    free(o->token_file);
    free(o->metrics_host);
    buf_fini(&o->subdir);
    buf_fini(&o->snapshot);
    buf_fini(&o->fuse);
    buf_fini(&o->given);
}
