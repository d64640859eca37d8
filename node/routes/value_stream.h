/*
 * value_stream.h - streams a large value to a client. Reads it from the replicas part by part, a
 * few parts ahead of the client, so that neither a large value nor a slow client costs much memory.
 *
 * All parts are of one value. If that is replaced meanwhile, and no replica has it any more, the
 * stream fails.
 */
#ifndef KVFS_NODE_ROUTES_VALUE_STREAM_H
#define KVFS_NODE_ROUTES_VALUE_STREAM_H

#include "common/cluster/cluster.h"

struct value_stream;

/* How much of the value a stream holds at most. */
#define VALUE_STREAM_LEN (4u * CHUNK_SIZE)

struct value_stream_opts {
    struct cluster *cluster; /* borrowed */
    struct span key;         /* copied */
    struct ballot version;
    uint64_t value_id;       /* record_value_id() */
    uint64_t offset, length; /* which bytes of the value to stream; at least one */
    struct value first;      /* bytes from first_offset on, including offset; borrowed */
    uint64_t first_offset;
    /*
     * Called once after value_stream_read() has returned 0, from any thread, when it is worth
     * trying again. The stream does not touch arg afterwards.
     */
    void (*more)(void *arg);
    void *arg;
};

int value_stream_new(const struct value_stream_opts *opts, struct value_stream **out);
/*
 * Copies some bytes from pos on, relative to opts.offset, to out; pos never goes back. Returns how
 * many, 0 if they have not arrived yet, or an error if they never will. One thread at a time; does
 * not block.
 */
int64_t value_stream_read(struct value_stream *s, uint64_t pos, void *out, size_t cap);
/*
 * Any thread, but not between a value_stream_read() that returned 0 and its more(). Accepts NULL.
 */
void value_stream_free(struct value_stream *s);

#endif
