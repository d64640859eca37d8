/* logs.c - reads GET /activity/log of each node, a page at a time. */
#include "ctl/activity/logs.h"

#include <errno.h>
#include <inttypes.h>

#include "common/base/text.h"
#include "ctl/base/output.h"

/* Nodes date one write differently. With this margin its entries are not separated. */
#define MARGIN_US 60000000U

static int fetch_node(struct members *m, unsigned node, struct span path, uint64_t since_us,
                      struct merged_log *out, struct err *err)
{
    struct buf target = {0}, body = {0};
    struct log_page page = {0};
    uint64_t cursor;
    int rc;

    do {
        cursor = page.next;
        buf_clear(&target);
        buf_addf(&target, "/activity/log?since_us=%" PRIu64 "&cursor=%" PRIu64 "&path=", since_us,
                 cursor);
        text_uri_encode(&target, path, SLASHES_KEPT);
        buf_u8(&target, 0);
        rc = target.err < 0 ? target.err : members_get(m, node, (char *)target.data, &body, err);
        if (rc <= 0)
            break;
        rc = merged_log_add(out, node, buf_span(&body), &page);
        if (rc == -EBADMSG || (rc == 0 && page.next != 0 && page.next <= cursor))
            rc = members_drop(m, node, "it has sent no deletion log", err);
        else if (rc == 0 && page.begins_us == 0)
            rc = members_drop(m, node, "it runs with --deletion-log 0", err);
    } while (rc == 0 && page.next != 0);
    buf_fini(&target);
    buf_fini(&body);
    return rc;
}

int logs_fetch(struct members *m, struct span path, uint64_t since_us, struct merged_log *out,
               struct err *err)
{
    int rc = 0;

    for (unsigned i = 0; rc == 0 && i < m->layout->n_nodes; i++)
        rc = fetch_node(m, i, path, since_us > MARGIN_US ? since_us - MARGIN_US : 0, out, err);
    if (rc == 0 && out->n_lost > 0)
        output_warn("warning: entries that the nodes could not log, or that are damaged: %" PRIu64,
                    out->n_lost);
    return rc < 0 ? rc : merged_log_finish(out, m->layout, since_us);
}
