/* options.c - the command line of kvfs, which mount(8) uses too. */
#include "fs/options.h"

#include <errno.h>
#include <getopt.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/nearest.h"
#include "common/ring/config.h"
#include "fs/base/subtree.h"

#define ATTR_TIMEOUT_DEFAULT_S 1.0
#define MAX_THREADS_DEFAULT 1024u
#define MAX_THREADS_LIMIT 16384u
#define TIMEOUT_LIMIT_MS 600000u
#define OPTION_NAME_MAX 64u

const char options_usage[] =
    "usage: kvfs CONFIG MOUNTPOINT [-o OPTION,...] [-f] [-d]\n"
    "\n"
    "Mounts the key-value store of the cluster that CONFIG (cluster.json) describes: a file's path "
    "is its key.\n"
    "\n"
    "  -f                    stay in the foreground, log to stderr\n"
    "  -d                    the same, and log calls that fail with EHOSTDOWN, EIO or ENOMEM\n"
    "  -o ro                 read only\n"
    "  -o remount            change ro, rw, suid, dev or exec of the mount that is there\n"
    "  -o subdir=PATH        mount only this directory, which must exist\n"
    "  -o token_file=FILE    the access token (the token_file of CONFIG)\n"
    "  -o allow_other        for all users; file modes decide (as with default_permissions)\n"
    "  -o allow_root         for root as well as the user who mounts\n"
    "  -o fsname=NAME        the source shown by mount and df (the path of CONFIG)\n"
    "  -o default_permissions  let file modes decide who may do what\n"
    "  -o uid=N,gid=N,umask=N  owner and mask of keys that carry none (stored over HTTP)\n"
    "  -o attr_timeout=S     seconds for which the kernel may believe attributes of directories, "
    "while the nodes\n"
    "                        tell of changes (1); 0: nothing is kept, neither by the mount\n"
    "  -o timeout=S          seconds after which a call without a quorum of nodes fails (5)\n"
    "  -o writeback=S        seconds within which written data is stored in the background (1)\n"
    "  -o overwrite=atomic|inplace  a truncating overwrite is published by its first fsync or\n"
    "                        close; or it is written back like any other change\n"
    "  -o nocto              opening a cached file for reading trusts the change feed\n"
    "  -o local_lock         flock and fcntl locks hold only within this mount\n"
    "  -o lock_lease=S       seconds after which a silent mount can lose its locks\n"
    "                        (3 x timeout, at least 15)\n"
    "  -o read=quorum|one    who answers reads: a majority of the replicas; or the first live one, "
    "cheaper:\n"
    "                        it may be old\n"
    "  -o max_threads=N      calls that may wait for nodes at a time (1024)\n"
    "  -o metrics=HOST:PORT  serve /metrics for Prometheus, without TLS or authentication\n"
    "  -h, --help            this text\n"
    "  -V, --version         the version\n"
    "Exit codes are mount(8)'s: 1 for a wrong command line, 32 where mounting failed\n"
    "or changes to open files could not be stored at shutdown.\n";

/* --- values ----------------------------------------------------------------------------------- */

static int parse_u32(const char *name, const char *value, int base, uint32_t min, uint32_t max,
                     uint32_t *out, struct err *err)
{
    unsigned long long n;
    char *end;

    errno = 0;
    n = value != NULL ? strtoull(value, &end, base) : 0;
    if (value == NULL || *value < '0' || *value > '9' || *end != 0 || errno != 0 || n < min ||
        n > max)
        return err_set(err, -EINVAL,
                       base == 8 ? "option %s: '%s' is not an octal number from %o to %o"
                                 : "option %s: '%s' is not a number from %u to %u",
                       name, value != NULL ? value : "", min, max);
    *out = (uint32_t)n;
    return 0;
}

/* Parses a number of seconds, which may have a fraction. */
static int parse_seconds(const char *name, const char *value, double max, double *out,
                         struct err *err)
{
    double n;
    char *end;

    n = value != NULL ? strtod(value, &end) : 0;
    if (value == NULL || *value < '0' || *value > '9' || *end != 0 || !(n >= 0 && n <= max))
        return err_set(err, -EINVAL, "option %s: '%s' is not a number of seconds from 0 to %g",
                       name, value != NULL ? value : "", max);
    *out = n;
    return 0;
}

static int set_uid(struct options *o, const char *value, struct err *err)
{
    return parse_u32("uid", value, 10, 0, UINT32_MAX - 1, &o->uid, err);
}

static int set_gid(struct options *o, const char *value, struct err *err)
{
    return parse_u32("gid", value, 10, 0, UINT32_MAX - 1, &o->gid, err);
}

