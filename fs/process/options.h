/* options.h - the command line of kvfs, which mount(8) uses too. */
#ifndef KVFS_FS_PROCESS_OPTIONS_H
#define KVFS_FS_PROCESS_OPTIONS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/mount.h>

#include "common/base/buf.h"
#include "common/base/err.h"
#include "common/cli/option.h"
#include "fs/base/policy.h"
#include "fs/file/writeback.h"

#define EXIT_USAGE 1 /* exit codes of mount(8) */
#define EXIT_FAIL 32

/* For --sync and --reload, only the mountpoint counts. */
enum command { COMMAND_MOUNT, COMMAND_SYNC, COMMAND_RELOAD, COMMAND_WORKER, COMMAND_CHECK };

struct options {
    const char *config, *mountpoint; /* borrowed from argv */
    bool help, version;              /* then the other fields do not count */
    enum command command;
    bool foreground, debug;
    uint32_t uid, gid, umask;
    double attr_timeout_s;
    uint32_t timeout_ms, writeback_ms, lock_lease_ms;
    uint32_t hard_ms; /* 0: calls fail after timeout_ms */
    enum overwrite_mode overwrite;
    struct policy policy;
    bool is_standby; /* it waits for a tree that another mount holds */
    bool local_lock, noacl, async_dio;
    bool default_permissions, no_permissions, allow_other, allow_root, allow_idmap;
    bool lacks_checks; /* of a worker: its supervisor has mounted without default_permissions */
    unsigned max_threads, max_names;
    unsigned max_outage_threads; /* 0: no more than max_threads, which the user has set */
    uint64_t memory_len; /* 0: that of the machine or cgroup */
    bool read_one, remount, restart;
    struct { /* as given, from which options.c derives the policy and flags */
        bool nocto, cto, writebehind, exclusive, atomic, dirsync;
        /* MS_NOSUID and MS_NODEV, as in allow_suid, in nosuid, and in suid */
        uint64_t allowed, forbidden, lifted;
    } asks;
    unsigned long flags; /* of mount(2) */
    char *token_file;  /* absolute; NULL: the one that the configuration names */
    char *metrics_host; /* NULL: metrics are not served */
    uint16_t metrics_port;
    struct buf subdir; /* key prefix of the mount's root */
    struct buf snapshot; /* its name; empty: the mount shows the live keys */
    struct buf fuse; /* options to pass on to the kernel, each followed by a comma */
    struct buf given; /* all lists of options as one string, for a worker */
};

extern const struct cli_section kvfs_options[];

/*
 * Returns 0, or -EINVAL with the reason in err. The caller finishes *out in either case. Applies
 * the option memory to the budgets of the process, from which other defaults follow.
 */
int options_parse(int argc, char **argv, struct options *out, struct err *err);
void options_fini(struct options *o);
int options_set_token_file(struct options *o, const char *value, struct err *err);
/* Appends "name=value," to a list of options for libfuse. */
void options_add_escaped(struct buf *list, const char *name, const char *value);
void options_print_usage(void); /* to stdout */

#endif
