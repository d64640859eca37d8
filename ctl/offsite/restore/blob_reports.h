/*
 * blob_reports.h - parses what restic 0.14 to 0.18 says about blobs and packs. No I/O. Ids are in
 * hex, and spans borrow from the input.
 */
#ifndef KVFS_CTL_OFFSITE_RESTORE_BLOB_REPORTS_H
#define KVFS_CTL_OFFSITE_RESTORE_BLOB_REPORTS_H

#include "common/base/buf.h"

#define RESTIC_ID_LEN 64U

/* True if the text is an id. */
bool report_is_id(struct span text);
/* True if this line of `restic check` is about a blob that the index lacks. */
bool report_of_unknown_blob(struct span line, struct span *file, struct span *blob);
/* True if it is about a pack that has another length than the index expects. */
bool report_of_pack_len(struct span line, struct span *pack, uint64_t *len);
/* Takes the first whole result off the plain output of `restic find --blob`, if it has one. */
bool report_of_found_blob(struct span *output, const char *backup_id, struct span *path);

struct indexed_blob {
    struct span id, pack;
    uint64_t end; /* in the pack */
};
/* Visits each data blob in the output of `restic cat index`. 0, -EBADMSG, or visit()'s error. */
int report_of_index(struct span json, int (*visit)(void *ctx, const struct indexed_blob *blob),
                    void *ctx);

#endif