static int set_umask(struct options *o, const char *value, struct err *err)
{
    return parse_u32("umask", value, 8, 0, 0777, &o->umask, err);
}

static int set_attr_timeout(struct options *o, const char *value, struct err *err)
{
    return parse_seconds("attr_timeout", value, 86400, &o->attr_timeout_s, err);
}

static int set_timeout(struct options *o, const char *value, struct err *err)
{
    double s = 0;
    int code = parse_seconds("timeout", value, TIMEOUT_LIMIT_MS / 1000.0, &s, err);

    if (code == 0 && s < 0.001)
        code = err_set(err, -EINVAL, "option timeout: no call can be answered in %s s", value);
    if (code == 0)
        o->timeout_ms = (uint32_t)(s * 1000);
    return code;
}

static int set_writeback(struct options *o, const char *value, struct err *err)
{
    double s = 0;
    int code = parse_seconds("writeback", value, 86400, &s, err);

    if (code == 0)
        o->writeback_ms = s < 0.001 ? 1 : (uint32_t)(s * 1000);
    return code;
}

static int set_lock_lease(struct options *o, const char *value, struct err *err)
{
    double s = 0;
    int code = parse_seconds("lock_lease", value, 3600, &s, err);

    if (code == 0 && s < 1)
        return err_set(err, -EINVAL, "option lock_lease: must be at least 1 second");
    o->lock_lease_ms = (uint32_t)(s * 1000);
    return code;
}

static int set_overwrite(struct options *o, const char *value, struct err *err)
{
    o->overwrite_in_place = value != NULL && strcmp(value, "inplace") == 0;
    if (o->overwrite_in_place || (value != NULL && strcmp(value, "atomic") == 0))
        return 0;
    return err_set(err, -EINVAL, "option overwrite: '%s' is neither atomic nor inplace",
                   value != NULL ? value : "");
}

static int set_max_threads(struct options *o, const char *value, struct err *err)
{
    uint32_t n = 0;
    int code = parse_u32("max_threads", value, 10, 1, MAX_THREADS_LIMIT, &n, err);

    if (code == 0)
        o->max_threads = n;
    return code;
}

static int set_read(struct options *o, const char *value, struct err *err)
{
    o->read_one = value != NULL && strcmp(value, "one") == 0;
    if (o->read_one || (value != NULL && strcmp(value, "quorum") == 0))
        return 0;
    return err_set(err, -EINVAL, "option read: '%s' is neither quorum nor one",
                   value != NULL ? value : "");
}

static int set_subdir(struct options *o, const char *value, struct err *err)
{
    buf_clear(&o->subdir);
    if (value == NULL || *value == 0)
        return err_set(err, -EINVAL, "option subdir needs a value");
    if (subtree_parse(&o->subdir, value) < 0)
        return err_set(err, -EINVAL, "option subdir: '%.100s' is not a directory path", value);
    return 0;
}

static int set_token_file(struct options *o, const char *value, struct err *err)
{
    if (value == NULL || *value == 0)
        return err_set(err, -EINVAL, "option token_file needs a value");
    free(o->token_file);
    o->token_file = config_resolve_path(NULL, value);
    if (o->token_file == NULL)
        return err_set(err, -EINVAL, "option token_file: %s", strerror(errno));
    return 0;
}

static int set_metrics(struct options *o, const char *value, struct err *err)
{
    char *host;

    if (value == NULL)
        return err_set(err, -EINVAL, "option metrics needs a value: HOST:PORT");
    if (config_split_addr(value, &host, &o->metrics_port, err) < 0)
        return err_wrap(err, -EINVAL, "option metrics");
    free(o->metrics_host);
    o->metrics_host = host;
    return 0;
}

static int set_allow_other(struct options *o, const char *value, struct err *err)
{
    (void)value;
    (void)err;
    /* Let others in, but only to files whose modes allow it. */
    buf_add_str(&o->fuse, "allow_other,default_permissions,");
    o->default_permissions = true;
    return 0;
}

/* mount(8) reads these two in /proc/self/mountinfo, and passes them on with remount. */
static int ignore(struct options *o, const char *value, struct err *err)
{
    (void)o, (void)value, (void)err;
    return 0;
}

/* --- the table -------------------------------------------------------------------------------- */

