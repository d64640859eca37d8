/* selection.c - matches keys by their first bytes, or by whole path components. */
#include "ctl/backup/selection.h"

#include <string.h>

#include "common/base/limits.h"
#include "common/proto/attrs/marker.h"
#include "ctl/base/output.h"

int selection_parse(const struct ctl *ctl, struct key_selection *out, struct err *err)
{
    const char *path = ctl_option(ctl, "path");

    out->is_path = path != NULL;
    if (path == NULL)
        return ctl_option_prefix(ctl, &out->prefix, err);
    if (ctl_option(ctl, "prefix") != NULL)
        return err_set(err, EXIT_USAGE, "--path and --prefix cannot be combined");
    if (path[0] == '\0')
        return err_set(err, EXIT_USAGE, "--path is empty; omit it to restore everything");
    if (strlen(path) > KEY_LEN_MAX)
        return err_set(err, EXIT_USAGE, "--path is longer than %u bytes", KEY_LEN_MAX);
    output_warn_if_path(path);
    out->prefix = span_str(path);
    return EXIT_OK;
}

bool selection_has(struct key_selection s, struct span key)
{
    if (!span_has_prefix(key, s.prefix))
        return false;
    return !s.is_path || key_is_marker(s.prefix) || key.len == s.prefix.len ||
           key.data[s.prefix.len] == '/';
}
