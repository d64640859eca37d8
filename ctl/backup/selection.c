/* selection.c - matches keys by their first bytes, or by whole path components. */
#include "ctl/backup/selection.h"

#include <errno.h>

#include "common/base/limits.h"
#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"

int selection_parse_path(struct ctl *ctl, enum path_use use, struct span *out, struct err *err)
{
    int rc = path_resolve_option(ctl, "path", PATH_ENTRY, use, out, err);

    if (rc == EXIT_OK && out->len == 0 && ctl_option(ctl, "path") != NULL)
        return err_set(err, EXIT_USAGE,
                       "--path is empty, or the root; omit it to restore everything");
    return rc;
}

int selection_parse(struct ctl *ctl, enum path_use use, struct key_selection *out, struct err *err)
{
    out->is_path = ctl_option(ctl, "path") != NULL;
    if (!out->is_path)
        return prefix_option_read(ctl, KEY_LEN_MAX, use, &out->prefix, err);
    if (ctl_option(ctl, "prefix") != NULL || ctl_option(ctl, "key-prefix") != NULL)
        return err_set(err, EXIT_USAGE, "--path and a prefix cannot be combined");
    return selection_parse_path(ctl, use, &out->prefix, err);
}

int selection_check_saved(struct key_selection s, struct span saved, struct err *err)
{
    int len = (int)min_u64(saved.len, 100);

    if (s.prefix.len > 0 || saved.len == 0 || key_is_marker(saved))
        return 0;
    return err_set(err, -EINVAL,
                   "it was taken of every key that begins with '%.*s'; pass --prefix '%.*s/' for "
                   "only that directory, or --key-prefix '%.*s' for all of them",
                   len, saved.data, len, saved.data, len, saved.data);
}

bool selection_has(struct key_selection s, struct span key)
{
    if (!span_has_prefix(key, s.prefix))
        return false;
    return !s.is_path || key_is_marker(s.prefix) || key.len == s.prefix.len ||
           key.data[s.prefix.len] == '/';
}