static const struct option_kind {
    const char *name;
    int (*set)(struct options *o, const char *value, struct err *err); /* if NULL: */
    bool pass;  /* pass it on to the kernel; else it is for set_toggle(), is mount(8)'s own, or
                   describes how things are anyway */
    bool value; /* it takes a value */
} kinds[] = {
    {"uid", set_uid, false, true},
    {"gid", set_gid, false, true},
    {"umask", set_umask, false, true},
    {"attr_timeout", set_attr_timeout, false, true},
    {"timeout", set_timeout, false, true},
    {"writeback", set_writeback, false, true},
    {"lock_lease", set_lock_lease, false, true},
    {"cto", NULL, false, false},
    {"nocto", NULL, false, false},
    {"local_lock", NULL, false, false},
    {"nolocal_lock", NULL, false, false},
    {"overwrite", set_overwrite, false, true},
    {"read", set_read, false, true},
    {"max_threads", set_max_threads, false, true},
    {"metrics", set_metrics, false, true},
    {"subdir", set_subdir, false, true},
    {"token_file", set_token_file, false, true},
    {"allow_other", set_allow_other, false, false},
    {"user_id", ignore, false, true},
    {"group_id", ignore, false, true},
    {"remount", NULL, false, false},
    {"default_permissions", NULL, true, false},
    {"ro", NULL, true, false},
    {"rw", NULL, true, false},
    {"suid", NULL, true, false},
    {"nosuid", NULL, true, false},
    {"dev", NULL, true, false},
    {"nodev", NULL, true, false},
    {"exec", NULL, true, false},
    {"noexec", NULL, true, false},
    {"atime", NULL, false, false},
    {"noatime", NULL, false, false},
    {"sync", NULL, false, false},
    {"async", NULL, false, false},
    {"dirsync", NULL, true, false},
    {"auto_unmount", NULL, true, false},
    {"allow_root", NULL, true, false},
    {"fsname", NULL, true, true},
    {"context", NULL, true, true},
    {"fscontext", NULL, true, true},
    {"defcontext", NULL, true, true},
    {"rootcontext", NULL, true, true},
    {"auto", NULL, false, false},
    {"noauto", NULL, false, false},
    {"user", NULL, false, false},
    {"nouser", NULL, false, false},
    {"users", NULL, false, false},
    {"owner", NULL, false, false},
    {"group", NULL, false, false},
    {"_netdev", NULL, false, false},
    {"nofail", NULL, false, false},
    {"defaults", NULL, false, false},
    {"relatime", NULL, false, false},
    {"norelatime", NULL, false, false},
    {"strictatime", NULL, false, false},
    {"nostrictatime", NULL, false, false},
    {"lazytime", NULL, false, false},
    {"nolazytime", NULL, false, false},
    {"iversion", NULL, false, false},
    {"noiversion", NULL, false, false},
    {"nomand", NULL, false, false},
    {"symfollow", NULL, false, false},
    {"nosymfollow", NULL, false, false},
    {"diratime", NULL, false, false},
    {"nodiratime", NULL, false, false},
    {"loud", NULL, false, false},
    {"silent", NULL, false, false},
};
#define N_KINDS (sizeof(kinds) / sizeof(kinds[0]))

static int refuse(const char *name, struct err *err)
{
    size_t best = SIZE_MAX;
    const char *nearest = "";

    for (size_t i = 0; i < N_KINDS; i++) {
        size_t d = nearest_distance(name, kinds[i].name);

        if (d < best) {
            best = d;
            nearest = kinds[i].name;
        }
    }
    return err_set(err, -EINVAL, "unknown option '%s', did you mean '%s'?", name, nearest);
}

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

static int pass_value(struct options *o, const char *name, const char *value, struct err *err)
{
    if (value == NULL || *value == 0)
        return err_set(err, -EINVAL, "option %s needs a value", name);
    /* Like mount(8), drop SELinux labels on a system without SELinux, whose kernel refuses them. */
    if (strstr(name, "context") == NULL || access("/sys/fs/selinux/enforce", F_OK) == 0)
        options_add_escaped(&o->fuse, name, value);
    return 0;
}

/* Of two opposite options, the later one counts. */
static void set_toggle(bool *flag, const char *name, const char *on, const char *off)
{
    if (strcmp(name, on) == 0 || strcmp(name, off) == 0)
        *flag = strcmp(name, on) == 0;
}

static void set_flag(unsigned long *flags, const char *name)
{
    static const struct {
        unsigned long flag;
        const char *on, *off;
    } known[] = {{MS_RDONLY, "ro", "rw"},
                 {MS_NOSUID, "nosuid", "suid"},
                 {MS_NODEV, "nodev", "dev"},
                 {MS_NOEXEC, "noexec", "exec"},
                 {MS_SYNCHRONOUS, "sync", "async"},
                 {MS_NOATIME, "noatime", "atime"},
                 {MS_NOSYMFOLLOW, "nosymfollow", "symfollow"}};

    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++) {
        if (strcmp(name, known[i].on) == 0)
            *flags |= known[i].flag;
        else if (strcmp(name, known[i].off) == 0)
            *flags &= ~known[i].flag;
    }
}

