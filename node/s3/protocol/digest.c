/* digest.c - one interface over GnuTLS's hashes and the CRCs. */
#include "node/s3/protocol/digest.h"

#include <errno.h>
#include <gnutls/crypto.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/text.h"
#include "common/proto/crc.h"

static const struct {
    struct algorithm_info info;
    gnutls_digest_algorithm_t hash;
    enum crc_kind crc; /* if it is no hash */
} algorithms[] = {
    [ALGORITHM_CRC32] = {{"CRC32", "x-amz-checksum-crc32", "ChecksumCRC32", 4}, .crc = CRC_32},
    [ALGORITHM_CRC32C] = {{"CRC32C", "x-amz-checksum-crc32c", "ChecksumCRC32C", 4}, .crc = CRC_32C},
    [ALGORITHM_CRC64NVME] = {{"CRC64NVME", "x-amz-checksum-crc64nvme", "ChecksumCRC64NVME", 8},
                             .crc = CRC_64_NVME},
    [ALGORITHM_SHA1] = {{"SHA1", "x-amz-checksum-sha1", "ChecksumSHA1", 20},
                        .hash = GNUTLS_DIG_SHA1},
    [ALGORITHM_SHA256] = {{"SHA256", "x-amz-checksum-sha256", "ChecksumSHA256", SHA256_LEN},
                          .hash = GNUTLS_DIG_SHA256},
    [ALGORITHM_MD5] = {{"MD5", "Content-MD5", "ETag", 16}, .hash = GNUTLS_DIG_MD5},
};

const struct algorithm_info *algorithm_info(enum algorithm a)
{
    return &algorithms[a].info;
}

enum algorithm algorithm_find(struct span name)
{
    for (enum algorithm a = ALGORITHM_NONE + 1; a < ALGORITHM_MD5; a++) {
        const struct algorithm_info *info = algorithm_info(a);

        if (text_is(name, info->name) || text_is(name, info->header) ||
            text_is(name, info->element))
            return a;
    }
    return ALGORITHM_NONE;
}

bool algorithm_is_crc(enum algorithm a)
{
    return a != ALGORITHM_NONE && algorithms[a].hash == GNUTLS_DIG_UNKNOWN;
}

/* --- digests ---------------------------------------------------------------------------------- */

struct span digest_span(const struct digest *d)
{
    return span_of(d->bytes, algorithm_info(d->algorithm)->len);
}

bool digest_eq(const struct digest *a, const struct digest *b)
{
    return a->algorithm == b->algorithm && span_eq(digest_span(a), digest_span(b));
}

bool digest_is_of_nothing(const struct digest *d)
{
    struct hasher h = {0};
    struct digest empty = {0};

    if (hasher_init(&h, d->algorithm) == 0)
        empty = hasher_take(&h);
    hasher_fini(&h);
    return digest_eq(d, &empty);
}

bool digest_parse(enum algorithm a, struct span text, struct digest *out)
{
    struct buf bytes = {0};
    bool fits = a != ALGORITHM_NONE && base64_decode(&bytes, text) == 0 &&
                bytes.len == algorithm_info(a)->len;

    if (fits) {
        out->algorithm = a;
        memcpy(out->bytes, bytes.data, bytes.len);
    }
    buf_fini(&bytes);
    return fits;
}

static struct digest digest_of_crc(enum algorithm a, uint64_t crc)
{
    struct digest d = {.algorithm = a};

    for (size_t i = algorithm_info(a)->len; i > 0; i--, crc >>= 8)
        d.bytes[i - 1] = (uint8_t)crc;
    return d;
}

static uint64_t crc_of_digest(const struct digest *d)
{
    uint64_t crc = 0;

    for (size_t i = 0; i < digest_span(d).len; i++)
        crc = crc << 8 | d->bytes[i];
    return crc;
}

void digest_join(struct digest *d, const struct digest *next, uint64_t next_len)
{
    *d = digest_of_crc(d->algorithm, crc_join(algorithms[d->algorithm].crc, crc_of_digest(d),
                                              crc_of_digest(next), next_len));
}

/* --- hashers ---------------------------------------------------------------------------------- */

int hasher_init(struct hasher *h, enum algorithm a)
{
    gnutls_hash_hd_t hash = NULL;

    if (algorithms[a].hash != GNUTLS_DIG_UNKNOWN && gnutls_hash_init(&hash, algorithms[a].hash) < 0)
        return -EIO;
    *h = (struct hasher){.algorithm = a, .hash = hash};
    return 0;
}

void hasher_add(struct hasher *h, struct span bytes)
{
    if (h->hash != NULL)
        (void)gnutls_hash(h->hash, bytes.data, bytes.len);
    else if (h->algorithm != ALGORITHM_NONE)
        h->crc = crc_add(algorithms[h->algorithm].crc, h->crc, bytes);
}

struct digest hasher_take(struct hasher *h)
{
    struct digest d = digest_of_crc(h->algorithm, h->crc);

    if (h->hash != NULL)
        gnutls_hash_output(h->hash, d.bytes);
    h->crc = 0;
    return d;
}

void hasher_fini(struct hasher *h)
{
    if (h->hash != NULL)
        gnutls_hash_deinit(h->hash, NULL);
    *h = (struct hasher){0};
}
