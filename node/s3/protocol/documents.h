/*
 * documents.h - the XML bodies of DeleteObjects and CompleteMultipartUpload. Pure. Each parser
 * fills a struct that is {0}, and must be finished whatever happens.
 */
#ifndef KVFS_NODE_S3_PROTOCOL_DOCUMENTS_H
#define KVFS_NODE_S3_PROTOCOL_DOCUMENTS_H

#include "node/s3/protocol/digest.h"
#include "node/s3/protocol/error.h"

#define DELETE_KEYS_MAX 1000u
#define PARTS_MAX 10000u

struct key_list {
    size_t n; /* at least 1 */
    bool quiet;
    struct buf text;
    struct listed_key {
        uint32_t key_at, key_len, etag_at, etag_len;
    } keys[DELETE_KEYS_MAX + 1];
};

enum s3_code key_list_parse(struct span document, struct key_list *out, struct err *why);
struct span key_list_key(const struct key_list *l, size_t i);  /* not empty */
struct span key_list_etag(const struct key_list *l, size_t i); /* empty: no condition */
void key_list_fini(struct key_list *l);

struct listed_part {
    uint16_t number;
    struct digest md5;      /* none: the ETag is no MD5, and so not a part's */
    struct digest checksum; /* may be none */
};

struct part_list {
    const struct listed_part *parts; /* at least one, with ascending numbers */
    size_t n;
    struct listed_part open;
    struct buf own;
};

enum s3_code part_list_parse(struct span document, struct part_list *out, struct err *why);
void part_list_fini(struct part_list *l);

#endif
