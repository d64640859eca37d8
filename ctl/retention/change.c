/* change.c - edits the policy's key, asks each node for a pass, and follows those. */
#include "ctl/retention/change.h"

#include <errno.h>
#include <string.h>
#include <time.h>

#include "common/base/minmax.h"
#include "common/cluster/cluster_trash.h"
#include "ctl/base/output.h"
#include "ctl/base/path.h"
#include "ctl/status/trash_summary.h"
#include "ctl/status/uptake.h"

/* Other clients date their removals by their own reading of the cluster's time. */
#define CLOCK_MARGIN_US 100000U
#define CLOCK_WAIT_MAX_US 3000000U

struct edit {
    const struct policy_change *change;
    struct trash_summary nodes;
    uint64_t now_us; /* no removal so far is dated later */
    uint64_t serial; /* of the result */
    struct err refusal;
};

/* --- checking --- */

static bool is_silent(const struct survey *s, unsigned node)
{
    return !report_has_details(&s->reports[node]);
}

/* Only for 0.11.0: its nodes cannot store entries. */
static bool is_too_old(const struct survey *s, unsigned node)
{
    return !is_silent(s, node) && !s->reports[node].trash.is_supported;
}

int policy_change_check(const struct policy_change *change, const struct survey *s, struct err *err)
{
    const struct trash_report *newest = trash_summary_of(s).newest;
    struct err names = {0};

    if (survey_select(s, is_too_old, &names) > 0)
        return err_set(err, -EPROTONOSUPPORT,
                       "the release of these nodes has no trash; upgrade them first: %s",
                       names.msg);
    if (newest != NULL && newest->mode != TRASH_UNDECIDED)
        return 0;
    if (change->kind != CHANGE_KEEP && change->kind != CHANGE_OFF)
        return err_set(err, -EINVAL,
                       "there is no trash yet; first run 'kvctl trash keep 1d' or "
                       "'kvctl trash off'");
    if (survey_select(s, is_silent, &names) > 0)
        return err_set(err, -EHOSTDOWN,
                       "all nodes must be upgraded first, and these do not respond: %s", names.msg);
    return 0;
}

/* --- editing --- */

/* Appends the rules that still matter, and then the change's. */
static int change_rules(struct edit *e, const struct trash_policy *p, struct buf *out)
{
    const struct policy_change *change = e->change;
    struct trash_rule rule, added = {change->path, e->now_us};
    struct span shown = path_shown(change->path);
    struct buf pruned = {0};
    bool was_excluded = false;

    trash_rules_prune(&pruned, p, e->now_us);
    for (struct cursor c = cursor_of(buf_span(&pruned)); trash_rule_next(&c, &rule);) {
        if (change->kind >= CHANGE_EXCLUDE && span_eq(rule.path, change->path))
            was_excluded = rule.until_us == TRASH_FOR_EVER;
        else
            trash_rule_add(out, rule);
    }
    out->err = pruned.err < 0 ? pruned.err : out->err;
    buf_fini(&pruned);
    if (change->kind == CHANGE_INCLUDE &&
        trash_rules_until_us(buf_span(out), change->path) == TRASH_FOR_EVER)
        return err_set(&e->refusal, -EINVAL,
                       "a directory above %.*s is excluded; see 'kvctl trash'", (int)shown.len,
                       shown.data);
    if (change->kind == CHANGE_INCLUDE && !was_excluded)
        return err_set(&e->refusal, -ENOENT, "%.*s is not excluded; see 'kvctl trash'",
                       (int)shown.len, shown.data);
    if (change->kind == CHANGE_EXCLUDE || (change->kind == CHANGE_EMPTY && was_excluded))
        added.until_us = TRASH_FOR_EVER;
    if (change->kind >= CHANGE_EXCLUDE)
        trash_rule_add(out, added);
    if (out->err == 0 && !trash_rules_fit(buf_span(out)))
        return err_set(&e->refusal, -E2BIG,
                       "at most %u paths, of %u KiB together, can be excluded or recently emptied; "
                       "choose a common parent, or empty the whole trash",
                       TRASH_RULES_MAX, TRASH_RULES_LEN_MAX >> 10);
    return out->err;
}

/* A new cluster has its policy only in the nodes, which also have the present horizon. */
static void change_retention(const struct edit *e, struct trash_policy *p)
{
    const struct policy_change *change = e->change;
    const struct trash_report *newest = e->nodes.newest;

    if (p->serial == 0)
        *p = TRASH_POLICY_OF_NEW;
    p->serial = max_u64(p->serial, newest->serial) + 1;
    p->horizon_us = min_u64(max_u64(p->horizon_us, e->nodes.horizon_us), e->now_us);
    if (newest->mode == TRASH_UNDECIDED || (change->kind == CHANGE_EMPTY && change->path.len == 0))
        p->horizon_us = e->now_us;
    if (change->kind == CHANGE_KEEP || change->kind == CHANGE_OFF) {
        p->mode = change->kind == CHANGE_KEEP ? TRASH_ON : TRASH_OFF;
        p->keep_us = change->kind == CHANGE_KEEP ? change->keep_us : TRASH_KEEP_DEFAULT_US;
    }
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct edit *e = ctx;
    struct buf rules = {0}, encoded = {0};
    struct trash_policy p;
    int err = trash_policy_decode(value_span(cur_value), &p);

    (void)cur;
    if (err < 0)
        return err_set(&e->refusal, err, "the trash's policy is damaged, or of a later release");
    change_retention(e, &p);
    err = change_rules(e, &p, &rules);
    if (err == 0) {
        p.rules = buf_span(&rules);
        trash_policy_encode(&encoded, &p);
        err = encoded.err < 0 ? encoded.err : value_copy(buf_span(&encoded), &next->value);
    }
    next->replaces = true;
    e->serial = p.serial;
    buf_fini(&rules);
    buf_fini(&encoded);
    return err;
}

