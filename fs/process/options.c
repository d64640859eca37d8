/* options.c - the command line of kvfs, which mount(8) uses too. */
#include "fs/process/options.h"

#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/nearest.h"
#include "common/ring/config.h"
#include "fs/cache/budget.h"
#include "fs/base/subtree.h"

#define ATTR_TIMEOUT_DEFAULT_S 1.0
#define MAX_THREADS_DEFAULT 1024u
#define MAX_THREADS_LIMIT 16384u
#define TIMEOUT_LIMIT_MS 600000u
#define HARD_DEFAULT_MS 3600000u
#define HARD_LIMIT_S 21600 /* a retried write must end long before tombstones are dropped */
#define OPTION_NAME_MAX 64u

/* In sections, since C11 guarantees only 4,095 bytes for a string. Lines fit 80 columns. */
static const char *const usage[] = {
    "usage: kvfs CONFIG MOUNTPOINT [-o OPTION,...] [-f] [-d]\n"
    "       kvfs --sync MOUNTPOINT\n"
    "       kvfs --reload MOUNTPOINT\n"
    "\n"
    "Mounts a kvfs cluster as a directory. CONFIG is the cluster's cluster.json.\n"
    "A file's path is its key, and its contents are the value.\n"
    "\n"
    "Example:\n"
    "  kvfs /etc/kvfs/cluster.json /mnt/kv -o allow_other\n"
    "\n"
    "General:\n"
    "  -f                      Stay in the foreground and log to stderr.\n"
    "  -d                      Like -f, and also log every call that fails with\n"
    "                          EHOSTDOWN, EIO or ENOMEM.\n"
    "  -o subdir=PATH          Mount only this directory, which must exist.\n"
    "  -o ro                   Mount read-only.\n"
    "  -o remount              Change ro, rw, suid, dev or exec on an existing mount.\n"
    "  -o fsname=NAME          Source name that mount and df show (default: CONFIG).\n"
    "  -o metrics=HOST:PORT    Serve Prometheus metrics at this address, without TLS\n"
    "                          or authentication.\n"
    "  --sync                  Flush the changes of an existing mount. Exit with 32\n"
    "                          if that fails, or if any were lost or had conflicts.\n"
    "                          Mapped pages and unfinished atomic overwrites are not\n"
    "                          flushed; the overwrites are named in a warning.\n"
    "  -o restart              Keep the mount and its open files when kvfs crashes,\n"
    "                          and allow --reload.\n"
    "  --reload                Switch an existing mount to the installed version of\n"
    "                          kvfs, without a failed call. Exit with 32 if something\n"
    "                          cannot be handed over; the mount then keeps working.\n"
    "  -h, --help              Print this help.\n"
    "  -V, --version           Print the version.\n",

    "\n"
    "Access:\n"
    "  -o token_file=FILE      Read the access token from FILE\n"
    "                          (default: auth.token_file in CONFIG).\n"
    "  -o allow_other          Let all users use the mount, and enforce permissions.\n"
    "  -o allow_root           Let root use the mount as well as the mounting user.\n"
    "  -o default_permissions  Enforce file modes and ACLs.\n"
    "  -o uid=N,gid=N,umask=N  Owner, group and umask of keys stored without them, as\n"
    "                          over HTTP (default: the mounting user, mode 0644).\n"
    "  -o noacl                Report ACLs and security labels as unsupported on\n"
    "                          files that have none, which speeds up ls.\n",

    "\n"
    "Writing:\n"
    "  -o writeback=SECONDS    Flush written data within this time (default: 1).\n"
    "  -o overwrite=atomic|inplace|follow\n"
    "                          When other clients see a file that is truncated and\n"
    "                          rewritten (default: atomic).\n"
    "                          atomic: all at once, at the first fsync or close.\n"
    "                          inplace: while it is being written.\n"
    "                          follow: like inplace, and files that are open here\n"
    "                          show other clients' overwrites, as on a local disk.\n"
    "  -o writebehind          Return from changes at once and flush them in order,\n"
    "                          in the background. Use it only if this mount is the\n"
    "                          only writer of its directory tree.\n",

    "\n"
    "Caching:\n"
    "  -o nocto                Open cached files without asking the nodes. Changes by\n"
    "                          other clients may appear up to a second late.\n"
    "  -o attr_timeout=SECONDS\n"
    "                          Kernel cache timeout for directory attributes\n"
    "                          (default: 1). 0 also disables the mount's metadata\n"
    "                          cache.\n"
    "  -o max_names=N          Number of files and directories that stay cached, at\n"
    "                          about 1 KiB each (default: 100000). Only Linux 6.18\n"
    "                          and later enforce it.\n"
    "  -o read=quorum|one      Read from a majority of replicas, or from one, which\n"
    "                          is cheaper but may return old data (default: quorum).\n",

    "\n"
    "Outages and locks:\n"
    "  -o timeout=SECONDS      Fail a call if a majority of replicas does not respond\n"
    "                          within this time (default: 5).\n"
    "  -o hard[=SECONDS]       Make calls wait through an outage instead of failing,\n"
    "                          for up to this long (default: 3600). Use it for\n"
    "                          services and databases.\n"
    "  -o max_threads=N        Number of calls that can wait for the cluster at the\n"
    "                          same time (default: 1024).\n"
    "  -o lock_lease=SECONDS   Let other mounts take over this mount's locks once it\n"
    "                          has been unreachable for this long (default: 3 x\n"
    "                          timeout, at least 15).\n"
    "  -o local_lock           Apply flock and fcntl locks within this mount only.\n"
    "  -o exclusive[=wait]     Be the only exclusive mount of the directory tree, for\n"
    "                          a service that fails over. The mount ends if another\n"
    "                          takes over. wait: stand by until the tree is free.\n",

    "\n"
    "Exit codes:\n"
    "  1   The command line is invalid.\n"
    "  32  Mounting failed, some changes could not be flushed at shutdown, or an\n"
    "      exclusive mount has lost its tree.\n",
};

