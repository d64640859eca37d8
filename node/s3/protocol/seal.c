/* seal.c - encodes seals, and derives ETags and checksum texts from them. */
#include "node/s3/protocol/seal.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/text.h"
#include "common/proto/attrs/attr_list.h"
#include "node/s3/protocol/xml_write.h"

static void add_digest(struct buf *out, const struct digest *d)
{
    buf_u8(out, (uint8_t)d->algorithm);
    buf_add_span(out, digest_span(d));
}

static bool take_digest(struct cursor *c, struct digest *out)
{
    unsigned algorithm = cursor_u8(c);
    struct span bytes;

    if (algorithm > ALGORITHM_MD5)
        return false;
    out->algorithm = algorithm;
    bytes = cursor_bytes(c, digest_span(out).len);
    if (bytes.len > 0)
        memcpy(out->bytes, bytes.data, bytes.len);
    return true;
}

bool seal_of_record(const struct record *rec, struct seal *out)
{
    struct span bytes;
    struct cursor c;
    struct seal s = {0};

    *out = s;
    if (!record_is_live(rec) || !xattr_find(rec->attrs, SEAL_ATTR, &bytes))
        return false;
    c = cursor_of(bytes);
    if (!take_digest(&c, &s.md5) || !take_digest(&c, &s.checksum))
        return false;
    s.composite = cursor_u8(&c) != 0;
    s.n_parts = cursor_u16(&c);
    s.upload = cursor_u64(&c);
    s.mtime_ns = (int64_t)cursor_u64(&c);
    if (cursor_u64(&c) != record_value_id(rec) || c.err < 0)
        return false;
    *out = s;
    return true;
}

uint8_t *seal_add(struct buf *attrs, const struct seal *s, int64_t mtime_ns)
{
    struct buf bytes = {0};
    int err;

    add_digest(&bytes, &s->md5);
    add_digest(&bytes, &s->checksum);
    buf_u8(&bytes, s->composite);
    buf_u16(&bytes, s->n_parts);
    buf_u64(&bytes, s->upload);
    buf_u64(&bytes, (uint64_t)mtime_ns);
    buf_u64(&bytes, 0);
    attr_add(attrs, ATTR_XATTR, span_str(SEAL_ATTR), buf_span(&bytes));
    err = bytes.err < 0 ? bytes.err : attrs->err;
    buf_fini(&bytes);
    return err < 0 ? NULL : attrs->data + attrs->len - sizeof(uint64_t);
}

void seal_etag(const struct seal *s, const struct record *rec, char out[ETAG_SIZE])
{
    char text[2 * DIGEST_LEN_MAX + 1];

    if (s->md5.algorithm != ALGORITHM_MD5) {
        (void)snprintf(out, ETAG_SIZE, "\"%016" PRIx64 "%016" PRIx64 "-1\"",
                       rec->size > 0 ? record_value_id(rec) : 0, rec->size);
        return;
    }
    text_hex(digest_span(&s->md5), text);
    if (s->n_parts > 0)
        (void)snprintf(out, ETAG_SIZE, "\"%.32s-%u\"", text, s->n_parts);
    else
        (void)snprintf(out, ETAG_SIZE, "\"%.32s\"", text);
}

void record_etag(const struct record *rec, char out[ETAG_SIZE])
{
    struct seal s;

    (void)seal_of_record(rec, &s);
    seal_etag(&s, rec, out);
}

void seal_checksum_text(const struct seal *s, struct buf *out)
{
    base64_encode(out, digest_span(&s->checksum));
    if (s->composite)
        buf_addf(out, "-%u", s->n_parts);
}

const char *seal_checksum_type(const struct seal *s)
{
    return s->composite ? "COMPOSITE" : "FULL_OBJECT";
}

static void add_checksum_header(const struct seal *s, const char *type, struct response *r)
{
    struct buf text = {0};

    if (s->checksum.algorithm == ALGORITHM_NONE)
        return;
    seal_checksum_text(s, &text);
    response_header_span(r, algorithm_info(s->checksum.algorithm)->header, buf_span(&text));
    response_header_span(r, "x-amz-checksum-type", span_str(type));
    buf_fini(&text);
}

void seal_checksum_header(const struct seal *s, struct response *r)
{
    add_checksum_header(s, seal_checksum_type(s), r);
}

void seal_part_checksum_header(const struct seal *s, const struct digest *part, struct response *r)
{
    add_checksum_header(&(struct seal){.checksum = *part}, seal_checksum_type(s), r);
}

void seal_checksum_xml(const struct seal *s, struct buf *out)
{
    const char *element = algorithm_info(s->checksum.algorithm)->element;

    if (s->checksum.algorithm == ALGORITHM_NONE)
        return;
    xml_open(out, element);
    seal_checksum_text(s, out);
    xml_close(out, element);
}
