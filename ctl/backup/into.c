/* into.c - reads --into, and puts it before keys. */
#include "ctl/backup/into.h"

#include "ctl/base/path.h"

int into_parse(struct ctl *ctl, struct span selected, struct span *out, struct err *err)
{
    int rc = path_resolve_option(ctl, "into", PATH_NEW_DIRECTORY, PATH_CHANGES, out, err);

    if (rc == EXIT_OK && out->len == 0 && ctl_option(ctl, "into") != NULL)
        return err_set(err, EXIT_USAGE, "--into needs a directory below the cluster's root");
    if (rc == EXIT_OK && out->len + selected.len > KEY_LEN_MAX)
        return err_set(err, -ENAMETOOLONG, "the path to restore is longer than %u bytes",
                       KEY_LEN_MAX);
    return rc;
}

void into_add_key(struct buf *out, struct span into, const struct tar_member *m)
{
    bool is_root = member_is_root(m->key, &m->rec);

    if (!is_root || m->is_imported)
        buf_add_span(out, into);
    if (!is_root || !m->is_imported || into.len == 0)
        buf_add_span(out, m->key);
}
