/* selection.c - matches keys by their first bytes, or by whole path components. */
#include "ctl/backup/selection.h"

#include <errno.h>
#include <string.h>

#include "common/base/limits.h"
#include "common/base/minmax.h"
#include "common/proto/attrs/marker.h"
#include "ctl/base/output.h"

int selection_parse(const struct ctl *ctl, struct key_selection *out, struct err *err)
{
    const char *path = ctl_option(ctl, "path");

    out->is_path = path != NULL;
    if (path == NULL)
        return prefix_option_read(ctl, KEY_LEN_MAX, &out->prefix, err);
    if (ctl_option(ctl, "prefix") != NULL || ctl_option(ctl, "key-prefix") != NULL)
        return err_set(err, EXIT_USAGE, "--path and a prefix cannot be combined");
    if (path[0] == '\0')
        return err_set(err, EXIT_USAGE, "--path is empty; omit it to restore everything");
    if (strlen(path) > KEY_LEN_MAX)
        return err_set(err, EXIT_USAGE, "--path is longer than %u bytes", KEY_LEN_MAX);
    output_warn_if_path(path);
    out->prefix = span_str(path);
    return EXIT_OK;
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
