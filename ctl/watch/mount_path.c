/* mount_path.c - escapes a key, and checks whether a directory has the same name. */
#include "ctl/watch/mount_path.h"

#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"

static int add_name_if_shadowed(struct cluster *c, struct span key, struct buf *out)
{
    struct list_args args = {.limit = 1, .as_keys = true};
    struct list_result below = {0};
    struct buf prefix = {0};
    int rc;

    buf_add_span(&prefix, key);
    buf_u8(&prefix, '/');
    args.prefix = buf_span(&prefix);
    rc = prefix.err < 0 ? prefix.err : cluster_list(c, &args, NULL, &below);
    if (rc == 0 && below.n > 0)
        buf_add_str(out, "/" KEY_SHADOWED);
    list_result_fini(&below);
    buf_fini(&prefix);
    return rc;
}

int mount_path(struct cluster *c, struct span key, struct buf *out)
{
    int rc = 0;

    if (key_check(key) < 0)
        return -EINVAL;
    key_to_path(out, key);
    if (key_is_marker(key))
        buf_u8(out, '/');
    else if (key.len < KEY_LEN_MAX)
        rc = add_name_if_shadowed(c, key, out);
    return rc < 0 ? rc : out->err;
}
