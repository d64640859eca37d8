/*
 * identities.h - which files have had which keys, and who has changed them, so that an excuse
 * applies to one file under all of its names. It goes by proposals, which may never be chosen.
 */
#ifndef KVFS_TESTS_WHOLE_CHECKS_IDENTITIES_H
#define KVFS_TESTS_WHOLE_CHECKS_IDENTITIES_H

#include "common/proto/record.h"
#include "tests/whole/world.h"

/* Stands for any file that has had the key since then. */
struct file_ref {
    struct span key; /* borrowed */
    uint64_t since_us;
};

/* Each implies those before it. */
enum file_fate { FILE_WRITTEN, FILE_OVERWRITTEN, FILE_REMOVED, N_FILE_FATES };

/* A mount, or with NULL another process, asks a replica to store this record of a file. */
void identities_note_proposal(const struct session *by, struct span key, const struct record *rec);
/* True if a client other than `except`, which may be NULL, has done that since after_us. */
bool file_has_met(struct file_ref file, enum file_fate fate, const struct session *except,
                  uint64_t after_us);
/* True if another client, and then this mount, have written one file there since after_us. */
bool has_taken_turns_below(struct span marker, const struct session *s, uint64_t after_us);
/* True if the directory has had the claim of a rename at some time since after_us. */
bool was_being_renamed(struct span marker, uint64_t after_us);
/* Returns how often clients other than `except` have renamed one such file since after_us. */
unsigned count_renames(struct file_ref file, const struct session *except, uint64_t after_us);
/* True if a client other than `except` has moved or removed the key or a directory above it. */
bool has_path_changed(struct span key, const struct session *except, uint64_t after_us);
/* True if a mount may have completed another process's creation or removal in the directory. */
bool may_mount_have_helped(struct span marker, uint64_t after_us);
/* True if a new file may have lost its name or its directory to another client. */
bool name_may_be_taken(struct file_ref file, const struct session *creator);
bool may_be_one_file(struct file_ref a, struct file_ref b);

#endif
