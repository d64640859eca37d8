/*
 * response_parser.h - parses one HTTP/1 response that has a Content-Length, in whatever pieces it
 * arrives. Pure.
 */
#ifndef KVFS_COMMON_TRANSPORT_RESPONSE_PARSER_H
#define KVFS_COMMON_TRANSPORT_RESPONSE_PARSER_H

#include "common/base/buf.h"

#define RESPONSE_HEAD_MAX 4096U

enum response_state {
    RESPONSE_IN_HEAD,
    RESPONSE_IN_BODY,
    RESPONSE_COMPLETE,
    RESPONSE_MALFORMED,
    RESPONSE_UNSUPPORTED, /* possibly valid: without a length, interim, or with a longer head */
};

struct response_parser {
    enum response_state state;
    /* Valid from RESPONSE_IN_BODY on: */
    unsigned status;
    uint64_t body_len, n_missing;
    bool keeps_alive; /* false also once bytes have followed the body */

    size_t head_len;
    uint8_t head[RESPONSE_HEAD_MAX];
};

void response_parser_init(struct response_parser *p);
/* Consumes the next bytes of the connection. Returns the part of them that belongs to the body. */
struct span response_parser_feed(struct response_parser *p, struct span bytes);

#endif
