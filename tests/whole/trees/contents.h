/*
 * contents.h - the bytes of a modelled file, as runs of one endless random stream and holes.
 * A value is immutable and never freed, so the model can keep every version of a large file.
 */
#ifndef KVFS_TESTS_WHOLE_TREES_CONTENTS_H
#define KVFS_TESTS_WHOLE_TREES_CONTENTS_H

#include "common/base/buf.h"

/* {0} is empty. */
struct contents {
    const struct run *runs;
    size_t n_runs, size;
};

/* Returns the next bytes of the stream. None is 0, so they differ from a hole. */
struct contents contents_new(size_t len);
struct contents contents_hole(size_t len);
/* Returns exactly len bytes, of which those beyond the end are a hole. */
struct contents contents_slice(struct contents c, size_t offset, size_t len);
struct contents contents_write(struct contents c, size_t offset, struct contents data);
/* Returns the bytes, which the caller finishes. A NUL follows them. */
struct buf contents_bytes(struct contents c);
/* Returns how many of the first bytes are those at the offset. */
size_t contents_match(struct contents c, size_t offset, struct span bytes);
bool contents_are(struct contents c, struct span bytes);
/* Returns the first offset from this one on that is in no hole, or the size. */
size_t contents_find_data(struct contents c, size_t offset);

#endif
