/*
 * value_stream.h - streams a pinned value to a client. Reads it from the replicas part by part, a
 * few parts ahead of the client, so that neither a large value nor a slow client costs much memory.
 */
#ifndef KVFS_NODE_ROUTES_VALUE_STREAM_H
#define KVFS_NODE_ROUTES_VALUE_STREAM_H

#include "common/cluster/cluster.h"

struct value_stream;

struct value_stream_opts {
    struct cluster *cluster; /* borrowed */
    struct pinned *from;     /* the stream takes a reference */
    uint64_t offset, length; /* which of its bytes to stream; at least one */
    struct value first;      /* the first of them, if any are at hand; borrowed */
    unsigned n_parts;        /* held at most */
    unsigned part_len;       /* divides CHUNK_SIZE; no part but `first` crosses a multiple of it */
    /*
     * Called once after value_stream_read() or _poll() has returned 0, from any thread, when it is
     * worth trying again. The stream does not touch arg afterwards.
     */
    void (*more)(void *arg);
    void *arg;
};

int value_stream_new(const struct value_stream_opts *opts, struct value_stream **out);
/*
 * Before the first read: returns 1 if the first len bytes have arrived, 0 if not yet, or an error
 * and *why. They must fit in n_parts.
 */
int value_stream_poll(struct value_stream *s, uint64_t len, struct err *why);
/*
 * Copies some bytes from pos on, relative to opts.offset, to out; pos never goes back. Returns how
 * many, 0 if they have not arrived yet, or an error if they never will. One thread at a time; does
 * not block.
 */
int64_t value_stream_read(struct value_stream *s, uint64_t pos, void *out, size_t cap);
/* Any thread, but not while more() is due. Accepts NULL. */
void value_stream_free(struct value_stream *s);

#endif
