/* load.h - the arguments, counts and report of a restore. Calls may block. */
#ifndef KVFS_CTL_BACKUP_LOAD_H
#define KVFS_CTL_BACKUP_LOAD_H

#include "ctl/backup/databases.h"
#include "ctl/backup/selection.h"
#include "ctl/backup/settings.h"
#include "ctl/base/progress.h"
#include "ctl/write/tree_writer.h"

enum load_mode {
    LOAD_STORE,
    LOAD_COUNT, /* a dry run */
    LOAD_LIST,  /* a dry run that prints each key */
};

/* The arguments and the result of one restore. Pointers are borrowed. */
struct load {
    struct cluster *cluster;
    struct key_selection selection; /* other keys are left out */
    struct span into;               /* which those have in front already, as have the next two */
    struct span target;             /* the prefix of all keys that are restored */
    bool is_path;                   /* the user has named that with --path */
    bool overwrite;
    bool deletes; /* the keys that the backup lacks (leftovers.h); needs overwrite */
    enum load_mode mode;
    struct progress *progress; /* counts what is stored */
    struct err *err;
    bool has_saved_prefix;   /* the backup has all keys that begin with ... */
    size_t saved_prefix_len; /* ... so many bytes of its own keys */
    /* Unless NULL, returns 1 for a key that the backup would have left out; 0; or -errno. */
    int (*is_excluded)(void *ctx, struct span key);
    void *exclusions; /* its ctx */

    struct tree_writer *writer; /* see load_prepare() */
    struct mixtures mixtures;
    struct buf hidden;  /* keys that await placement_withdraw(), each as by buf_bytes16() */
    uint64_t n_refused; /* members */
    uint64_t n_existing, n_broken_links, n_expired, n_incomplete;
    uint64_t n_deleted, n_left; /* of the keys that the backup lacks */
    int64_t last_change_ns;     /* the latest ctime that verify has found; 0: none */
    uint64_t n_matches;         /* members within the selection */
    uint64_t n_missing;         /* the caller counts the keys that the backup could not read, ... */
    uint64_t n_reserved;        /* ... the members with a reserved name, ... */
    uint64_t n_damaged;         /* ... and the keys that were damaged since, ... */
    struct settings_outcome applied; /* ... and restores the settings */
    bool has_unknown_damage;         /* the backup has lost data, of keys that it cannot name */
};

static inline int load_is_excluded(const struct load *load, struct span key)
{
    return load->is_excluded != NULL ? load->is_excluded(load->exclusions, key) : 0;
}

/* clang-format off */
#define LOAD_OPTIONS \
    {.name = "overwrite", .help = "Replace existing keys instead of skipping them."}, \
    {.name = "delete", \
     .help = "Also delete the keys that the backup lacks. Implies `--overwrite`.", \
     .details = "It affects only the part of the cluster that is restored, and deletes nothing " \
                "if the backup is damaged or incomplete."}, \
    {.name = "dry-run", \
     .help = "List what would be restored or deleted, and change nothing."}
/* clang-format on */

/* Sets mode, overwrite and deletes from the LOAD_OPTIONS of a command. */
void load_read_options(struct load *load, const struct ctl *ctl);
/* Makes the writer, once the arguments are set. -EBUSY: a mount holds the target. */
int load_prepare(struct load *load);
void load_release(struct load *load); /* also without that */
/* Returns the mode that --dry-run and --json ask for. */
enum load_mode load_mode_of(const struct ctl *ctl);
/* In a dry run, takes the place of storing a key. */
void load_preview(struct load *load, struct span key, uint64_t n_bytes);
/* Names a member that is left out, and makes the restore fail in the end. */
void load_refuse(struct load *load, struct span key, const char *reason);
/* Prints the result. Returns the command's exit code, or -errno. */
int load_report(const struct load *load, bool json, const char *verb);

#endif
