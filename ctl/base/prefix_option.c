/* prefix_option.c - refuses a prefix that may select more than was meant. */
#include "ctl/base/prefix_option.h"

#include "common/proto/attrs/marker.h"

static int check_length(const char *name, struct span prefix, size_t len_max, struct err *err)
{
    if (prefix.len == 0)
        return err_set(err, EXIT_USAGE, "--%s is empty, or the root; omit it if you mean all keys",
                       name);
    if (prefix.len > len_max)
        return err_set(err, EXIT_USAGE, "--%s is longer than %zu bytes", name, len_max);
    return EXIT_OK;
}

int prefix_option_resolve(struct ctl *ctl, const char *dir, size_t len_max, enum path_use use,
                          struct span *out, struct err *err)
{
    int rc = path_resolve(ctl, dir, PATH_PREFIX, use, out, err);

    if (rc != EXIT_OK)
        return rc == EXIT_USAGE ? err_wrap(err, rc, "--prefix") : rc;
    rc = check_length("prefix", *out, len_max, err);
    if (rc == EXIT_OK && !key_is_marker(*out))
        return err_set(err, EXIT_USAGE,
                       "--prefix must end in a slash: write '%.150s/' for that directory, or use "
                       "--key-prefix for every key that begins with '%.150s'",
                       dir, dir);
    return rc;
}

int prefix_option_read(struct ctl *ctl, size_t len_max, enum path_use use, struct span *out,
                       struct err *err)
{
    const char *dir = ctl_option(ctl, "prefix"), *literal = ctl_option(ctl, "key-prefix");

    *out = span_str(literal != NULL ? literal : "");
    if (dir != NULL && literal != NULL)
        return err_set(err, EXIT_USAGE, "--prefix and --key-prefix cannot be combined");
    if (dir != NULL)
        return prefix_option_resolve(ctl, dir, len_max, use, out, err);
    return literal != NULL ? check_length("key-prefix", *out, len_max, err) : EXIT_OK;
}
