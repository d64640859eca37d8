/* passes.c - the client of /passes/{task}. */
#include "ctl/status/passes.h"

#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

static int take_response(struct pass *p, struct span body, struct err *err)
{
    json_t *response = json_loadb((const char *)body.data, body.len, 0, NULL);
    json_int_t asked, served;
    const char *run;
    int rc =
        json_unpack(response, "{s:s, s:I, s:I}", "run", &run, "asked", &asked, "served", &served);

    if (rc == 0 && p->state == PASS_UNASKED)
        *p = (struct pass){PASS_ASKED, strtoull(run, NULL, 16), (uint64_t)asked};
    else if (rc == 0 && p->run != strtoull(run, NULL, 16))
        p->state = PASS_UNASKED;
    else if (rc == 0 && (uint64_t)served >= p->number)
        p->state = PASS_SERVED;
    json_decref(response);
    if (rc < 0)
        return err_set(err, -EBADMSG, "its response about the pass is malformed");
    return p->state == PASS_SERVED ? 0 : err_set(err, -EAGAIN, "its pass has not ended");
}

int pass_follow(struct pass *p, const struct ctl *ctl, const char *addr, const char *task,
                struct err *err)
{
    char target[64];
    struct http_request request = {p->state == PASS_UNASKED ? "POST" : "GET", target,
                                   .timeout_ms = TIMEOUT_DEFAULT_MS};
    struct buf body = {0};
    int rc;

    if (p->state == PASS_SERVED)
        return 0;
    (void)snprintf(target, sizeof(target), "/passes/%s", task);
    rc = ctl_request_node(ctl, addr, &request, &body, err);
    if (rc == 0)
        rc = take_response(p, buf_span(&body), err);
    else if (rc == -ENOENT)
        rc = err_set(err, -ENOTSUP, "its release cannot prove a pass of '%s'; upgrade it", task);
    else if (rc != -EACCES && rc != -ENOMEM)
        rc = -EAGAIN;
    buf_fini(&body);
    return rc;
}
