/* name.c - splits a path into bucket and key. */
#include "node/s3/protocol/name.h"

#include <ctype.h>
#include <errno.h>
#include <stdint.h>

#include "common/base/text.h"
#include "common/proto/keypath.h"

/* Finds the parts of the "/BUCKET/KEY" in out->own. err: of putting it there. */
static enum s3_code split(struct s3_name *out, int err, struct err *why)
{
    struct buf *own = &out->own;
    size_t len = own->len;

    buf_u8(own, '/'); /* ends `dir` if the path does not */
    if (err == -ENAMETOOLONG || len > 1 + KEY_LEN_MAX)
        return err_set(why, S3_KEY_TOO_LONG, "bucket and key have at most %u bytes", KEY_LEN_MAX);
    if (err == -EINVAL)
        return err_set(why, S3_INVALID_URI, "the path has a bad %%-escape or a NUL");
    if (own->err < 0)
        return s3_no_memory(why);
    out->path = span_of(own->data, len);
    if (len == 1)
        return S3_OK;
    out->key = out->object = text_from(out->path, 1);
    out->bucket = text_until(&out->object, '/');
    out->dir = span_of(out->bucket.data, out->bucket.len + 1);
    out->target = out->object.len > 0 ? TARGET_OBJECT : TARGET_BUCKET;
    if (out->bucket.len == 0 || out->bucket.len > FILE_NAME_LEN_MAX)
        return err_set(why, S3_INVALID_BUCKET_NAME, "a bucket's name has 1 to %u bytes",
                       FILE_NAME_LEN_MAX);
    return S3_OK;
}

enum s3_code name_parse(struct span path, struct s3_name *out, struct err *why)
{
    struct span rest = text_from(path, span_has_prefix(path, span_str("/")));

    buf_u8(&out->own, '/');
    return split(out, url_decode(&out->own, rest, KEY_LEN_MAX), why);
}

static bool is_host_mark(uint8_t c)
{
    return c == '.' || c == '-' || c == '_';
}

static void leave_bucket_to_host(struct s3_name *name)
{
    name->path = text_from(name->path, 1 + name->bucket.len);
    name->host_bucket = name->bucket;
}

enum s3_code name_parse_hosted(struct span bucket, struct span path, struct s3_name *out,
                               struct err *why)
{
    enum s3_code code;

    buf_u8(&out->own, '/');
    for (size_t i = 0; i < bucket.len; i++) {
        if (!isalnum(bucket.data[i]) && !is_host_mark(bucket.data[i]))
            return err_set(why, S3_INVALID_BUCKET_NAME, "Host is not a host name");
        buf_u8(&out->own, (uint8_t)tolower(bucket.data[i]));
    }
    code = name_parse(path, out, why);
    if (code == S3_OK)
        leave_bucket_to_host(out);
    return code;
}

enum s3_code name_set_object(struct s3_name *name, struct span object, struct err *why)
{
    struct s3_name bucket = *name;
    bool is_hosted = name->host_bucket.len > 0;
    enum s3_code code;

    *name = (struct s3_name){0};
    buf_u8(&name->own, '/');
    buf_add_span(&name->own, bucket.dir);
    buf_add_span(&name->own, object);
    s3_name_fini(&bucket);
    code = split(name, 0, why);
    if (code == S3_OK && is_hosted)
        leave_bucket_to_host(name);
    return code;
}

void s3_name_fini(struct s3_name *name)
{
    buf_fini(&name->own);
}

bool bucket_name_is_valid(struct span name)
{
    unsigned n_labels = 1;
    bool numeric = true;

    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        bool inner = i > 0 && i + 1 < name.len;

        if (c == '.' && inner && isalnum(name.data[i - 1]) && isalnum(name.data[i + 1]))
            n_labels++;
        else if (islower(c) || (c == '-' && inner))
            numeric = false;
        else if (!isdigit(c))
            return false;
    }
    return name.len >= 3 && name.len <= 63 && !(numeric && n_labels == 4);
}
