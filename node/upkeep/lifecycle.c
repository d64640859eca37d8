/*
 * lifecycle.c - files become due at midnight UTC, so one round a day finds them all. A step takes
 * one page. Nothing is stored: a node that takes over begins the day's round again.
 */
#include "node/upkeep/lifecycle.h"

#include <errno.h>
#include <inttypes.h>

#include "common/base/hash.h"
#include "common/base/log.h"

#define LOOK_US 5000000U  /* at the date, and at who scans */
#define IDLE_US 60000000U /* a store that fails looks like one without rules */
#define RETRY_US 1000000U
#define REST_IF_BUSY 4U /* times the duration of a page */
#define PROBE_SHARE 8U  /* otherwise it pauses for this part of it, to see clients arrive */

static bool is_scanner(struct lifecycle *l)
{
    return lineup_replicas(&l->lineup, replica_layout(l->replica), EXPIRY_RULES_KEY,
                           cluster_health(l->cluster)) == 0 &&
           l->lineup.nodes[0] == l->self;
}

static int read_rules(struct lifecycle *l, struct err *why)
{
    const struct read_args args = expiry_read_args();
    int err = cluster_read_expiry(l->cluster, &args, l->waiter, &l->list, &l->rules.past, why);

    l->rules.list = buf_span(&l->list);
    return err < 0 ? err_wrap(why, err, "cannot read the expiry rules") : 0;
}

static void forget_round(struct lifecycle *l)
{
    l->state = LIFECYCLE_RESTING;
    l->version = BALLOT_NONE;
    id_map_fini(&l->done);
    expiry_scan_fini(&l->scan);
}

static int rest(struct lifecycle *l, struct bg_step *step, uint64_t pause_us)
{
    pass_end(&l->request);
    step->has_finished = true;
    step->pause_us = pause_us;
    return BG_IDLE;
}

/* Others report a lack of quorum, and there is no need to back off from it. */
static int fail(struct bg_step *step, int err)
{
    step->pause_us = LOOK_US;
    return err == -EHOSTDOWN ? BG_UNCHANGED : err;
}

/* A process forgets a correction when it ends, but the dates from before it stay. */
static int store_correction(struct lifecycle *l, struct time_correction correction, struct err *why)
{
    struct expiry_edit edit = {.change.correction = correction};
    struct corrections past = l->rules.past;
    int err;

    if (!corrections_add(&past, correction))
        return 0;
    err = cluster_change_expiry(l->cluster, &edit, l->waiter, why);
    if (err < 0 && err != -EALREADY)
        return err_wrap(why, err, "cannot store a correction of the clocks");
    l->rules.past = past;
    return 0;
}

static int follow_rules(struct lifecycle *l, struct ballot version, struct err *why)
{
    int err = 0;

    if (ballot_is_none(version) || ballot_cmp(version, l->version) != 0) {
        err = read_rules(l, why);
        l->version = err == 0 ? version : BALLOT_NONE;
        l->is_round_due = true;
    }
    if (err == 0 && l->rules.list.len > 0)
        err = store_correction(l, cluster_now(l->cluster).correction, why);
    return err;
}

static int begin_round(struct lifecycle *l, struct ballot version, struct bg_step *step)
{
    int err = follow_rules(l, version, &step->why);
    struct time_reading now = cluster_now(l->cluster);
    uint64_t day = day_reached(now);

    if (err < 0)
        return fail(step, err);
    if (l->rules.list.len == 0)
        return rest(l, step, IDLE_US);
    if (!l->is_round_due && day == l->day)
        return rest(l, step, LOOK_US);
    if (!age_is_certain(now)) { /* others report the clocks */
        step->pause_us = RETRY_US;
        return BG_WORKING;
    }
    if (day != l->day)
        id_map_fini(&l->done);
    l->day = day;
    l->is_round_due = false;
    l->state = LIFECYCLE_CHOOSING;
    if (l->err == 0)
        return BG_WORKING;
    l->err = 0;
    return BG_UNCHANGED; /* it is failing, and backs off, until a round succeeds */
}

static int end_round(struct lifecycle *l, struct bg_step *step)
{
    l->state = LIFECYCLE_RESTING;
    expiry_scan_fini(&l->scan);
    if (l->err == 0)
        return rest(l, step, 0); /* the rules may have changed meanwhile */
    l->is_round_due = true;
    step->why = l->why;
    return fail(step, l->err);
}

