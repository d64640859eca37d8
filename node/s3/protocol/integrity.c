/* integrity.c - encodes integrity attributes, and derives ETags and checksum texts from them. */
#include "node/s3/protocol/integrity.h"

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

static bool decode(struct span bytes, uint64_t value_id, struct integrity *out)
{
    struct cursor c = cursor_of(bytes);
    struct integrity attr = {0};

    *out = attr;
    if (!take_digest(&c, &attr.md5) || !take_digest(&c, &attr.checksum))
        return false;
    attr.composite = cursor_u8(&c) != 0;
    attr.n_parts = cursor_u16(&c);
    attr.upload = cursor_u64(&c);
    attr.mtime_ns = (int64_t)cursor_u64(&c);
    if (cursor_u64(&c) != value_id || c.err < 0)
        return false;
    *out = attr;
    return true;
}

bool integrity_of_record(const struct record *rec, struct integrity *out)
{
    struct span bytes = {0};

    if (record_is_live(rec))
        (void)xattr_find(rec->attrs, INTEGRITY_ATTR, &bytes);
    return decode(bytes, record_value_id(rec), out);
}

uint8_t *integrity_add(struct buf *attrs, const struct integrity *attr, int64_t mtime_ns)
{
    struct buf bytes = {0};
    int err;

    add_digest(&bytes, &attr->md5);
    add_digest(&bytes, &attr->checksum);
    buf_u8(&bytes, attr->composite);
    buf_u16(&bytes, attr->n_parts);
    buf_u64(&bytes, attr->upload);
    buf_u64(&bytes, (uint64_t)mtime_ns);
    buf_u64(&bytes, 0);
    attr_add(attrs, ATTR_XATTR, span_str(INTEGRITY_ATTR), buf_span(&bytes));
    err = bytes.err < 0 ? bytes.err : attrs->err;
    buf_fini(&bytes);
    return err < 0 ? NULL : attrs->data + attrs->len - sizeof(uint64_t);
}

static void etag_of(const struct integrity *attr, uint64_t value_id, uint64_t size,
                    char out[ETAG_SIZE])
{
    char text[2 * DIGEST_LEN_MAX + 1];

    if (attr->md5.algorithm != ALGORITHM_MD5) {
        (void)snprintf(out, ETAG_SIZE, "\"%016" PRIx64 "%016" PRIx64 "-1\"",
                       size > 0 ? value_id : 0, size);
        return;
    }
    text_hex(digest_span(&attr->md5), text);
    if (attr->n_parts > 0)
        (void)snprintf(out, ETAG_SIZE, "\"%.32s-%u\"", text, attr->n_parts);
    else
        (void)snprintf(out, ETAG_SIZE, "\"%.32s\"", text);
}

void integrity_etag(const struct integrity *attr, const struct record *rec, char out[ETAG_SIZE])
{
    etag_of(attr, record_value_id(rec), rec->size, out);
}

void integrity_of_entry(const struct entry *e, struct integrity *out, char etag[ETAG_SIZE])
{
    (void)decode(e->integrity, e->value_id, out);
    etag_of(out, e->value_id, e->size, etag);
}

void record_etag(const struct record *rec, char out[ETAG_SIZE])
{
    struct integrity attr;

    (void)integrity_of_record(rec, &attr);
    integrity_etag(&attr, rec, out);
}

void integrity_checksum_text(const struct integrity *attr, struct buf *out)
{
    base64_encode(out, digest_span(&attr->checksum));
    if (attr->composite)
        buf_addf(out, "-%u", attr->n_parts);
}

const char *integrity_checksum_type(const struct integrity *attr)
{
    return attr->composite ? "COMPOSITE" : "FULL_OBJECT";
}

static void add_checksum_header(const struct integrity *attr, const char *type, struct response *r)
{
    struct buf text = {0};

    if (attr->checksum.algorithm == ALGORITHM_NONE)
        return;
    integrity_checksum_text(attr, &text);
    response_header_span(r, algorithm_info(attr->checksum.algorithm)->header, buf_span(&text));
    response_header_span(r, "x-amz-checksum-type", span_str(type));
    buf_fini(&text);
}

void integrity_checksum_header(const struct integrity *attr, struct response *r)
{
    add_checksum_header(attr, integrity_checksum_type(attr), r);
}

void integrity_part_checksum_header(const struct integrity *attr, const struct digest *part,
                                    struct response *r)
{
    add_checksum_header(&(struct integrity){.checksum = *part}, integrity_checksum_type(attr), r);
}

void integrity_checksum_xml(const struct integrity *attr, struct buf *out)
{
    const char *element = algorithm_info(attr->checksum.algorithm)->element;

    if (attr->checksum.algorithm == ALGORITHM_NONE)
        return;
    xml_open(out, element);
    integrity_checksum_text(attr, out);
    xml_close(out, element);
}
