/*
 * placement.h - decides as GNU tar does whether a member may take its place, but never follows a
 * symlink. A directory hides the file of its name, so no restore may put one beside the other,
 * unless the backup had both. Calls block, and return 0 or -errno with a text in the error.
 */
#ifndef KVFS_CTL_BACKUP_PLACEMENT_H
#define KVFS_CTL_BACKUP_PLACEMENT_H

#include "ctl/archive/member.h"
#include "ctl/write/known_keys.h"
#include "ctl/backup/load.h"

enum place_verdict {
    PLACE_FREE,    /* once the obstacle is deleted, if there is one */
    PLACE_HIDDEN,  /* by a directory that --delete should delete: see placement_withdraw() */
    PLACE_TAKEN,   /* by something that stays without --overwrite */
    PLACE_REFUSED, /* for the reason in `why` */
};

struct place {
    enum place_verdict verdict;
    bool splits_database;  /* that is the reason for PLACE_REFUSED (databases.h) */
    const char *newer_log; /* the suffix of a log beside it, for which the member must wait */
    bool may_replace;      /* the member's own key */
    struct span new_dir;   /* the outermost directory that the member creates; borrows its key */
    struct buf obstacle;   /* a key to be deleted first; the caller frees it */
    struct err why;
};

/* Fills in *out, which is {0} before, and changes nothing. */
int placement_find(struct known_keys *keys, const struct load *load, const struct tar_member *m,
                   struct place *out);
/* Says why a database is refused while its log with this suffix stays. */
void placement_explain_log(const struct load *load, struct span database, const char *suffix,
                           struct err *why);
/* Notes a member of the backup, whatever becomes of it. */
int placement_note(struct known_keys *keys, const struct tar_member *m);
/* Notes that the key of the member exists, and stays. */
int placement_keep(struct known_keys *keys, struct load *load, const struct tar_member *m);
/* Notes that the member takes this place. */
int placement_take(struct known_keys *keys, const struct tar_member *m, const struct place *p);
/*
 * For a restore that makes all keys with this prefix what they were. Returns -EEXIST if any key
 * there would hide a file or symlink above them. The text then has the verb.
 */
int placement_check_range(struct cluster *cluster, struct span prefix, const char *verb,
                          struct err *err);
/* Deletes and refuses the keys in load->hidden whose directory is still there, and frees that. */
int placement_withdraw(struct load *load);

#endif
