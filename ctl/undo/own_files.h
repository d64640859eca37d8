/*
 * own_files.h - which linked files a token with a prefix may bring back. The home of a file stays
 * in the prefix after its names have left, so being able to read that proves nothing. Calls block,
 * and return 0 or -errno with a text in past->err.
 */
#ifndef KVFS_CTL_UNDO_OWN_FILES_H
#define KVFS_CTL_UNDO_OWN_FILES_H

#include "ctl/undo/pick.h"

/* The caller sets the first, and zeroes the others. The first question walks the token's prefix. */
struct own_files {
    struct past *past;
    enum { OWN_UNKNOWN, OWN_ALL, OWN_SOME } state;
    /* By a file's number: */
    struct id_map named;       /* it has a name in the prefix */
    struct id_map unlinked_us; /* when it last lost one there */
};

/* Sets *out to whether this live file has a name that the token can use. */
int own_files_have_live(struct own_files *o, const struct cut_row *file, bool *out);
/* The same for the version that a removal has destroyed: it had such a name, then or later. */
int own_files_have_version(struct own_files *o, const struct pick *version, bool *out);
void own_files_fini(struct own_files *o);

#endif
