/* documents.c - collects the elements of a list of keys or of parts. */
#include "node/s3/protocol/documents.h"

#include <string.h>

#include "common/base/text.h"
#include "node/s3/protocol/xml_read.h"

#define PART_PATH "CompleteMultipartUpload/Part"

/* --- keys ------------------------------------------------------------------------------------- */

static void keep_text(struct key_list *l, struct span text, uint32_t *at, uint32_t *len)
{
    *at = (uint32_t)l->text.len;
    *len = (uint32_t)text.len;
    buf_add_span(&l->text, text);
}

static enum s3_code take_key_element(void *arg, const char *path, struct span text, struct err *why)
{
    struct key_list *l = arg;
    struct listed_key *open = &l->keys[l->n];

    if (strcmp(path, "Delete/Object/Key") == 0) {
        keep_text(l, text, &open->key_at, &open->key_len);
    } else if (strcmp(path, "Delete/Object/ETag") == 0) {
        keep_text(l, text, &open->etag_at, &open->etag_len);
    } else if (strcmp(path, "Delete/Object") == 0) {
        if (open->key_len == 0 || l->n == DELETE_KEYS_MAX)
            return err_set(why, S3_MALFORMED_XML, "expected up to %u Objects, each with a Key",
                           DELETE_KEYS_MAX);
        l->n++;
    } else if (strcmp(path, "Delete/Quiet") == 0) {
        l->quiet = text_is(text_trim(text), "true");
    } else if (span_has_prefix(span_str(path), span_str("Delete/Object/"))) {
        if (text.len > 0 &&
            !(strcmp(path, "Delete/Object/VersionId") == 0 && text_is(text, "null")))
            return err_set(why, S3_NOT_IMPLEMENTED, "%s is not implemented by kvfs", path);
    } else if (strcmp(path, "Delete") != 0) {
        return xml_unexpected(path, why);
    }
    return l->text.err < 0 ? s3_no_memory(why) : S3_OK;
}

enum s3_code key_list_parse(struct span document, struct key_list *out, struct err *why)
{
    enum s3_code code = xml_parse(document, take_key_element, out, why);

    return code == S3_OK && out->n == 0 ? err_set(why, S3_MALFORMED_XML, "no Object is listed")
                                        : (int)code;
}

struct span key_list_key(const struct key_list *l, size_t i)
{
    return span_of(l->text.data + l->keys[i].key_at, l->keys[i].key_len);
}

struct span key_list_etag(const struct key_list *l, size_t i)
{
    return span_of(l->text.data + l->keys[i].etag_at, l->keys[i].etag_len);
}

void key_list_fini(struct key_list *l)
{
    buf_fini(&l->text);
}

/* --- parts ------------------------------------------------------------------------------------ */

static enum s3_code close_part(struct part_list *l, struct err *why)
{
    if (l->open.number == 0)
        return err_set(why, S3_MALFORMED_XML, "a Part has no PartNumber");
    if (l->n > 0 && l->open.number <= l->parts[l->n - 1].number)
        return err_set(why, S3_INVALID_PART_ORDER, "part %u follows part %u", l->open.number,
                       l->parts[l->n - 1].number);
    buf_add(&l->own, &l->open, sizeof(l->open));
    if (l->own.err < 0)
        return s3_no_memory(why);
    l->parts = (const struct listed_part *)(void *)l->own.data;
    l->n++;
    l->open = (struct listed_part){0};
    return S3_OK;
}

static enum s3_code take_part_field(struct listed_part *p, struct span name, struct span text,
                                    struct err *why)
{
    enum algorithm algorithm = algorithm_find(name);
    uint64_t number;

    if (text_is(name, "PartNumber")) {
        if (!text_number(text, PARTS_MAX, &number) || number == 0)
            return err_set(why, S3_INVALID_PART, "PartNumber must be from 1 to %u", PARTS_MAX);
        p->number = (uint16_t)number;
    } else if (text_is(name, "ETag")) {
        bool is_md5 =
            text_unhex(text_unquote(text), p->md5.bytes, algorithm_info(ALGORITHM_MD5)->len);

        p->md5.algorithm = is_md5 ? ALGORITHM_MD5 : ALGORITHM_NONE;
    } else if (text.len > 0 && !digest_parse(algorithm, text, &p->checksum)) {
        return err_set(why, S3_INVALID_PART, "a part's %.*s is not a valid checksum", (int)name.len,
                       (const char *)name.data);
    }
    return S3_OK;
}

static enum s3_code take_part_element(void *arg, const char *path, struct span text,
                                      struct err *why)
{
    struct part_list *l = arg;

    if (span_has_prefix(span_str(path), span_str(PART_PATH "/")))
        return take_part_field(&l->open, span_str(path + strlen(PART_PATH "/")), text_trim(text),
                               why);
    if (strcmp(path, PART_PATH) == 0)
        return close_part(l, why);
    return strcmp(path, "CompleteMultipartUpload") == 0 ? S3_OK : xml_unexpected(path, why);
}

enum s3_code part_list_parse(struct span document, struct part_list *out, struct err *why)
{
    enum s3_code code = xml_parse(document, take_part_element, out, why);

    return code == S3_OK && out->n == 0 ? err_set(why, S3_MALFORMED_XML, "no Part is listed")
                                        : (int)code;
}

void part_list_fini(struct part_list *l)
{
    buf_fini(&l->own);
}
