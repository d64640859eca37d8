/* host.c - splits host names. */
#include "node/s3/protocol/host.h"

#include <ctype.h>
#include <strings.h>

#include "common/base/text.h"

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

struct span host_before_s3(struct span name)
{
    struct span found = {0};

    for (struct span rest = name; rest.len > 0;) {
        size_t at = name.len - rest.len;
        struct span label = text_until(&rest, '.');

        if (at > 0 && text_is(text_until(&label, '-'), "s3"))
            found = span_of(name.data, at - 1);
    }
    return found;
}

struct span host_before_server(struct span name)
{
    struct span rest = name, first = text_until(&rest, '.'), last = {0};
    unsigned n_rest = 0;

    for (; rest.len > 0; n_rest++)
        last = text_until(&rest, '.');
    return n_rest == 2 || last.len == 0 || isdigit(last.data[0]) ? (struct span){0} : first;
}
