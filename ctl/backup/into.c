/* into.c - reads --into, and puts it before keys. */
#include "ctl/backup/into.h"

#include "common/proto/attrs/marker.h"

int into_parse(const struct ctl *ctl, struct span selected, struct buf *out, struct err *err)
{
    const char *dir = ctl_option(ctl, "into");

    if (dir != NULL && (dir[0] == '\0' || dir[0] == '/'))
        return err_set(err, EXIT_USAGE,
                       "--into needs a directory of the cluster, without a leading '/'");
    if (dir != NULL)
        buf_addf(out, "%s%s", dir, key_is_marker(span_str(dir)) ? "" : "/");
    if (out->len + selected.len > KEY_LEN_MAX)
        return err_set(err, -ENAMETOOLONG, "the path to restore is longer than %u bytes",
                       KEY_LEN_MAX);
    return out->err;
}

void into_add_key(struct buf *out, struct span into, const struct tar_member *m)
{
    bool is_root = member_is_root(m->key, &m->rec);

    if (!is_root || m->is_imported)
        buf_add_span(out, into);
    if (!is_root || !m->is_imported || into.len == 0)
        buf_add_span(out, m->key);
}
