/*
 * revocation.c - shows each node a token that nobody has. A node reads the table before it calls a
 * token unknown, so its 401 is the confirmation. With TOKEN_CONFIRM_QUERY it also waits until that
 * table would outlast a restart.
 */
#include "ctl/security/revocation.h"

#include <poll.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "common/base/limits.h"
#include "common/cluster/token_table.h"
#include "ctl/base/parallel.h"

#define UNKNOWN_TOKEN "Authorization: " TOKEN_CONFIRM_BEARER
#define RETRY_US 100000U

struct question {
    const struct ctl *ctl;
    const struct layout *layout;
    uint64_t deadline_us;
    struct confirmation *results; /* by node */
};

static void ask_once(const struct question *q, unsigned node, uint32_t timeout_ms)
{
    const struct http_request request = {"GET", "/token?" TOKEN_CONFIRM_QUERY,
                                         .timeout_ms = timeout_ms, .authorization = UNKNOWN_TOKEN};
    const char *addr = ctl_address(q->ctl, q->layout, node);
    struct confirmation *c = &q->results[node];
    struct buf body = {0};
    /* A later request may time out only because little time was left. */
    int status =
        http_request(addr, q->ctl->credentials, &request, &body, c->err == 0 ? &c->why : NULL);

    if (status < 0)
        c->err = status;
    else if (status == 401 || status == 400) /* only a node without tokens objects to the query */
        c->err = 0;
    else if ((c->err = ctl_check_status((unsigned)status, buf_span(&body), &c->why)) == 0)
        c->err = err_set(&c->why, -EPROTO, "the server at this address is not a kvnode");
    buf_fini(&body);
}

static void ask(void *question, unsigned node)
{
    const struct question *q = question;
    uint64_t now_us;

    ask_once(q, node, TIMEOUT_DEFAULT_MS);
    while (q->results[node].err < 0 && (now_us = clock_awake_us() + RETRY_US) < q->deadline_us) {
        (void)poll(NULL, 0, RETRY_US / 1000);
        ask_once(q, node, (uint32_t)((q->deadline_us - now_us) / 1000 + 1));
    }
}

struct confirmation *revocation_confirm(const struct ctl *ctl, const struct layout *l)
{
    struct question q = {ctl, l, clock_awake_us() + TIMEOUT_DEFAULT_MS * UINT64_C(1000),
                         calloc(l->n_nodes, sizeof(*q.results))};

    if (q.results != NULL)
        parallel_ask_members(l, ask, &q);
    return q.results;
}
