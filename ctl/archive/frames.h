/*
 * frames.h - divides a backup into frames by its labels, checks each, and finds the next one after
 * damage. A frame is all the bytes of one member. Calls block as the input does.
 */
#ifndef KVFS_CTL_ARCHIVE_FRAMES_H
#define KVFS_CTL_ARCHIVE_FRAMES_H

#include "ctl/archive/label.h"
#include "ctl/archive/tar_input.h"

/* What frames_next() has passed over. */
struct lost_frames {
    uint64_t n;
    bool may_be_more; /* no label followed, which would have told their number */
    struct buf name;  /* of the first, for messages only; empty if it is illegible */
};

struct frames {
    struct label label; /* of the current frame */
    struct lost_frames lost;
    uint64_t n_seen; /* members up to here, lost or not */
    struct buf gaps; /* the header of a LABEL_OF_GAPS, once it was read */

    /* Private: */
    struct tar_input *in;
    struct hash_stream *data_sum;
    uint64_t shift; /* bytes that are missing before this point, modulo 2^64 */
    uint64_t header_left, data_left, padding_left;
    struct buf skipped;
};

/* Borrows `in`. 0 or -ENOMEM; call frames_fini() either way. */
int frames_init(struct frames *f, struct tar_input *in);
void frames_fini(struct frames *f);

enum frame_step {
    FRAME_FOUND,     /* its header is intact */
    FRAME_LOST,      /* see f->lost; more steps may follow */
    FRAME_END,       /* of the input */
    FRAME_TRUNCATED, /* or a read error */
};

enum frame_step frames_next(struct frames *f);
/* Returns the next bytes of the current frame, valid until the next call; none at its end. */
struct span frames_read(struct frames *f);
/* Passes over its rest, once. Returns FRAME_FOUND if the data was intact, and never FRAME_END. */
enum frame_step frames_check(struct frames *f);

#endif
