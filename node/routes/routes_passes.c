/* routes_passes.c - /passes/{task}: asks for a pass of a task, and tells if it has ended. */
#include <errno.h>
#include <string.h>

#include "common/cluster/peers.h"
#include "node/routes/routes.h"

struct task *passes_begin(struct service *s, struct exchange *x, struct span rest)
{
    bool asks = strcmp(exchange_method(x), "POST") == 0;
    struct buf text = {0};
    struct json j = {.out = &text};
    struct pass_count count;
    int err;

    if (!asks && !request_is_read(x)) {
        reply_not_allowed(x, "GET, HEAD, POST");
        return NULL;
    }
    if (!no_query(x))
        return NULL;
    if (s->upkeep == NULL) {
        reply_problem(x, 409, "only a member of the cluster runs these tasks");
        return NULL;
    }
    err = upkeep_passes(s->upkeep, rest, asks, &count);
    if (err < 0) {
        reply_problem(x, err == -ENOENT ? 404 : 503, "%s",
                      err == -ENOENT ? "no task of this name has passes" : strerror(-err));
        return NULL;
    }
    json_begin(&j, '{');
    peers_json_hex(&j, "run", count.run);
    field_number(&j, "asked", count.asked);
    field_number(&j, "served", count.served);
    json_end(&j, '}');
    return reply_json(x, &text);
}
