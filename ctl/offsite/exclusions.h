/*
 * exclusions.h - what one backup leaves out: the paths that its patterns match, and the contents of
 * the cache directories that its run has found. The backup records both in SAVED_EXCLUSIONS, so
 * that a restore deletes none of those keys. One thread; no call blocks.
 */
#ifndef KVFS_CTL_OFFSITE_EXCLUSIONS_H
#define KVFS_CTL_OFFSITE_EXCLUSIONS_H

#include "common/base/buf.h"
#include "common/base/id_map.h"

/* https://bford.info/cachedir/ */
#define CACHE_TAG "CACHEDIR.TAG"
#define CACHE_SIGNATURE "Signature: 8a477f597d28d172789f06886806bc55"

/* {0} excludes nothing. The lists have a NUL after each item. */
struct exclusions {
    struct buf patterns; /* the last one that matches decides */
    struct buf caches;   /* paths, each with a final '/' unless it is the root */
    struct id_map is_cache;
    struct buf path;
};

static inline bool exclusions_exist(const struct exclusions *x)
{
    return x->patterns.len + x->caches.len > 0;
}

/* These two copy their argument, and return 0 or -ENOMEM. The pattern must be valid. */
int exclusions_add_pattern(struct exclusions *x, struct span pattern);
/* Excludes all that is beside this key, whose name is CACHE_TAG. */
int exclusions_add_cache(struct exclusions *x, struct span tag_key);
void exclusions_fini(struct exclusions *x);

/* 1: the key is excluded; 0; or -ENOMEM. ROOT_KEY never is. */
int exclusions_have(struct exclusions *x, struct span key);
/* Appends the options, each with a NUL, by which restic leaves out the same below `root`. */
void exclusions_add_options(struct buf *out, const struct exclusions *x, struct span root);

void exclusions_encode(struct buf *out, const struct exclusions *x);
/* Adds to *x. 0, -EBADMSG or -ENOMEM. */
int exclusions_decode(struct span text, struct exclusions *x);

#endif
