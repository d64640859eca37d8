/*
 * framing.h - where a request ends, and whether its header can be trusted to say so.
 *
 * Refuses every request that two programs could read differently: an attacker could make one of
 * them take a body for the next request.
 */
#ifndef KVFS_NODE_HTTP_FRAMING_H
#define KVFS_NODE_HTTP_FRAMING_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define BODY_LENGTH_UNKNOWN UINT64_MAX

struct framing {
    unsigned n_length, n_coding, n_host;
    const char *length, *coding; /* borrowed from the header */
    const char *at;              /* where the part of the header seen so far ends */
    const char *why;             /* what is wrong with it; static */
};

/*
 * Adds the next header. It lies in the buffer of a parser that has replaced the colon and the line
 * ends by NULs. So there is one NUL between a value and the next name, or two for CR LF; a wider
 * gap hides bytes behind a NUL, and a folded line is out of order. f->at must first point to the
 * end of the request line. Returns false if something is wrong.
 */
bool framing_add(struct framing *f, const char *name, size_t name_len, const char *value,
                 size_t value_len);
/*
 * Call it after the last header; the header block ends at `end`. Stores the length of the body and
 * whether the header announced one. Returns NULL, or what is wrong.
 */
const char *framing_finish(struct framing *f, const char *end, const char *version,
                           uint64_t *length, bool *has_length);

#endif
