/*
 * appraisal.h - estimates the room that erasing the entries' blocks would free. That leaves out
 * what other keys share, and what compression has saved. It follows a random sample of the blocks,
 * so its memory does not grow with the entries. One thread; each step blocks briefly on the disk.
 */
#ifndef KVFS_NODE_REPLICA_TRASH_APPRAISAL_H
#define KVFS_NODE_REPLICA_TRASH_APPRAISAL_H

#include "node/store/store.h"

struct appraisal;

/* tree_len: about what the entries' trees take. Borrows the store. NULL: out of memory. */
struct appraisal *appraisal_new(struct store *s, uint64_t tree_len);
void appraisal_free(struct appraisal *a); /* accepts NULL */

struct appraised {
    uint64_t tree_len;       /* of the entries' trees, in whole blocks */
    uint64_t gain;           /* rather too little than too much */
    uint64_t unpledged_gain; /* of that: what is freed without the other nodes */
};
/* Returns 0 if there is more to do, 1 with *out, or -errno. */
int appraisal_step(struct appraisal *a, struct appraised *out);

#endif
