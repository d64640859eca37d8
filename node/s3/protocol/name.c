/* name.c - splits a path into bucket and key. */
#include "node/s3/protocol/name.h"

#include <ctype.h>
#include <errno.h>
#include <stdint.h>

#include "common/proto/keypath.h"
#include "node/s3/protocol/text.h"

enum s3_code name_parse(struct span path, struct s3_name *out, struct err *why)
{
    struct buf *own = &out->own;
    size_t path_len;
    int err;

    buf_u8(own, '/');
    err = url_decode(own, text_from(path, span_has_prefix(path, span_str("/"))), KEY_LEN_MAX);
    path_len = own->len;
    buf_u8(own, '/'); /* ends `dir` if the path does not */
    if (err == -ENAMETOOLONG)
        return err_set(why, S3_KEY_TOO_LONG, "bucket and key have at most %u bytes", KEY_LEN_MAX);
    if (err == -EINVAL)
        return err_set(why, S3_INVALID_URI, "the path has a bad %%-escape or a NUL");
    if (own->err < 0)
        return s3_no_memory(why);
    out->path = span_of(own->data, path_len);
    if (path_len == 1)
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

void name_fini(struct s3_name *name)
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
