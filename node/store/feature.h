/*
 * feature.h - which releases may open a store.
 *
 * A feature is a named change of what is stored, which a release without it would misread. A store
 * lists those that it uses, for good, and a release that lacks one refuses the store by that name.
 * A set of features has the bit feature_bit() for each.
 */
#ifndef KVFS_NODE_STORE_FEATURE_H
#define KVFS_NODE_STORE_FEATURE_H

#include "node/store/feature_names.h"
#include "node/store/store.h"

#define STATE_FEATURES "features" /* the list: each name, and a newline */
#define STATE_FORMAT "format"     /* an enum store_format; then 1, if compression is in use */

/* Each number stops the releases that do not know it. Only the first three are a cluster's. */
enum store_format {
    STORE_FORMAT_FLAT = 1,
    STORE_FORMAT_BLOCKS, /* 0.1.0 would take the packs for orphans, and remove them */
    STORE_FORMAT_CURRENT,
    STORE_FORMAT_LISTED, /* the same with a list, which 0.11.0 would ignore */
};

static inline uint64_t feature_bit(enum feature feature)
{
    return UINT64_C(1) << feature;
}

static inline bool feature_is_used(const struct store *s, enum feature feature)
{
    return (s->features & feature_bit(feature)) != 0;
}

/*
 * Call this before each write that needs the feature, also for a copy from a peer, and write only
 * if it returns 0. The store then lists the feature, and no later write survives a crash without
 * that. Any thread. Only the first use blocks, and may fail as state_put() does.
 */
[[nodiscard]] int feature_use(struct store *s, enum feature feature);

/* Stores the format, or the higher one that the features need. Not beside feature_use(). Blocks. */
int feature_put_format(struct store *s, enum store_format format);

/* --- for opening a store ---------------------------------------------------------------------- */

uint64_t feature_set_known(void);
/*
 * Decodes a list; an absent one is empty. -EPROTO: it has unknown names, which err gives. -EILSEQ:
 * it is damaged. Neither allows setting the store aside, so neither is -EBADMSG.
 */
int feature_list_decode(struct span list, uint64_t *out, struct err *err);
/* Finds the features in use from the state "format" and the decoded list. Fails as above. */
int feature_set_in_use(struct span format, uint64_t listed, uint64_t *out, struct err *err);

#endif