static uint64_t digest_of_rules(struct span list, struct span prefix)
{
    uint64_t digest = 0;
    struct expiry_rule rule;

    for (struct cursor c = cursor_of(list); expiry_rule_next(&c, &rule);)
        if (expiry_rule_deletes(&rule) && span_has_prefix(rule.prefix, prefix))
            digest += hash_fmix64(hash_xxh3(rule.prefix) + rule.days + ((uint64_t)rule.date << 32));
    return digest | 1U;
}

static int choose_prefix(struct lifecycle *l, struct bg_step *step)
{
    struct span list = l->rules.list, prefix = buf_span(&l->scan.prefix);

    do {
        prefix = expiry_rules_next_prefix(list, prefix);
        if (prefix.len == 0)
            return end_round(l, step);
        l->digest = digest_of_rules(list, prefix);
    } while (id_map_get(&l->done, l->digest) != 0);
    expiry_scan_fini(&l->scan);
    if (buf_set(&l->scan.prefix, prefix) < 0) {
        l->err = err_set(&l->why, -ENOMEM, "out of memory");
        return end_round(l, step);
    }
    l->culling = (struct culling){.cluster = l->cluster, .waiter = l->waiter};
    l->state = LIFECYCLE_SCANNING;
    return BG_UNCHANGED;
}

/* A prefix that fails holds up no other. */
static void end_scan(struct lifecycle *l, int err, const struct err *why)
{
    const struct culling *c = &l->culling;
    struct span prefix = buf_span(&l->scan.prefix);

    l->state = LIFECYCLE_CHOOSING;
    if (c->n_deleted > 0)
        log_event(EVENT_FILES_EXPIRED, "prefix=%s files=%" PRIu64,
                  log_quote(prefix.data, prefix.len), c->n_deleted);
    if (c->n_held > 0)
        log_event(EVENT_EXPIRY_SKIPPED, "prefix=%s files=%" PRIu64 " reason=%s",
                  log_quote(prefix.data, prefix.len), c->n_held, log_text(c->holder.msg));
    if (err == 0 && c->n_failed == 0)
        (void)id_map_set(&l->done, l->digest, 1); /* or it is scanned again */
    else
        l->err = err_set(&l->why, err < 0 ? err : -EIO, "cannot expire the files of %.100s: %s",
                         log_quote(prefix.data, prefix.len), (err < 0 ? why : &c->failure)->msg);
}

/* Its own deletions keep the replica busy, so only the last pause shows what clients do. */
static uint64_t begin_pause(struct lifecycle *l, struct load_mark page_begun)
{
    bool was_busy = load_was_busy(l->paused, page_begun);
    uint64_t page_us;

    l->paused = replica_mark_load(l->replica);
    page_us = l->paused.at_us - page_begun.at_us;
    return was_busy ? REST_IF_BUSY * page_us : page_us / PROBE_SHARE;
}

/* A rule that was removed must not delete another page, so each with work reads them again. */
static int scan_page(struct lifecycle *l, struct bg_step *step)
{
    struct load_mark begun = replica_mark_load(l->replica);
    uint64_t n_before = l->culling.n_deleted;
    struct err why = {};
    int err = cluster_scan_expiry(l->cluster, &l->rules, &l->scan, l->waiter, &why);

    if (err == 0 && l->scan.due.len > 0)
        err = read_rules(l, &why);
    if (err == 0 && l->scan.due.len > 0)
        err = culling_run(&l->culling, &l->rules, &l->scan, &why);
    if (err == 0 && !age_is_certain(cluster_now(l->cluster))) /* it has spared files for that */
        err = err_set(&why, -EAGAIN, "the nodes' clocks have just changed");
    step->n_done += l->culling.n_deleted - n_before;
    if (err < 0 || l->scan.is_over)
        end_scan(l, err, &why);
    else
        step->pause_us = begin_pause(l, begun);
    return BG_UNCHANGED;
}

int lifecycle_step(struct lifecycle *l, struct bg_step *step)
{
    struct ballot version;

    if (pass_is_due(&l->request)) {
        pass_begin(&l->request);
        forget_round(l);
    }
    version = replica_own_version(l->replica, EXPIRY_RULES_KEY);
    /* A request may follow a change that has not reached this store. */
    if (!is_scanner(l) || (ballot_is_none(version) && !pass_is_wanted(&l->request))) {
        forget_round(l);
        return rest(l, step, ballot_is_none(version) ? IDLE_US : LOOK_US);
    }
    if (l->state == LIFECYCLE_RESTING)
        return begin_round(l, version, step);
    return l->state == LIFECYCLE_CHOOSING ? choose_prefix(l, step) : scan_page(l, step);
}

void lifecycle_fini(struct lifecycle *l)
{
    forget_round(l);
    buf_fini(&l->list);
    lineup_fini(&l->lineup);
}
