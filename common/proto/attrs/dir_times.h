/*
 * dir_times.h - tells from a directory's times where its mtime comes from. Pure.
 *
 * Mounts store the time of a new or removed entry late. That time must not replace an mtime that a
 * program has set meanwhile, but must replace the time of an earlier entry. An entry leaves mtime
 * and ctime equal. A chmod or rename then parts them just as utimens does, so it rounds its ctime
 * up to a multiple of DIR_CTIME_STEP_NS, which utimens avoids. Versions up to 0.7.0 do neither.
 */
#ifndef KVFS_COMMON_PROTO_ATTRS_DIR_TIMES_H
#define KVFS_COMMON_PROTO_ATTRS_DIR_TIMES_H

#include <stdint.h>

/* Shorter than any call, and a prime, so that a coarse clock does not favour its multiples. */
#define DIR_CTIME_STEP_NS 997

enum mtime_origin {
    MTIME_OF_ENTRY, /* the last change of an entry, or the directory's creation */
    MTIME_SET,      /* by utimens */
};

static inline enum mtime_origin dir_mtime_origin(int64_t mtime_ns, int64_t ctime_ns)
{
    bool is_rounded = mtime_ns < ctime_ns && ctime_ns % DIR_CTIME_STEP_NS == 0;

    return mtime_ns == ctime_ns || is_rounded ? MTIME_OF_ENTRY : MTIME_SET;
}

/* Returns the first ctime from now_ns on that shows this origin of an earlier mtime. */
static inline int64_t dir_ctime_showing(enum mtime_origin origin, int64_t mtime_ns, int64_t now_ns)
{
    if (now_ns <= mtime_ns || now_ns > INT64_MAX - DIR_CTIME_STEP_NS ||
        dir_mtime_origin(mtime_ns, now_ns) == origin)
        return now_ns;
    return now_ns + (origin == MTIME_SET ? 1 : DIR_CTIME_STEP_NS - now_ns % DIR_CTIME_STEP_NS);
}

/* Returns the ctime after a change at now_ns that leaves the mtime alone. */
static inline int64_t dir_ctime_next(int64_t mtime_ns, int64_t ctime_ns, int64_t now_ns)
{
    return dir_ctime_showing(dir_mtime_origin(mtime_ns, ctime_ns), mtime_ns, now_ns);
}

#endif
