/*
 * gather.h - collects an answer that is too large for memory. Workers write it to a temporary file
 * (spool.h) as it arrives, so that the loop that receives it, and everything else on that loop,
 * never waits for the disk.
 *
 * All functions and callbacks belong to the loop's thread.
 */
#ifndef KVFS_COMMON_IO_GATHER_H
#define KVFS_COMMON_IO_GATHER_H

#include "common/io/relay.h"

struct gather;

struct gather_opts {
    struct workers *workers; /* borrowed, as is loop */
    struct loop *loop;
    size_t len; /* of the whole answer */
    /* The first `written` bytes of the answer, which is still the gather's, may be read. */
    void (*progress)(void *arg, struct blob *answer, size_t written);
    /* There is room again, after gather_add() has returned RELAY_FULL. May free the gather. */
    void (*room)(void *arg);
    /* After gather_end(): all is written, or err says why not. The callback owns the answer. */
    void (*done)(void *arg, int err, struct blob *answer);
    void *arg;
};

int gather_new(const struct gather_opts *opts, struct gather **out); /* 0 or -ENOMEM */
/* As relay_add(); -EFBIG: more bytes than opts.len. */
int gather_add(struct gather *g, struct span part);
/* Ends the answer. done() gets -EPROTO if fewer bytes than opts.len came. */
void gather_end(struct gather *g);
/* After this no callback comes any more. NULL is allowed. */
void gather_free(struct gather *g);

#endif
