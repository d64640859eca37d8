/*
 * directories.h - keeps the writer out of directories that are being renamed, or have gone, and
 * gives them the times of its changes. One thread. Calls that return int may block, and return 0 or
 * -errno with a text in err. Memory: a slot of an id_map for each directory.
 */
#ifndef KVFS_CTL_WRITE_DIRECTORIES_H
#define KVFS_CTL_WRITE_DIRECTORIES_H

#include "common/cluster/cluster.h"

struct directories;

enum name_event { NAME_CREATED, NAME_REPLACED, NAME_DELETED };

/* Borrows both. NULL: out of memory. */
struct directories *directories_new(struct cluster *cluster, struct err *err);
void directories_free(struct directories *d); /* accepts NULL */

/* Notes that the directory has a marker. Should that go, nothing is stored below it any more. */
int directories_rely_on(struct directories *d, struct span dir);
bool directories_has_marker(const struct directories *d, struct span dir);
/* Notes that the key is to be created or deleted ... */
int directories_expect(struct directories *d, struct span key);
/* ... which then holds for the nearest marker above it. */
bool directories_is_expecting(const struct directories *d, struct span dir);

/* Lets the key's directories be checked together with those of an earlier directories_enter(). */
void directories_announce(struct directories *d, struct span key);
/*
 * Call before a change of the key. Waits while a directory at or above it is being renamed.
 * -ESTALE, if it `stores`: one that the writer relies on has been renamed or removed.
 */
int directories_enter(struct directories *d, struct span key, bool stores);
/* True unless the writer has given the key's directory the times of a saved one. */
bool directories_needs_stamp(const struct directories *d, struct span key);
/* True if names in the directory have changed already. */
bool directories_has_changed(const struct directories *d, struct span dir);
/* Call after a change. Does not block. */
int directories_note(struct directories *d, struct span key, enum name_event event);
/* Notes only that the key's directory has it as a new entry. Does not block. */
int directories_note_entry(struct directories *d, struct span key);
/*
 * Call after the last change has ended, even after an error, which it then returns. Stores the
 * times, and closes to others what was stored in a directory that has gone meanwhile.
 */
int directories_finish(struct directories *d, int rc);

#endif
