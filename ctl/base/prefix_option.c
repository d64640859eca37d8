/* prefix_option.c - refuses a prefix that may select more than was meant. */
#include "ctl/base/prefix_option.h"

#include "ctl/base/output.h"

int prefix_option_read(const struct ctl *ctl, size_t len_max, struct span *out, struct err *err)
{
    const char *dir = ctl_option(ctl, "prefix"), *literal = ctl_option(ctl, "key-prefix");
    const char *name = dir != NULL ? "prefix" : "key-prefix", *text = dir != NULL ? dir : literal;

    *out = span_str(text != NULL ? text : "");
    if (text == NULL)
        return EXIT_OK;
    if (dir != NULL && literal != NULL)
        return err_set(err, EXIT_USAGE, "--prefix and --key-prefix cannot be combined");
    if (out->len == 0)
        return err_set(err, EXIT_USAGE, "--%s is empty; omit it if you mean all keys", name);
    if (out->len > len_max)
        return err_set(err, EXIT_USAGE, "--%s is longer than %zu bytes", name, len_max);
    output_warn_if_path(text);
    if (dir != NULL && dir[out->len - 1] != '/')
        return err_set(err, EXIT_USAGE,
                       "--prefix must end in a slash: write '%.150s/' for that directory, or use "
                       "--key-prefix for every key that begins with '%.150s'",
                       dir, dir);
    return EXIT_OK;
}
