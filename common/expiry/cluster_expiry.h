/*
 * cluster_expiry.h - reads and changes the expiry rules, and finds the files that are due.
 *
 * The cluster_* calls block, and return 0, or -errno with a text in `why`. A waiter may be NULL.
 */
#ifndef KVFS_COMMON_EXPIRY_CLUSTER_EXPIRY_H
#define KVFS_COMMON_EXPIRY_CLUSTER_EXPIRY_H

#include "common/base/id_map.h"
#include "common/cluster/cluster.h"
#include "common/expiry/expiry_rules.h"

#define EXPIRY_RULES_DAMAGED "the expiry rules are damaged, or of a later release"

struct read_args expiry_read_args(void);
/* Replaces *list, and *past unless that is NULL. */
int cluster_read_expiry(struct cluster *c, const struct read_args *args, struct waiter *w,
                        struct buf *list, struct corrections *past, struct err *why);

struct expiry_edit {
    struct expiry_change change;
    bool is_first; /* fail with -EEXIST if the cluster has ever had a rule */
    struct err refusal;
};
/* The write borrows *e. It fails with -EALREADY if nothing would change. */
struct write_args expiry_write_args(struct expiry_edit *e);
int cluster_change_expiry(struct cluster *c, struct expiry_edit *e, struct waiter *w,
                          struct err *why);

/* The caller sets the prefix, zeroes the rest, and calls expiry_scan_fini(). */
struct expiry_scan {
    struct buf prefix;
    struct buf due; /* of the last page: each key as by buf_bytes16(), and its u64 group of links */
    bool is_over;
    uint64_t n_files, n_due, n_due_bytes; /* so far */
    struct buf after;
    struct id_map unlinked; /* see expiry_scan_note_unlink() */
};
/*
 * Lists the next page, and recalls the delegations in it. Directories are never due, and an SQLite
 * database only with all its logs. -EAGAIN: the time is not known, or a directory is being renamed.
 */
int cluster_scan_expiry(struct cluster *c, const struct expiry_rules *rules, struct expiry_scan *s,
                        struct waiter *w, struct err *why);
/*
 * Notes the version that the scan's own deletion of one name has given a linked file, and the last
 * change before that. Otherwise that would restart the age of the other names. Never blocks.
 */
void expiry_scan_note_unlink(struct expiry_scan *s, uint64_t group, struct ballot version,
                             int64_t changed_s);
/* Returns the last change of a record, apart from those deletions. Never blocks. */
int64_t expiry_scan_last_change_s(const struct expiry_scan *s, const struct record *rec);
void expiry_scan_fini(struct expiry_scan *s);

#endif