void options_print_usage(void)
{
    for (size_t i = 0; i < sizeof(usage) / sizeof(usage[0]); i++)
        fputs(usage[i], stdout);
}

/* --- values ----------------------------------------------------------------------------------- */

static int parse_u32(const char *name, const char *value, int base, uint32_t min, uint32_t max,
                     uint32_t *out, struct err *err)
{
    unsigned long long n;
    char *end;

    errno = 0;
    n = strtoull(value, &end, base);
    if (*value < '0' || *value > '9' || *end != 0 || errno != 0 || n < min ||
        n > max)
        return err_set(err, -EINVAL,
                       base == 8 ? "option %s: '%s' is not an octal number from %o to %o"
                                 : "option %s: '%s' is not a number from %u to %u",
                       name, value, min, max);
    *out = (uint32_t)n;
    return 0;
}

/* Parses a number of seconds, which may have a fraction. */
static int parse_seconds(const char *name, const char *value, double max, double *out,
                         struct err *err)
{
    char *end;
    double n = strtod(value, &end);

    if (*value < '0' || *value > '9' || *end != 0 || !(n >= 0 && n <= max))
        return err_set(err, -EINVAL, "option %s: '%s' is not a number of seconds from 0 to %g",
                       name, value, max);
    *out = n;
    return 0;
}

static int parse_choice(const char *name, const char *value, const char *off, const char *on,
                        bool *out, struct err *err)
{
    *out = strcmp(value, on) == 0;
    if (*out || strcmp(value, off) == 0)
        return 0;
    return err_set(err, -EINVAL, "option %s: '%s' is neither %s nor %s", name, value, off, on);
}

static int parse_ms(const char *name, const char *value, double max_s, uint32_t *out,
                    struct err *err)
{
    double s = 0;
    int code = parse_seconds(name, value, max_s, &s, err);

    *out = (uint32_t)(s * 1000);
    return code;
}

static int set_overwrite(struct options *o, const char *value, struct err *err)
{
    static const char *const names[] = {[OVERWRITE_ATOMIC] = "atomic",
                                        [OVERWRITE_IN_PLACE] = "inplace",
                                        [OVERWRITE_FOLLOW] = "follow"};

    for (enum overwrite_mode mode = 0; mode < sizeof(names) / sizeof(names[0]); mode++) {
        if (strcmp(value, names[mode]) == 0) {
            o->overwrite = mode;
            o->asks_atomic = mode == OVERWRITE_ATOMIC;
            return 0;
        }
    }
    return err_set(err, -EINVAL, "option overwrite: '%s' is not atomic, inplace or follow", value);
}

