/* stored_files.h - puts files and snapshots directly into a store, for tests of its walks. */
#ifndef KVFS_TESTS_LIB_UNIT_STORED_FILES_H
#define KVFS_TESTS_LIB_UNIT_STORED_FILES_H

#include "node/store/store.h"

#define STORED_FILE_LEN ((uint64_t)BLOCK_FANOUT * BLOCK_LEN_MAX)

/* Stores the blocks of a new value of STORED_FILE_LEN bytes, and returns its root. */
struct block_ref stored_file_make(struct store *s);
/* Stores a record with that value, in the snapshot with this number, or with 0 as a live key. */
void stored_file_link(struct store *s, uint64_t snapshot, const char *name, struct block_ref root);
void stored_file_put(struct store *s, struct span key, struct block_ref root); /* under any key */

#endif
