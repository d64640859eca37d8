/*
 * outcomes.h - what this process has learned about recent renames and unlinks. Shared by its
 * clients, so that the operation after one need not ask the cluster about it. Any entry may be
 * evicted at any time. Any thread.
 */
#ifndef KVFS_COMMON_CLIENT_RENAME_OUTCOMES_H
#define KVFS_COMMON_CLIENT_RENAME_OUTCOMES_H

#include "common/proto/rename_note.h"

struct outcomes;

struct rename_facts {
    enum rename_outcome outcome;
    bool cleared;    /* committed, and the source has lost its intent for good */
    uint64_t met_us; /* when the intent was first met; monotonic; 0: never */
};

struct outcomes *outcomes_new(void);    /* NULL: out of memory */
void outcomes_free(struct outcomes *o); /* accepts NULL */
struct rename_facts outcomes_get(struct outcomes *o, struct rename_ref ref);
/* Fills in the facts that were not known yet, and returns all. */
struct rename_facts outcomes_add(struct outcomes *o, struct rename_ref ref,
                                 struct rename_facts facts);

/*
 * Notes who has begun a removal, for whichever client of this process completes it. id: the link id
 * of a deleted name, or that of rename_author_id().
 */
void outcomes_add_author(struct outcomes *o, uint64_t id, const struct authorship *by);
/* Returns that, or else `is_other`. */
struct authorship outcomes_get_author(struct outcomes *o, uint64_t id);
uint64_t rename_author_id(struct ballot rename);

#endif
