/* prefix_option.c - refuses a prefix that may select more than was meant. */
#include "ctl/base/prefix_option.h"

#include "common/proto/attrs/marker.h"

int prefix_option_read(struct ctl *ctl, size_t len_max, enum path_use use, struct span *out,
                       struct err *err)
{
    const char *dir = ctl_option(ctl, "prefix"), *literal = ctl_option(ctl, "key-prefix");
    const char *name = dir != NULL ? "prefix" : "key-prefix";
    int rc;

    *out = span_str(literal != NULL ? literal : "");
    if (dir == NULL && literal == NULL)
        return EXIT_OK;
    if (dir != NULL && literal != NULL)
        return err_set(err, EXIT_USAGE, "--prefix and --key-prefix cannot be combined");
    rc = dir != NULL ? path_resolve_option(ctl, name, PATH_PREFIX, use, out, err) : EXIT_OK;
    if (rc != EXIT_OK)
        return rc;
    if (out->len == 0)
        return err_set(err, EXIT_USAGE, "--%s is empty, or the root; omit it if you mean all keys",
                       name);
    if (out->len > len_max)
        return err_set(err, EXIT_USAGE, "--%s is longer than %zu bytes", name, len_max);
    if (dir != NULL && !key_is_marker(*out))
        return err_set(err, EXIT_USAGE,
                       "--prefix must end in a slash: write '%.150s/' for that directory, or use "
                       "--key-prefix for every key that begins with '%.150s'",
                       dir, dir);
    return EXIT_OK;
}
