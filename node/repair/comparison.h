/*
 * comparison.h - compares this node with one peer: do they hold the same of the keys that they
 * share? Digests come first, then the keys of what differs (docs/internals/repair.md,
 * Anti-entropy).
 *
 * Both nodes of a pair compare, and each copies what it lacks. A comparison belongs to one layout.
 */
#ifndef KVFS_NODE_REPAIR_COMPARISON_H
#define KVFS_NODE_REPAIR_COMPARISON_H

#include "node/repair/bulk_copy.h"
#include "node/replica/tables/pass_request.h"

struct comparison;

/* Shared by all comparisons of a node. */
struct comparisons {
    unsigned n;
    uint64_t n_done;
    struct pass_request request;    /* for one with each peer */
    struct comparison *copying;     /* one at a time, or a key would be copied from each peer */
    struct bulk_copy_counts counts; /* by that one */
};

struct comparison_opts {
    const struct repair_part *part;
    const struct layout *layout;
    struct comparisons *all;
    unsigned peer;
    /* As mending_add(). False: there is no room; the key comes again after comparison_go_on(). */
    bool (*found)(void *arg, struct span key, uint64_t size, bool is_lacking);
    /* Returns how many keys were mended since the start: does anything come of what is found? */
    uint64_t (*n_mended)(void *arg);
    void *arg;
};

int comparison_new(const struct comparison_opts *opts, struct comparison **out);
void comparison_close(struct comparison *c); /* cancels and frees it; NULL is allowed */

/*
 * The peer has come (back), or this node has: compares at once, and takes any difference for real
 * without a second look. Nothing is compared before the first call.
 */
void comparison_hurry(struct comparison *c);
/* Gives one that has not begun its turn at the usual pace. */
void comparison_schedule(struct comparison *c);
/* Keys that were missing may come now: ends the longer rest that follows comparisons in vain. */
void comparison_resume(struct comparison *c);
/* found() has room again, or the keys that this node lacked have been mended. */
void comparison_go_on(struct comparison *c);

/* True from when it finds a key that this node lacks, until one ends without having copied any. */
bool comparison_is_behind(const struct comparison *c);
/* Of the comparison that is copying: about how many keys are left. */
uint64_t comparison_n_behind(const struct comparison *c);
/* Of that one, too: enters its first failures in the peer's copies, without waiting for its end. */
void comparison_note_missed(struct comparison *c);
/* The last request that preceded a comparison after which no key was missing. */
uint64_t comparison_served(const struct comparison *c);
uint64_t comparison_ended_us(const struct comparison *c); /* monotonic: last completed; 0: never */
uint64_t comparison_same_us(const struct comparison *c); /* wall clock: last found the same; 0 */

#endif