static int set_exclusive(struct options *o, const char *value, struct err *err)
{
    if (*value != 0 && strcmp(value, "wait") != 0)
        return err_set(err, -EINVAL, "option exclusive: '%s' is not wait", value);
    o->exclusive = *value != 0 ? EXCLUSIVE_WAIT : EXCLUSIVE_OR_FAIL;
    return 0;
}

static int set_subdir(struct options *o, const char *value, struct err *err)
{
    buf_clear(&o->subdir);
    if (subtree_parse(&o->subdir, value) < 0)
        return err_set(err, -EINVAL, "option subdir: '%.100s' is not a directory path", value);
    return 0;
}

int options_set_token_file(struct options *o, const char *value, struct err *err)
{
    free(o->token_file);
    o->token_file = config_resolve_path(NULL, value);
    if (o->token_file == NULL)
        return err_set(err, -EINVAL, "option token_file: %s", strerror(errno));
    return 0;
}

static int set_metrics(struct options *o, const char *value, struct err *err)
{
    char *host;

    if (*value == 0)
        return err_set(err, -EINVAL, "option metrics needs a value: HOST:PORT");
    if (config_split_addr(value, &host, &o->metrics_port, err) < 0)
        return err_wrap(err, -EINVAL, "option metrics");
    free(o->metrics_host);
    o->metrics_host = host;
    return 0;
}

/* --- the table -------------------------------------------------------------------------------- */

/* clang-format off */
enum option_kind {
    OPT_UID, OPT_GID, OPT_UMASK, OPT_MAX_THREADS, OPT_ATTR_TIMEOUT, OPT_TIMEOUT, OPT_WRITEBACK,
    OPT_HARD, OPT_LOCK_LEASE, OPT_OVERWRITE, OPT_READ, OPT_METRICS, OPT_MAX_NAMES, OPT_EXCLUSIVE,
    OPT_IGNORED_VALUE,
    OPT_SUBDIR, OPT_TOKEN_FILE, OPT_KERNEL_VALUE, /* these need a value, and the rest take none */
    OPT_ALLOW_OTHER, OPT_KERNEL, OPT_TOGGLE, OPT_IGNORED, N_KINDS
};

/* The names of each kind, separated by spaces. */
static const char *const option_names[N_KINDS] = {
    "uid", "gid", "umask", "max_threads", "attr_timeout", "timeout", "writeback",
    "hard", "lock_lease", "overwrite", "read", "metrics", "max_names", "exclusive",
    "user_id group_id", /* mount(8) reads these in /proc/self/mountinfo, for a remount */
    "subdir", "token_file", "fsname context fscontext defcontext rootcontext",
    [OPT_ALLOW_OTHER] = "allow_other",
    [OPT_KERNEL] = "default_permissions ro rw suid nosuid dev nodev exec noexec dirsync "
                   "auto_unmount allow_root",
    [OPT_TOGGLE] = "cto nocto local_lock nolocal_lock remount atime noatime sync async symfollow "
                   "nosymfollow writebehind acl noacl restart",
    /* mount(8)'s own, and those that describe how things are anyway */
    [OPT_IGNORED] = "auto noauto user nouser users owner group _netdev nofail defaults relatime "
                    "norelatime strictatime nostrictatime lazytime nolazytime iversion noiversion "
                    "nomand diratime nodiratime loud silent",
};
/* clang-format on */

