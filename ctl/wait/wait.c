/* wait.c - kvctl wait: pursues its goals one after the other, and reports how far it came. */
#include <errno.h>
#include <limits.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "ctl/base/output.h"
#include "ctl/base/polling.h"
#include "ctl/wait/goals.h"

static unsigned n_goals(const struct ctl *ctl)
{
    return ctl->n_operands > 0 ? ctl->n_operands : 1;
}

static const char *name_at(const struct ctl *ctl, unsigned i)
{
    return ctl->n_operands > 0 ? ctl->operands[i] : GOAL_DEFAULT;
}

/* Returns 0, -errno, or an exit code if the time is up. */
static int pursue(struct ctl *ctl, const char *name, uint64_t deadline_us, struct err *err)
{
    struct pursuit *p = calloc(1, sizeof(*p));
    int rc;

    if (p == NULL)
        return -ENOMEM;
    p->ctl = ctl;
    p->goal = goal_find(name);
    p->ids = ctl_option(ctl, "nodes");
    rc = polling_run(goal_look, p, deadline_us, err);
    if (rc == -EAGAIN)
        rc = goal_lacks_nodes(p) ? EXIT_UNAVAILABLE : EXIT_ATTENTION;
    survey_fini(&p->survey);
    free(p);
    return rc;
}

static int print_json(const struct ctl *ctl, unsigned n_reached, const char *missing)
{
    struct json j = {.out = &(struct buf){0}};

    json_begin(&j, '{');
    field_begin(&j, "reached", '[');
    for (unsigned i = 0; i < n_reached; i++)
        json_text(&j, name_at(ctl, i));
    json_end(&j, ']');
    if (n_reached < n_goals(ctl)) {
        field_text(&j, "waiting_for", name_at(ctl, n_reached));
        field_text(&j, "missing", missing);
    }
    json_end(&j, '}');
    return output_json(stdout, &j);
}

static int run(struct ctl *ctl, struct err *err)
{
    const char *ids = ctl_option(ctl, "nodes");
    unsigned timeout_s = 0, n_reached = 0;
    int rc = ctl_option_number(ctl, "timeout", UINT_MAX, &timeout_s, err);
    uint64_t deadline_us =
        timeout_s > 0 ? clock_awake_us() + timeout_s * UINT64_C(1000000) : POLLING_FOREVER;

    if (rc != EXIT_OK)
        return rc;
    if (ids != NULL && goal_count_ids(ids) == 0)
        return err_set(err, EXIT_USAGE, "--nodes: '%s' has an empty or repeated id", ids);
    for (unsigned i = 0; i < n_goals(ctl); i++)
        if (goal_find(name_at(ctl, i)) == NULL)
            return err_set(err, EXIT_USAGE, "cannot wait for '%s'; WHAT is one of: %s",
                           name_at(ctl, i), GOAL_NAMES);
    while (n_reached < n_goals(ctl) &&
           (rc = pursue(ctl, name_at(ctl, n_reached), deadline_us, err)) == 0)
        n_reached++;
    if (rc < 0)
        return rc;
    if (ctl->json && print_json(ctl, n_reached, err->msg) < 0)
        return -ENOMEM;
    if (rc == EXIT_OK)
        return rc;
    return err_set(err, rc, "timed out after %u s, waiting for '%s': %s", timeout_s,
                   name_at(ctl, n_reached), err->msg);
}

const struct command wait_command = {
    .name = "wait",
    .operands = "[WHAT...]",
    .only_inspects = true,
    .summary = "Wait for a start, a repair, a ring change or a task.",
    .details = "WHAT is stoppable (the default: any one node may be stopped), started, repaired, "
               "ring, or one of the tasks collect, expire, lifecycle, parity, quotas, reap, "
               "repair, scrub, snapshots and trash. For a task, each node runs a whole pass that "
               "begins after the call.",
    .example = "repaired --timeout 600",
    .manual = "#wait",
    .notes = "After a timeout, kvctl says what is missing. It exits with 3 if too few nodes "
             "respond, and otherwise with 5.",
    .choices = GOAL_NAMES,
    .n_operands_max = UINT_MAX,
    .options = {{.name = "timeout", .value = "SECONDS", .help = "Give up after this time."},
                {.name = "nodes", .value = "ID,...", .help = "Wait only for these nodes."}},
    .run = run,
};
