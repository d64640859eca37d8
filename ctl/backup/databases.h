/*
 * databases.h - keeps a partial restore from spoiling a database that stays. SQLite applies a log
 * to whichever database it lies beside. Other databases are directories, whose files are of one
 * state only together. One thread; 0, or -errno with a text in keys->err.
 */
#ifndef KVFS_CTL_BACKUP_DATABASES_H
#define KVFS_CTL_BACKUP_DATABASES_H

#include "common/text/sqlite_names.h"
#include "ctl/write/known_keys.h"

/* The directories that get saved files beside changed ones. Starts as {0}. */
struct mixtures {
    uint64_t n;
    struct buf examples; /* each as by buf_bytes16(); the owner finishes it */
};

/* Sets *out to whether the database exists, stays, and is not known to be as saved. Blocks. */
int database_is_other(struct known_keys *keys, struct span database, bool *out);

/*
 * Sets *out to the suffix of a log beside this file that SQLite would apply, and that this run has
 * nothing to replace with; NULL: there is none. Blocks.
 */
int database_find_log(struct known_keys *keys, struct span database, const char **out);

/* These note a file that stays although it differs from the saved one, and one that is restored. */
int mixtures_note_changed(struct mixtures *m, struct known_keys *keys, struct span key);
int mixtures_note_added(struct mixtures *m, struct known_keys *keys, struct span key);
/* Prints the lines that tell of them, if there are any. */
void mixtures_print(const struct mixtures *m, void (*print)(const char *fmt, ...));

#endif
