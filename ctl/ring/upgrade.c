/* upgrade.c - kvctl upgrade: moves the cluster to the newest format. */
#include "common/base/json.h"
#include "ctl/base/connection.h"
#include "ctl/base/output.h"
#include "ctl/status/survey.h"

static bool is_old(const struct survey *s, unsigned node)
{
    return report_has_details(&s->reports[node]) && s->reports[node].max_format < FORMAT_NEWEST;
}

/* The node that takes the request checks this too, unless it is an old one itself. */
static int check_programs(struct ctl *ctl, struct err *err)
{
    struct survey s = {0};
    struct err names;
    int rc = survey_take(ctl, &s, err);

    if (rc == 0 && survey_select(&s, is_old, &names) > 0)
        rc = err_set(err, -EBADE, "not upgraded: update kvnode first on %s", names.msg);
    survey_fini(&s);
    return rc;
}

static int check_reply(struct span body, struct err *err)
{
    uint32_t format = 0;
    struct json_member member = {.name = "format", .number = &format};
    int rc = json_read(body, &member, 1);

    json_members_fini(&member, 1);
    if (rc < 0 || format < FORMAT_NEWEST)
        return err_set(err, -EBADE, "an old kvnode took the request; see 'kvctl status'");
    return 0;
}

static int run(struct ctl *ctl, struct err *err)
{
    const struct http_request request = {"POST", "/admin/upgrade", .timeout_ms = 30000};
    struct buf body = {0};
    int rc = check_programs(ctl, err);

    if (rc == 0)
        rc = ctl_request(ctl, &request, &body, err);
    if (rc == -ENOENT)
        err_set(err, rc, "a node still runs 0.1.0: update it first; 'kvctl status' names it");
    if (rc == 0)
        rc = check_reply(buf_span(&body), err);
    if (rc == 0 && ctl->json)
        fwrite(body.data, 1, body.len, stdout);
    else if (rc == 0)
        output_line("The cluster is in format %u.", FORMAT_NEWEST);
    buf_fini(&body);
    return rc;
}

const struct command upgrade_command = {
    .name = "upgrade",
    .summary = "Switch the cluster to the newest storage format.",
    .details = "Update every node, gateway and mount first, because older programs will stop "
               "working. The upgrade rewrites no data, is safe to repeat, and cannot be undone.",
    .manual = "upgrading.md",
    .run = run,
};
