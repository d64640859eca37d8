/*
 * response.h - an answer of the server, as a value: status, headers, and a body that is in memory
 * or read while it is sent.
 */
#ifndef KVFS_NODE_HTTP_RESPONSE_H
#define KVFS_NODE_HTTP_RESPONSE_H

#include <stdbool.h>

#include "common/base/buf.h"

/*
 * Reads part of a body while the answer is sent: copies at most cap bytes, from position pos on,
 * into out and returns how many. 0: nothing is available now; called again after exchange_wake().
 * Negative: the connection is cut, so that a truncated answer never looks complete. Runs on a
 * server thread.
 */
typedef int64_t response_read_fn(void *arg, uint64_t pos, void *out, size_t cap);

/* body_len of an answer of unknown length, which goes on until read returns RESPONSE_END. */
#define RESPONSE_ENDLESS UINT64_MAX
#define RESPONSE_END INT64_MIN

struct response {
    unsigned status;
    bool close;         /* close the connection after this answer */
    struct buf headers; /* filled by response_header() */
    /* The body is one of: */
    struct buf text;
    struct value value;
    /* body_len bytes, or endless. NULL with a body_len: only the length is sent (HEAD, 304). */
    response_read_fn *read;
    void (*read_free)(void *arg);
    void *read_arg;
    uint64_t body_len;
};

/* Adds a header; name is without ':'. Skips values that hold control characters. */
void response_header(struct response *r, const char *name, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
/* The same for a value of any length. */
void response_header_span(struct response *r, const char *name, struct span value);
void response_fini(struct response *r);
uint64_t response_len(const struct response *r);
/*
 * Steps through the headers; *pos starts at 0. Returns false at the end. name and value are
 * borrowed.
 */
bool response_next_header(const struct response *r, size_t *pos, const char **name,
                          const char **value);

/*
 * For answers that libmicrohttpd cannot send. The first appends the status line and the headers,
 * without the empty line. They say that the connection closes.
 */
void response_write_head(const struct response *r, uint64_t now_us, struct buf *out);
/* Appends all of it; for a HEAD request, all but the text. */
void response_write(const struct response *r, uint64_t now_us, bool is_head, struct buf *out);

/* Makes r an answer with a JSON body. Takes *json. */
void response_json(struct response *r, unsigned status, struct buf *json);
/*
 * Makes r an error as application/problem+json (RFC 9457); a 503 gets Retry-After. The text need
 * not be UTF-8: what is not becomes '?'.
 */
void response_problem(struct response *r, unsigned status, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));
/* Makes r an error in the form of some API. */
typedef void response_problem_fn(struct response *r, unsigned status, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

#endif
