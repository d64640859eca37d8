/* digest.h - MD5 and the checksums of S3: computing, naming and comparing them. Pure. */
#ifndef KVFS_NODE_S3_PROTOCOL_DIGEST_H
#define KVFS_NODE_S3_PROTOCOL_DIGEST_H

#include "common/base/buf.h"

#define DIGEST_LEN_MAX 32u
#define SHA256_LEN 32u

/* The numbers are stored. All between NONE and MD5 may be an object's checksum. */
enum algorithm {
    ALGORITHM_NONE,
    ALGORITHM_CRC32,
    ALGORITHM_CRC32C,
    ALGORITHM_CRC64NVME,
    ALGORITHM_SHA1,
    ALGORITHM_SHA256,
    ALGORITHM_MD5,
};

struct algorithm_info {
    const char *name, *header, *element; /* "CRC32", "x-amz-checksum-crc32", "ChecksumCRC32" */
    size_t len;
};

const struct algorithm_info *algorithm_info(enum algorithm a);
/* Finds a checksum by any of its three names, in any case. ALGORITHM_NONE: there is none. */
enum algorithm algorithm_find(struct span name);
bool algorithm_is_crc(enum algorithm a);

/* {0} is none. CRCs are big-endian. */
struct digest {
    enum algorithm algorithm;
    uint8_t bytes[DIGEST_LEN_MAX];
};

struct span digest_span(const struct digest *d);
bool digest_eq(const struct digest *a, const struct digest *b);
bool digest_is_of_nothing(const struct digest *d);
/* True if the text is the base64 of a digest of this algorithm. */
bool digest_parse(enum algorithm a, struct span text, struct digest *out);
/* Makes *d, a CRC, that of its value followed by another one. */
void digest_join(struct digest *d, const struct digest *next, uint64_t next_len);

/* {0} computes nothing, and its result is none. */
struct hasher {
    enum algorithm algorithm;
    uint64_t crc;
    void *hash; /* GnuTLS's */
};

int hasher_init(struct hasher *h, enum algorithm a); /* 0, or -EIO if GnuTLS fails */
void hasher_add(struct hasher *h, struct span bytes);
struct digest hasher_take(struct hasher *h); /* and starts anew */
void hasher_fini(struct hasher *h);

#endif
