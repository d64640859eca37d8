/*
 * download.h - responds to a request with a key's value, or a range of it, in bounded memory.
 *
 * The route supplies the status, the headers and the form of errors. Its functions run on any
 * thread, one at a time. Nothing here blocks.
 */
#ifndef KVFS_NODE_ROUTES_DOWNLOAD_H
#define KVFS_NODE_ROUTES_DOWNLOAD_H

#include "common/cluster/cluster_move.h"
#include "node/http/conditions.h"
#include "node/http/others.h"
#include "node/http/visit.h"
#include "node/routes/service.h"

#define POLICY_INERT "sandbox" /* the Content-Security-Policy under which a value cannot run */

struct download;

struct download_ops {
    /*
     * Sees the record, live or not. Returns the range to send, and adds the headers that describe
     * the value to *r; or else replies, and returns NULL. Called anew if the value is lost early.
     */
    const struct range *(*accept)(struct download *d, const struct record *rec, struct response *r);
    /* Replies that the range begins past the end; takes *r, which has its Content-Range. */
    void (*unsatisfiable)(struct download *d, const struct record *rec, struct response *r);
    /* Replies with an error of the read; -EAGAIN: it has waited for memory in vain. */
    void (*fail)(struct download *d, int err, const struct err *why);
};

/* The route zeroes it and sets the first six fields, of `args` all but the wanted bytes. */
struct download {
    const struct download_ops *ops;
    struct service *service;
    struct exchange *x;
    struct read_args args;
    struct range range; /* as requested */
    enum public_use public_use;

    struct visit visit;
    struct move_call moves;
    bool has_checked_miss; /* of args.key */
    struct vetting {
        struct read_result file; /* held during the walk */
        struct others_walk walk;
        struct read_args args;
        uint64_t hints, checked_hints; /* see marker_move_hint() */
        struct ballot passed; /* the version of the file that the last walk has let through */
    } vetting;                /* with PUBLIC_ONLY */
    bool has_first_chunk;     /* from budget_begin_read() */
    unsigned tries;
    enum { FOUND_NOTHING, FOUND_TREE, FOUND_FLAT } found; /* by an earlier read of this try */
    struct budget_claim memory;
    uint64_t n_before_reply; /* bytes of the stream that must have arrived */
    struct value_stream *stream;
    struct response response; /* while it waits for the stream's first bytes */
};

/* Returns the range of a GET with exactly one Range header; otherwise RANGE_NONE. */
struct range download_range(const struct exchange *x);
void download_start(struct download *d); /* ends with a reply */
void download_fini(struct download *d);  /* once the exchange is gone; also if never started */
/* Like download_start(), with the path and the scope of access_grant_visit() in `args`. */
void download_visit(struct download *d);

/* For accept(): the Content-Type of a value that has none stored, and that of this value. */
const char *download_default_type(const struct download *d);
struct span download_type(const struct download *d, const struct record *rec);
const char *download_policy(const struct download *d, const struct record *rec); /* its CSP */

#endif
