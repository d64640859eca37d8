/* mountinfo.c - parses one line. */
#include "common/host/mountinfo.h"

#include <errno.h>
#include <string.h>
#include <sys/sysmacros.h>

#include "common/base/text.h"

static const char *take_field(char **rest, const char *separator)
{
    return *rest != NULL ? strsep(rest, separator) : "";
}

static bool take_number(char **rest, const char *separator, uint64_t *out)
{
    return text_number(span_str(take_field(rest, separator)), UINT32_MAX, out);
}

int mountinfo_parse(char *line, struct mountinfo *out)
{
    uint64_t high, low;

    if (!take_number(&line, " ", &out->id) || !take_number(&line, " ", &out->parent_id) ||
        !take_number(&line, ":", &high) || !take_number(&line, " ", &low))
        return -EBADMSG;
    out->device = makedev(high, low);
    out->root = take_field(&line, " ");
    out->path = take_field(&line, " ");
    while (line != NULL && strcmp(take_field(&line, " "), "-") != 0)
        continue;
    if (line == NULL)
        return -EBADMSG;
    out->type = take_field(&line, " ");
    out->source = take_field(&line, " ");
    return 0;
}
