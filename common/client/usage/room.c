/* room.c - the test of a quota, and the words of its refusal. */
#include "common/client/usage/room.h"

#include <errno.h>

#include "common/base/log.h"
#include "common/base/quantity.h"

/* The prefix comes last, since a long one is cut off. */
int quota_check_room(const struct usage_row *quota, struct usage more, struct err *why)
{
    bool of_bytes = more.bytes > 0 && quota->used.bytes + more.bytes > quota->limit.bytes;

    if (!of_bytes && (more.keys <= 0 || quota->used.keys + more.keys <= quota->limit.keys))
        return 0;
    return err_set(why, -EDQUOT, "quota exceeded: the limit is %s%s for the prefix %s",
                   of_bytes ? quantity_exact(quota->limit.bytes).text
                            : quantity_grouped(quota->limit.keys).text,
                   of_bytes ? "" : " keys", log_quote(quota->prefix.data, quota->prefix.len));
}
