/* host.c - splits host names. */
#include "node/s3/protocol/host.h"

#include <ctype.h>

#include "common/base/text.h"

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
