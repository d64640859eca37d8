/* upgrade.c - kvctl upgrade: moves the cluster to format 2. */
#include "ctl/base/connection.h"
#include "ctl/base/output.h"

static int run(struct ctl *ctl, struct err *err)
{
    const struct http_request request = {"POST", "/admin/upgrade", .timeout_ms = 30000};
    struct buf body = {0};
    int rc = ctl_request(ctl, &request, &body, err);

    if (rc == -ENOENT)
        err_set(err, rc, "a node still runs 0.1.0: update it first; 'kvctl status' names it");
    else if (rc == 0 && ctl->json)
        fwrite(body.data, 1, body.len, stdout);
    else if (rc == 0)
        output_line("The cluster is in format 2.");
    buf_fini(&body);
    return rc;
}

const struct command upgrade_command = {
    .name = "upgrade",
    .summary = "move the cluster to the newest data format",
    .details = "Update every node, gateway and mount first: older programs stop working.\n"
               "The upgrade rewrites no data, is safe to repeat, and cannot be undone.",
    .run = run,
};
