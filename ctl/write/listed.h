/* listed.h - what a plan has shown of a key, so that no other file is deleted instead. Pure. */
#ifndef KVFS_CTL_WRITE_LISTED_H
#define KVFS_CTL_WRITE_LISTED_H

#include "common/client/names/names.h"

/* {0} matches any state. */
struct listed_state {
    uint64_t digest;
    bool is_linked;
};

struct listed_state listed_state_of(const struct entry *e);
struct listed_state listed_state_of_record(struct span key, const struct record *rec);
/* The same for a file that may get or lose names meanwhile. */
struct listed_state listed_state_of_file(struct span key, const struct record *rec);
bool listed_state_holds(struct listed_state state, struct span key, const struct record *rec);

#endif
