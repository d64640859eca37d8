/* authority.c - splits and compares host names. */
#include "node/http/authority.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

struct span host_name(struct span authority)
{
    size_t len = authority.len;

    while (len > 0 && isdigit(authority.data[len - 1]))
        len--;
    len = len > 0 && authority.data[len - 1] == ':' ? len - 1 : authority.len;
    return span_of(authority.data, len - (len > 0 && authority.data[len - 1] == '.'));
}

struct span host_below(struct span name, struct span domain)
{
    size_t dot = name.len - domain.len - 1;

    if (domain.len == 0 || name.len <= domain.len || name.data[dot] != '.' ||
        strncasecmp((const char *)name.data + dot + 1, (const char *)domain.data, domain.len) != 0)
        return (struct span){0};
    return span_of(name.data, dot);
}

bool host_is_named_in(struct span name, const char *authority)
{
    return authority != NULL && name.len > 0 && host_name(span_str(authority)).len == name.len &&
           strncasecmp((const char *)name.data, authority, name.len) == 0;
}
