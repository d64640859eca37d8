/* key_from_path.h - the inverse of key_to_path(), for checks of the round trip. */
#ifndef KVFS_TESTS_LIB_UNIT_KEY_FROM_PATH_H
#define KVFS_TESTS_LIB_UNIT_KEY_FROM_PATH_H

#include "common/base/text.h"
#include "common/proto/keypath.h"

/* Appends the key, which is not a marker. Errors as key_of_name(). */
static inline int key_from_path(struct buf *out, struct span path)
{
    struct buf key = {0};
    bool is_dir = true;
    int err = 0;

    while (err == 0 && is_dir) {
        struct buf prefix = key;
        size_t left = path.len;
        struct span name = text_until(&path, '/');

        is_dir = name.len < left;
        key = (struct buf){0};
        err = key_of_name(&key, buf_span(&prefix), name, is_dir);
        buf_fini(&prefix);
    }
    if (err == 0) {
        buf_add_span(out, buf_span(&key));
        err = out->err;
    }
    buf_fini(&key);
    return err;
}

#endif
