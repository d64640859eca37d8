/* members.c - a survey comes first, so that all nodes that hang are awaited only once. */
#include "ctl/activity/members.h"

#include <errno.h>

#include "ctl/base/output.h"
#include "ctl/status/survey.h"

int members_drop(struct members *m, unsigned node, const char *why, struct err *err)
{
    output_warn("warning: what %s has seen is missing: %s", m->layout->nodes[node].id, why);
    m->is_asked[node] = false;
    m->n_missing++;
    return --m->n_asked > 0 ? 0 : err_set(err, -EHOSTDOWN, "no node has responded");
}

int members_find(struct ctl *ctl, struct members *m, struct err *err)
{
    struct survey survey = {0};
    int rc = survey_require(ctl, &survey, err);

    m->ctl = ctl;
    m->layout = survey.layout;
    for (unsigned i = 0; rc == 0 && i < m->layout->n_nodes; i++) {
        m->is_asked[i] = layout_is_member(m->layout, i);
        m->n_asked += m->is_asked[i];
    }
    for (unsigned i = 0; rc == 0 && i < m->layout->n_nodes; i++)
        if (m->is_asked[i] && survey.reports[i].state == STATE_DOWN)
            rc = members_drop(m, i, survey.reports[i].why.msg, err);
    survey_fini(&survey);
    return rc;
}

int members_get(struct members *m, unsigned node, const char *target, struct buf *body,
                struct err *err)
{
    const struct http_request request = {"GET", target, .timeout_ms = TIMEOUT_DEFAULT_MS};
    struct err why;
    int rc;

    if (!m->is_asked[node])
        return 0;
    rc = ctl_request_node(m->ctl, ctl_address(m->ctl, m->layout, node), &request, body, &why);
    if (rc == -EACCES)
        return err_set(err, rc, "this needs an admin token: %s", why.msg);
    return rc == 0 ? 1 : rc == -ENOMEM ? rc : members_drop(m, node, why.msg, err);
}

int members_result(const struct members *m, int rc)
{
    return rc == 0 && m->n_missing > 0 ? EXIT_ATTENTION : rc;
}
