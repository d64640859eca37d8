/* writer.h - writes a backup. Calls block as the file does, and return 0 or -errno. */
#ifndef KVFS_CTL_ARCHIVE_WRITER_H
#define KVFS_CTL_ARCHIVE_WRITER_H

#include <stdio.h>

#include "common/base/err.h"
#include "common/client/blocks/pinned.h"
#include "common/proto/record.h"

struct writer;

struct writer_key {
    struct span key;
    const struct record *rec;
    struct span head;          /* the first bytes of the value; all of a small one */
    const struct extent *data; /* offsets and lengths of all that is not a hole */
    size_t n_data;
    /*
     * The XXH3 of those extents' bytes, or NULL. Unless `head` is the whole value, the archive's
     * last key needs it, or any damage to the archive costs that key too.
     */
    const uint64_t *data_sum;
    bool shadowed; /* keys that begin with key + "/" will follow */
    bool is_above; /* as in tar_member */
};

/*
 * Begins a backup of all keys with this prefix. `err` explains the failure of any call. The first
 * three arguments must outlive the writer.
 */
int writer_new(FILE *file, struct span prefix, struct err *err, struct writer **out);
/* Has the first key's member carry this text as SETTINGS_XATTR. Borrows it until then. */
void writer_set_settings(struct writer *w, struct span text);
/*
 * Keys come in byte order after the root, each with its data in order of offset, and then
 * writer_end_key(). Data may be missing only if data_sum is set; the member then reads as damaged.
 */
int writer_begin_key(struct writer *w, const struct writer_key *k);
int writer_data(struct writer *w, uint64_t offset, struct span bytes);
int writer_end_key(struct writer *w);
/*
 * In place of these three: if the archive has the key's file under another name already, adds a
 * hard link to that and returns 1. Otherwise returns 0 and does nothing. Needs no head or data.
 */
int writer_link_key(struct writer *w, const struct writer_key *k);
/*
 * Records that the archive lacks this key; an empty one stands for any number of unknown keys. All
 * large keys of such an archive need data_sum.
 */
void writer_note_gap(struct writer *w, struct span key);
bool writer_is_empty(const struct writer *w);
/* Ends the archive and flushes the file. Without this call, tar too finds it truncated. */
int writer_finish(struct writer *w);
void writer_free(struct writer *w);

#endif