/* Returns the kind, or -EINVAL. */
static int find_option(const char *name, struct err *err)
{
    char word[OPTION_NAME_MAX + 1], nearest[sizeof(word)] = "";
    size_t best = SIZE_MAX;
    int n;

    for (int kind = 0; kind < N_KINDS; kind++) {
        for (const char *at = option_names[kind]; sscanf(at, "%64s%n", word, &n) == 1; at += n) {
            if (strcmp(word, name) == 0)
                return kind;
            if (nearest_distance(name, word) < best) {
                best = nearest_distance(name, word);
                memcpy(nearest, word, sizeof(word));
            }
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

static int set_value(struct options *o, enum option_kind kind, const char *name, const char *value,
                     struct err *err)
{
    int code = 0;

    switch (kind) {
    case OPT_UID:
    case OPT_GID:
        return parse_u32(name, value, 10, 0, UINT32_MAX - 1, kind == OPT_UID ? &o->uid : &o->gid,
                         err);
    case OPT_UMASK:
        return parse_u32(name, value, 8, 0, 0777, &o->umask, err);
    case OPT_MAX_NAMES:
        return parse_u32(name, value, 10, BUDGET_MIN_INODES, INT32_MAX, &o->max_names, err);
    case OPT_MAX_THREADS:
        return parse_u32(name, value, 10, 1, MAX_THREADS_LIMIT, &o->max_threads, err);
    case OPT_ATTR_TIMEOUT:
        return parse_seconds(name, value, 86400, &o->attr_timeout_s, err);
    case OPT_TIMEOUT:
        code = parse_ms(name, value, TIMEOUT_LIMIT_MS / 1000.0, &o->timeout_ms, err);
        if (code == 0 && o->timeout_ms == 0)
            return err_set(err, -EINVAL, "option timeout: no call can be answered in %s s", value);
        return code;
    case OPT_WRITEBACK:
        code = parse_ms(name, value, 86400, &o->writeback_ms, err);
        o->writeback_ms += o->writeback_ms == 0;
        return code;
    case OPT_HARD:
        code = parse_ms(name, value, HARD_LIMIT_S, &o->hard_ms, err);
        o->hard_ms += o->hard_ms == 0; /* options_parse() compares it with the timeout */
        return code;
    case OPT_LOCK_LEASE:
        code = parse_ms(name, value, 3600, &o->lock_lease_ms, err);
        if (code == 0 && o->lock_lease_ms < 1000)
            return err_set(err, -EINVAL, "option lock_lease: must be at least 1 second");
        return code;
    case OPT_OVERWRITE:
        return set_overwrite(o, value, err);
    case OPT_READ:
        return parse_choice(name, value, "quorum", "one", &o->read_one, err);
    case OPT_EXCLUSIVE:
        return set_exclusive(o, value, err);
    case OPT_METRICS:
        return set_metrics(o, value, err);
    case OPT_SUBDIR:
        return set_subdir(o, value, err);
    case OPT_TOKEN_FILE:
        return options_set_token_file(o, value, err);
    default:
        /* Like mount(8), drop SELinux labels without SELinux, whose kernel refuses them. */
        if (kind == OPT_KERNEL_VALUE &&
            (strstr(name, "context") == NULL || access("/sys/fs/selinux/enforce", F_OK) == 0))
            options_add_escaped(&o->fuse, name, value);
        return 0;
    }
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
    int kind;

    /* Notes in fstab for other programs. */
    if (strncmp(text, "x-", 2) == 0 || strncmp(text, "comment=", 8) == 0)
        return 0;
    if (value != NULL)
        *value++ = 0;
    if (strlen(text) > OPTION_NAME_MAX)
        return err_set(err, -EINVAL, "unknown option '%.40s...'", text);
    kind = find_option(text, err);
    if (kind < 0)
        return kind;
    if (kind >= OPT_SUBDIR && kind <= OPT_KERNEL_VALUE && (value == NULL || *value == 0))
        return err_set(err, -EINVAL, "option %s needs a value", text);
    if (kind == OPT_HARD && value == NULL) {
        o->hard_ms = HARD_DEFAULT_MS;
        return 0;
    }
    if (kind <= OPT_KERNEL_VALUE)
        return set_value(o, (enum option_kind)kind, text, value != NULL ? value : "", err);
    if (value != NULL)
        return err_set(err, -EINVAL, "option %s takes no value", text);
    set_toggle(&o->local_lock, text, "local_lock", "nolocal_lock");
    set_toggle(&o->nocto, text, "nocto", "cto");
    set_toggle(&o->noacl, text, "noacl", "acl");
    set_toggle(&o->asks_cto, text, "cto", "nocto");
    o->writebehind |= strcmp(text, "writebehind") == 0;
    o->restart |= strcmp(text, "restart") == 0;
    o->dirsync |= strcmp(text, "dirsync") == 0;
    /* Others are let in only to files whose modes allow it. */
    o->default_permissions |= kind == OPT_ALLOW_OTHER || strcmp(text, "default_permissions") == 0;
    o->remount |= strcmp(text, "remount") == 0;
    set_flag(&o->flags, text);
    if (kind <= OPT_KERNEL)
        buf_addf(&o->fuse, kind == OPT_ALLOW_OTHER ? "%s,default_permissions," : "%s,", text);
    return 0;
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
        {o->writebehind, "writebehind", "a batch could be replayed after the takeover"},
        {o->nocto, "nocto", "its cache could answer for names that the last holder still changes"},
        {o->read_one, "read=one", "one replica may hold a late write of the last holder"},
        {o->flags & MS_RDONLY, "ro", "readers need not hold the tree"},
        {0},
    };

    return refuse_contrary("exclusive", contrary, err);
}

/* Refuses what writebehind contradicts, and sets what it implies. */
static int apply_writebehind(struct options *o, struct err *err)
{
    const struct contrary_option contrary[] = {
        {o->attr_timeout_s == 0, "attr_timeout=0", "it needs the change feed and the caches"},
        {o->read_one, "read=one", "its changes rest on what it has read"},
        {o->asks_cto, "cto", "close does not store a file, and open trusts the cache"},
        {o->asks_atomic, "overwrite=atomic", "it stores all changes in the order of their calls"},
        {o->flags & MS_RDONLY, "ro", "there is nothing to write; nocto caches as much"},
        {o->flags & MS_SYNCHRONOUS, "sync", "each write would wait for the cluster"},
        {o->dirsync, "dirsync", "each change of a name would wait for the cluster"},
        {0},
    };

    if (refuse_contrary("writebehind", contrary, err) < 0)
        return -EINVAL;
    o->nocto = true;
    if (o->overwrite == OVERWRITE_ATOMIC)
        o->overwrite = OVERWRITE_IN_PLACE;
    return 0;
}

/* --- the command line ------------------------------------------------------------------------- */

static int parse_flags(int argc, char **argv, struct options *o, struct err *err)
{
    static const struct option names[] = {{"help", no_argument, NULL, 'h'},
                                          {"version", no_argument, NULL, 'V'},
                                          {"sync", no_argument, NULL, 'S'},
                                          {"reload", no_argument, NULL, 'R'},
                                          {"worker", no_argument, NULL, 'W'},
                                          {NULL, 0, NULL, 0}};
    int c, code = 0;

    opterr = 0;
    while (code == 0 && (c = getopt_long(argc, argv, ":o:fdhVnsv", names, NULL)) != -1) {
        switch (c) {
        case 'o':
            buf_addf(&o->given, "%s,", optarg);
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
        case 'S':
            o->command = COMMAND_SYNC;
            break;
        case 'R':
            o->command = COMMAND_RELOAD;
            break;
        case 'W':
            o->command = COMMAND_WORKER;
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
                            .max_names = BUDGET_DEFAULT_INODES,
                            .max_threads = MAX_THREADS_DEFAULT};
    code = parse_flags(argc, argv, out, err);
    if (code < 0 || out->help || out->version)
        return code;
    if (out->command == COMMAND_SYNC || out->command == COMMAND_RELOAD) {
        const char *flag = out->command == COMMAND_SYNC ? "--sync" : "--reload";

        out->mountpoint = argv[optind];
        return argc - optind == 1 ? 0 : err_set(err, -EINVAL, "%s needs one MOUNTPOINT", flag);
    }
    if (argc - optind != 2)
        return err_set(err, -EINVAL,
                       argc - optind < 2 ? "CONFIG and MOUNTPOINT are needed"
                                         : "too many arguments");
    if (out->exclusive != EXCLUSIVE_NO && !out->remount && check_exclusive(out, err) < 0)
        return -EINVAL;
    if (out->writebehind && !out->remount && apply_writebehind(out, err) < 0)
        return -EINVAL;
    if (out->hard_ms != 0 && out->hard_ms < out->timeout_ms)
        return err_set(err, -EINVAL, "option hard: must be at least the timeout, %g seconds",
                       out->timeout_ms / 1000.0);
    if (out->noacl && out->default_permissions && !out->remount)
        return err_set(err, -EINVAL,
                       "option noacl cannot be combined with default_permissions or allow_other: "
                       "the kernel needs a file's ACL to check permissions");
    out->config = argv[optind];
    out->mountpoint = argv[optind + 1];
    if (strncmp(out->config, "kvfs#", 5) == 0) /* the old way to name the program in fstab */
        out->config += 5;
    if (out->flags & MS_SYNCHRONOUS)
        buf_add_str(&out->fuse, "sync,");
    if (out->flags & MS_NOATIME)
        buf_add_str(&out->fuse, "noatime,");
    buf_u8(&out->given, 0);
    return out->fuse.err < 0 ? out->fuse.err : out->given.err;
}

void options_fini(struct options *o)
{
    free(o->token_file);
    free(o->metrics_host);
    buf_fini(&o->subdir);
    buf_fini(&o->fuse);
    buf_fini(&o->given);
}
