/* absence.c - looks for a file or symlink in the place of the directory, or of one above it. */
#include "ctl/write/absence.h"

#include <errno.h>

#include "common/base/log.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "ctl/write/known_keys.h"

int absence_explain(struct cluster *cluster, struct span dir, struct err *err)
{
    struct known_keys keys = {cluster, dir, .err = err};
    struct span name = {0};
    unsigned flags = 0;
    int rc = 0;

    for (struct span at = dir; rc == 0 && at.len > 1 && !(flags & KNOWN_EXISTS);
         at = key_parent(at)) {
        name = span_of(at.data, at.len - 1);
        rc = known_keys_find(&keys, name, &flags);
    }
    known_keys_fini(&keys);
    if (rc < 0)
        return rc;
    if ((flags & KNOWN_EXISTS) && !key_is_marker(name))
        err_set(err, 0, "%s is %s", log_quote(name.data, name.len),
                flags & KNOWN_SYMLINK ? "a symlink; name the directory that it leads to"
                                      : "a file");
    else
        err_set(err, 0, "name it from the cluster's root, or by its path on a mount");
    return err_wrap(err, -ENOENT, "there is no directory %s", log_quote(dir.data, dir.len));
}

int absence_check(struct cluster *cluster, struct span path, struct err *err)
{
    struct known_keys keys = {cluster, path, .err = err};
    struct buf dir = {0};
    unsigned flags = 0;
    int rc = key_is_marker(path) ? 0 : known_keys_find(&keys, path, &flags);

    buf_add_span(&dir, path);
    if (!key_is_marker(path))
        buf_u8(&dir, '/');
    if (rc == 0 && !(flags & KNOWN_EXISTS) && dir.len <= KEY_LEN_MAX)
        rc = dir.err < 0 ? dir.err : known_keys_find(&keys, buf_span(&dir), &flags);
    if (rc == 0 && !(flags & (KNOWN_EXISTS | KNOWN_HAS_ENTRIES | KNOWN_DENIED)))
        rc = absence_explain(cluster, buf_span(&dir), err);
    known_keys_fini(&keys);
    buf_fini(&dir);
    return rc;
}
