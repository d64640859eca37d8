/* omissions.h - the keys that a backup lacks. */
#ifndef KVFS_CTL_OFFSITE_JOB_OMISSIONS_H
#define KVFS_CTL_OFFSITE_JOB_OMISSIONS_H

#include "common/base/minmax.h"
#include "ctl/base/output.h"

#define OMISSION_NAME_LEN_MAX 200U

/* Starts as {0}. */
struct omissions {
    uint64_t n;
    struct err first; /* its name and the reason */
};

/* Names the key or path on stderr, and counts it. */
static inline void omissions_add(struct omissions *o, struct span name, const char *reason)
{
    output_warn("cannot save '%.*s': %s", (int)name.len, name.data, reason);
    if (o->n++ == 0)
        err_set(&o->first, 0, "'%.*s': %s", (int)min_u64(name.len, OMISSION_NAME_LEN_MAX),
                name.data, reason);
}

#endif
