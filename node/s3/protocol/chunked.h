/*
 * chunked.h - decodes an aws-chunked body piece by piece, and verifies its signatures. Pure.
 *
 *     SIZE[;chunk-signature=HEX] CRLF DATA CRLF ... 0[;chunk-signature=HEX] CRLF
 *     [x-amz-checksum-NAME:BASE64 CRLF [x-amz-trailer-signature:HEX CRLF]] CRLF
 *
 * A chunk's bytes are passed on before its signature is checked, so a chunk may have any size.
 * Nothing may be kept of a body until chunked_end() has accepted it.
 */
#ifndef KVFS_NODE_S3_PROTOCOL_CHUNKED_H
#define KVFS_NODE_S3_PROTOCOL_CHUNKED_H

#include "node/s3/protocol/signature.h"

#define CHUNKED_LINE_MAX 256u
#define CHUNKED_TRAILER_LINES_MAX 8u

enum chunked_state { CHUNKED_SIZE, CHUNKED_DATA, CHUNKED_DATA_END, CHUNKED_TRAILER };

struct chunked {
    struct digest checksum; /* from the trailer; none if it has none */

    struct sigv4_chain *chain;
    struct hasher sha256; /* of what the next signature covers */
    uint8_t signature[SHA256_LEN];
    enum chunked_state state;
    uint64_t left; /* of the chunk's data */
    unsigned n_trailer_lines;
    bool checksum_is_signed;
    size_t line_len;
    char line[CHUNKED_LINE_MAX];
};

/* chain: borrowed; NULL: signatures are ignored. 0 or -EIO. */
int chunked_init(struct chunked *c, struct sigv4_chain *chain);
/* Appends the data among these bytes to out. An error is final. */
enum s3_code chunked_add(struct chunked *c, struct span bytes, struct buf *out, struct err *why);
enum s3_code chunked_end(struct chunked *c, struct err *why);
void chunked_fini(struct chunked *c); /* accepts {0} */

#endif