static int store_change(struct ctl *ctl, struct edit *e, struct err *err)
{
    struct write_args args = {.key = TRASH_POLICY_KEY, .edit = edit, .ctx = e, .want_value = true};
    struct write_result res = {0};
    int rc = cluster_write(ctl->cluster, &args, NULL, &res);

    if (rc == -EACCES)
        err_set(err, rc, "only an admin may change the trash");
    else if (rc < 0 && e->refusal.msg[0] != '\0')
        *err = e->refusal;
    else if (rc < 0)
        err_set(err, rc, "%s: %s",
                res.certain ? "nothing was changed" : "the change may or may not have been made",
                res.why.msg[0] != '\0' ? res.why.msg : strerror(-rc));
    write_result_fini(&res);
    return rc;
}

/* --- waiting --- */

static bool is_away(const struct survey *s, unsigned node)
{
    return s->reports[node].state < STATE_RECOVERING;
}

/* A removal that follows the command must not be dated before the end of what it has erased. */
static void await_time(struct ctl *ctl, uint64_t time_us)
{
    uint64_t reached_us = time_surely_reached_us(cluster_now(ctl->cluster));
    uint64_t left_us = min_u64(time_us - min_u64(time_us, reached_us), CLOCK_WAIT_MAX_US);
    struct timespec left = {(time_t)(left_us / 1000000), (long)(left_us % 1000000 * 1000)};

    (void)nanosleep(&left, NULL);
}

static int make(struct ctl *ctl, const struct policy_change *change, struct survey *s,
                struct err *err)
{
    struct time_reading time = cluster_now(ctl->cluster);
    struct edit e = {change, trash_summary_of(s),
                     .now_us = max_u64(time.latest_us, time.now_us) + time.latest_error_us +
                               CLOCK_MARGIN_US};
    bool is_dated = change->kind >= CHANGE_INCLUDE || e.nodes.newest->mode == TRASH_UNDECIDED;
    bool erases = change->kind == CHANGE_EMPTY || change->kind == CHANGE_EXCLUDE;
    int rc = store_change(ctl, &e, err);

    if (rc < 0)
        return rc;
    rc = uptake_await_policy(ctl, e.serial, erases, s, err);
    if (rc == 0 && is_dated)
        await_time(ctl, e.now_us + CLOCK_MARGIN_US);
    return rc;
}

/* Returns 1 if wrong clocks have dated an entry of the path in the future. */
static int has_postdated(struct ctl *ctl, struct span path, struct err *err)
{
    struct trash_scan *s = trash_scan_new(&(struct trash_query){
        path, .since_us = cluster_now(ctl->cluster).now_us, .accepts_partial = true});
    struct trash_event e;
    int rc = s != NULL ? 0 : -ENOMEM;

    while (rc == 0 && (rc = cluster_next_removal(ctl->cluster, s, NULL, &e, err)) == 1)
        rc = e.entry != NULL && trash_rule_covers(path, e.name) &&
             e.time_us > cluster_now(ctl->cluster).latest_us + CLOCK_MARGIN_US;
    trash_scan_free(s);
    return rc;
}

/* No date reaches those entries, but an exclusion does. */
static int erase_postdated(struct ctl *ctl, struct span path, struct survey *s, struct err *err)
{
    int rc = has_postdated(ctl, path, err);

    if (rc <= 0)
        return rc;
    rc = make(ctl, &(struct policy_change){CHANGE_EXCLUDE, .path = path}, s, err);
    if (rc == 0)
        rc = make(ctl, &(struct policy_change){CHANGE_INCLUDE, .path = path}, s, err);
    return rc < 0 ? err_wrap(err, rc, "the path may stay excluded; see 'kvctl trash'") : rc;
}

int policy_change_make(struct ctl *ctl, const struct policy_change *change, struct survey *s,
                       struct err *err)
{
    struct err away = {0};
    int rc = make(ctl, change, s, err);

    if (rc == 0 && change->kind == CHANGE_EMPTY)
        rc = erase_postdated(ctl, change->path, s, err);
    if (rc == 0 && survey_select(s, is_away, &away) > 0)
        output_warn("these nodes will follow when they are back: %s", away.msg);
    return rc;
}
