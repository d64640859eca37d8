/*
 * content.h - the bytes of one open file. They can grow, and can be lent to a store. They are in
 * memory or, if they are too many for that, in a temporary file (spill.h). Not locked: the file's
 * lock guards them. Calls block on the disk at most.
 */
#ifndef KVFS_FS_BASE_CONTENT_H
#define KVFS_FS_BASE_CONTENT_H

#include <stdatomic.h>

#include "common/base/buf.h"
#include "fs/base/spill.h"

/* How much memory contents may take. {0}: no limits, nothing spills to disk. */
struct content_pool {
    size_t each_max;  /* bytes of one content in memory; 0: no limit */
    size_t total_max; /* bytes of all together; small contents may exceed it */
    atomic_size_t used;
};

/* {0} is empty, and so is a content of which only the pool is set. */
struct content {
    struct content_pool *pool; /* borrowed; may be NULL */
    uint64_t size;
    struct value v;      /* in memory: the bytes; the blob may have room behind them */
    struct spill *spill; /* or on disk: the bytes, behind `front` dropped ones */
    uint64_t front;
    size_t charged; /* against the pool */
};

static inline uint64_t content_size(const struct content *c)
{
    return c->size;
}

/* Replaces what is there by v, whose reference it takes over. */
void content_set(struct content *c, struct value v);
/* Empties the content, which may be used again. */
void content_fini(struct content *c);
/* Moves everything in `from` to `to`, whose old bytes are dropped. `from` is empty afterwards. */
void content_move(struct content *to, struct content *from);

/*
 * Both fill a gap behind the old end with zeros. The caller has checked the new size against its
 * limit. 0; -ENOMEM, or the error of the disk that has the temporary files (-ENOSPC, ...). After an
 * error nothing has changed, except perhaps some of the bytes that were to be overwritten.
 */
int content_write(struct content *c, uint64_t off, struct span data);
int content_truncate(struct content *c, uint64_t size);
/* Zeros the part of the range that lies within the size. */
int content_punch(struct content *c, uint64_t off, uint64_t len);
/* Appends a copy of the tail's bytes. */
int content_append(struct content *c, const struct content *tail);
/* Drops the first n bytes; cannot fail. */
void content_drop_front(struct content *c, uint64_t n);

/* *out: part of the content, owned by the caller. No later change affects it, although it may share
 * the content's memory. */
int content_read(const struct content *c, uint64_t off, size_t len, struct value *out);
/*
 * *out: the whole content as it is now, for a store. Later changes do not affect it. A change that
 * would touch lent bytes of a temporary file copies the whole file first; a caller that would
 * rather wait until they are back checks content_lent() before.
 */
int content_lend(struct content *c, struct value *out);
/* Changes below this offset would have to copy a temporary file. 0: no change has to. */
uint64_t content_lent(const struct content *c);
/* What to wait for while content_lent() is not 0. The caller gets a reference. */
struct loans *content_loans(const struct content *c);
/* lseek(2) with SEEK_DATA or SEEK_HOLE: 0 or -ENXIO. The end counts as a hole. */
int content_seek(const struct content *c, uint64_t off, bool hole, uint64_t *out);

#endif