/* Parses one option, NAME or NAME=VALUE. Modifies the text. */
static int parse_option(struct options *o, char *text, struct err *err)
{
    char *value = strchr(text, '=');

    /* Notes in fstab for other programs. */
    if (strncmp(text, "x-", 2) == 0 || strncmp(text, "comment=", 8) == 0)
        return 0;
    if (value != NULL)
        *value++ = 0;
    if (strlen(text) > OPTION_NAME_MAX)
        return err_set(err, -EINVAL, "unknown option '%.40s...'", text);
    for (size_t i = 0; i < N_KINDS; i++) {
        if (strcmp(kinds[i].name, text) != 0)
            continue;
        if (!kinds[i].value && value != NULL)
            return err_set(err, -EINVAL, "option %s takes no value", text);
        if (kinds[i].set != NULL)
            return kinds[i].set(o, value, err);
        if (kinds[i].value)
            return pass_value(o, text, value, err);
        set_toggle(&o->local_lock, text, "local_lock", "nolocal_lock");
        set_toggle(&o->nocto, text, "nocto", "cto");
        o->default_permissions |= strcmp(text, "default_permissions") == 0;
        o->remount |= strcmp(text, "remount") == 0;
        set_flag(&o->flags, text);
        if (kinds[i].pass)
            buf_addf(&o->fuse, "%s,", text);
        return 0;
    }
    return refuse(text, err);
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

static int parse_list(struct options *o, char *list, struct err *err)
{
    while (*list != 0) {
        char *text = next_option(&list);
        int code = *text != 0 ? parse_option(o, text, err) : 0;

        if (code < 0)
            return code;
    }
    return 0;
}

/* --- the command line ------------------------------------------------------------------------- */

static int parse_flags(int argc, char **argv, struct options *o, struct err *err)
{
    static const struct option names[] = {
        {"help", no_argument, NULL, 'h'}, {"version", no_argument, NULL, 'V'}, {NULL, 0, NULL, 0}};
    int c, code = 0;

    opterr = 0;
    while (code == 0 && (c = getopt_long(argc, argv, ":o:fdhVnsv", names, NULL)) != -1) {
        switch (c) {
        case 'o':
            code = parse_list(o, optarg, err);
            break;
        case 'd':
            o->debug = o->foreground = true;
            break;
        case 'f':
            o->foreground = true;
            break;
        case 'h':
            o->help = true;
            break;
        case 'V':
            o->version = true;
            break;
        case 'n': /* mount(8)'s flags: no mtab entry, sloppy, verbose */
        case 's':
        case 'v':
            break;
        case ':':
            code = err_set(err, -EINVAL, "-%c needs an argument", optopt);
            break;
        default:
            code = optopt != 0 ? err_set(err, -EINVAL, "unknown flag -%c", optopt)
                               : err_set(err, -EINVAL, "unknown flag %s", argv[optind - 1]);
        }
    }
    return code;
}

int options_parse(int argc, char **argv, struct options *out, struct err *err)
{
    int code;

    *out = (struct options){.uid = getuid(),
                            .gid = getgid(),
                            .umask = 022,
                            .flags = MS_NOSUID | MS_NODEV,
                            .attr_timeout_s = ATTR_TIMEOUT_DEFAULT_S,
                            .timeout_ms = TIMEOUT_DEFAULT_MS,
                            .max_threads = MAX_THREADS_DEFAULT};
    code = parse_flags(argc, argv, out, err);
    if (code < 0 || out->help || out->version)
        return code;
    if (argc - optind != 2)
        return err_set(err, -EINVAL,
                       argc - optind < 2 ? "CONFIG and MOUNTPOINT are needed"
                                         : "too many arguments");
    out->config = argv[optind];
    out->mountpoint = argv[optind + 1];
    if (strncmp(out->config, "kvfs#", 5) == 0) /* the old way to name the program in fstab */
        out->config += 5;
    if (out->flags & MS_SYNCHRONOUS)
        buf_add_str(&out->fuse, "sync,");
    if (out->flags & MS_NOATIME)
        buf_add_str(&out->fuse, "noatime,");
    return out->fuse.err;
}

void options_fini(struct options *o)
{
    free(o->token_file);
    free(o->metrics_host);
    buf_fini(&o->subdir);
    buf_fini(&o->fuse);
}
