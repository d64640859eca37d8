/* census.h - what a recovering node knows of the others, and whether that is enough to go on. */
#ifndef KVFS_NODE_REPAIR_CENSUS_H
#define KVFS_NODE_REPAIR_CENSUS_H

#include "common/client/client.h"

/* What is known of another node. */
struct peer_status {
    bool shares; /* keys with this node */
    bool asked;  /* a probe has ended, whatever the result */
    int err;     /* 0: the last probe was answered, and says: */
    /* It knows this node's present incarnation, as whole once that was announced, and no newer. */
    bool heard;
    uint8_t state;
    uint64_t incarnation, n_keys;
};

/* peers: by node index; the entry of this node itself (self) has no meaning. */
struct census {
    const struct layout *layout; /* borrowed; only answers of its epoch count */
    unsigned self;
    struct peer_status *peers;
    bool announcing; /* the others are asked to store that this life will vote */
    uint64_t floor;  /* the highest that others reported */
    /* The same, until each of them counted: above all that an earlier life helped to prepare. */
    uint64_t first_floor;
};

/* Begins a census that is {0}, or moves it to a new layout, in which all are asked anew. */
int census_set_layout(struct census *c, const struct layout *l, unsigned self);
void census_fini(struct census *c); /* {0} is allowed */

/* Asks all anew: they must learn of this life, or (announcing) that it is about to vote. */
void census_begin(struct census *c, bool announcing);
/*
 * Returns the incarnation by which the answering node knows this one: the highest (flag 0), or the
 * highest that is whole (KNOWN_WHOLE). 0: none.
 */
uint64_t census_known_as(const struct census *c, const struct answer *a, uint32_t flag);
/* Takes an answer to HELLO. own: this node's present incarnation. */
void census_hear(struct census *c, unsigned node, const struct answer *a, uint64_t own);
void census_failed(struct census *c, unsigned node, int err); /* no answer to HELLO */

/* True if the node votes, and knows this node's present incarnation. */
bool census_is_whole(const struct census *c, unsigned node);

struct verdict {
    bool all_blank; /* epoch 0, and in every set with this node all others are as new as it is */
    bool enough;    /* in every set of both rings, enough others are whole */
};
struct verdict census_verdict(const struct census *c);
/* True if every node that shares keys with this one knows its incarnation, voting or not. */
bool census_all_heard(const struct census *c);
/* Counts the other replicas of this key in layout->ring that are whole; *first: one of them. */
unsigned census_count_whole(const struct census *c, struct span key, unsigned *first);
/* Returns why that node does not count, for people. */
const char *census_explain(const struct census *c, unsigned node);

#endif
