/* layout_draft.h - builds layouts. Every layout passes the checks here, whatever its source. */
#ifndef KVFS_COMMON_RING_LAYOUT_DRAFT_H
#define KVFS_COMMON_RING_LAYOUT_DRAFT_H

#include "common/ring/layout.h"

/* Everything is borrowed. */
struct layout_draft {
    struct layout fields; /* without the rings; of each member id, addr, addr_assigned, state */
    const struct ring_spec *ring, *target; /* their ids are those of the members */
    const struct layout *like;             /* equal rings are shared with it; may be NULL */
};

/* The caller owns *out. 0, -ENOMEM, or -EINVAL with the reason in why. */
int layout_build(const struct layout_draft *d, struct layout **out, struct err *why);
/* layout_decode(), sharing equal rings with `like`. */
int layout_decode_like(struct span bytes, const struct layout *like, struct layout **out,
                       struct err *why);
/* Refuses rings that would take too long to build on a running process. 0 or -EINVAL. */
int layout_check_size(const struct ring_spec *spec, struct err *why);
/*
 * Refuses zones that differ only by case or by whitespace around them, since they would count as
 * two. Those that `before` has already may stay; it may be NULL. 0 or -EINVAL.
 */
int layout_check_zones(const struct ring_spec *spec, const struct ring_spec *before,
                       struct err *why);

#endif
