/* transition.c - reads the state of a change from surveys. */
#include "ctl/ring/transition.h"

#include <inttypes.h>

#include "common/base/clock.h"
#include "common/base/quantity.h"
#include "common/cluster/peers.h"
#include "common/status/diagnosis.h"
#include "ctl/base/polling.h"
#include "ctl/status/survey.h"

#define LOG_INTERVAL_US 10000000u /* between progress lines, unless on a terminal */
#define ESTIMATE_AFTER_US 1000000u
#define KEY_COST 8192 /* copying a key takes about as long as copying this many bytes */

/* --- the state of a change -------------------------------------------------------------------- */

static bool is_live(const struct survey *s, unsigned node)
{
    return s->reports[node].state >= STATE_RECOVERING;
}

static bool has_installed(const struct survey *s, unsigned node)
{
    return is_live(s, node) && s->reports[node].installed_epoch >= s->layout->epoch;
}

/* True if the node's part in this phase is unfinished. */
static bool is_pending(const struct survey *s, unsigned node)
{
    const struct node_report *r = &s->reports[node];
    const struct layout *l = s->layout;

    switch (l->phase) {
    case LAYOUT_JOINING:
        return l->nodes[node].state == MEMBER_JOINING && r->state != STATE_UP;
    case LAYOUT_MOVING:
        return ring_has(l->target, node) && !r->phase_done;
    case LAYOUT_CLEANUP:
        return (ring_has(l->ring, node) || is_live(s, node)) && !r->phase_done;
    default:
        return is_live(s, node) && !has_installed(s, node);
    }
}

static bool is_working(const struct survey *s, unsigned node)
{
    return is_pending(s, node) && is_live(s, node);
}

static bool is_missing(const struct survey *s, unsigned node)
{
    return is_pending(s, node) && !is_live(s, node);
}

static bool may_switch_off(const struct survey *s, const struct layout *begun, unsigned node)
{
    const struct layout *l = s->layout;

    if (!layout_is_member(begun, node))
        return false;
    return !layout_is_member(l, node) ||
           (l->phase == LAYOUT_CLEANUP && !ring_has(l->ring, node) && !is_pending(s, node) &&
            survey_covers(s, l->ring, has_installed));
}

static uint64_t destination(const struct layout *l)
{
    return ring_fingerprint(l->target != NULL ? l->target : l->ring);
}

static bool has_ended(const struct survey *s, const struct layout *begun)
{
    const struct layout *l = s->layout;

    if (l->target != NULL)
        return destination(l) != destination(begun);
    return survey_covers(s, l->ring, has_installed) && survey_select(s, is_working, NULL) == 0 &&
           (l->phase == LAYOUT_STABLE || survey_select(s, is_missing, NULL) > 0);
}

static struct phase_progress total_progress(const struct survey *s)
{
    struct phase_progress sum = {0};

    for (const struct node_report *r = s->reports; r < s->reports + s->layout->n_nodes; r++) {
        sum.keys_done += r->progress.keys_done;
        sum.bytes_done += r->progress.bytes_done;
    }
    return sum;
}

/* --- reporting -------------------------------------------------------------------------------- */

/* estimate: text to put after the amounts. */
static struct err describe(const struct survey *s, const char *estimate)
{
    struct phase_progress p = total_progress(s);
    enum layout_phase phase = s->layout->phase;
    struct err line, names;
    struct buf text = {0};

    if (phase == LAYOUT_MOVING)
        buf_addf(&text, "Moving: %" PRIu64 " keys, %s copied%s.", p.keys_done,
                 quantity_size(p.bytes_done).text, estimate);
    else if (phase == LAYOUT_CLEANUP)
        buf_addf(&text, "The %s ring is in use; nodes are erasing the keys that have moved away.",
                 s->layout->aborted ? "old" : "new");
    else
        buf_add_str(&text, phase == LAYOUT_JOINING ? "Preparing the move." : "The ring is stable.");
    if (phase != LAYOUT_STABLE && survey_select(s, is_working, &names) > 0)
        buf_addf(&text, " Waiting for %s.", names.msg);
    if (survey_select(s, is_missing, &names) > 0)
        buf_addf(&text, " Down: %s.", names.msg);
    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        const struct node_report *r = &s->reports[i];
        const char *why = r->state == STATE_RECOVERING ? r->why.msg : r->obstacle.msg;

        if (is_working(s, i) && why[0] != '\0')
            buf_addf(&text, " %s: %s.", s->layout->nodes[i].id, why);
    }
    err_set(&line, 0, "%.*s", (int)text.len, text.len > 0 ? (const char *)text.data : "");
    buf_fini(&text);
    return line;
}

void transition_print(const struct survey *s, const struct layout *begun)
{
    output_line("%s", describe(s, "").msg);
    if (survey_select(s, is_missing, NULL) > 0)
        output_line(s->layout->target != NULL
                        ? "If the change stalls, start what is down, or run 'kvctl ring abort'."
                        : "Tombstones are kept until every node is back or removed.");
    for (unsigned i = 0; i < begun->n_nodes; i++)
        if (may_switch_off(s, begun, i))
            output_line("%s may be switched off.", begun->nodes[i].id);
}

static void add_ring(struct json *j, const char *name, const struct ring *ring)
{
    field_begin(j, name, '{');
    field_number(j, "replication_factor", ring_replication_factor(ring));
    field_number(j, "virtual_nodes", ring_virtual_nodes(ring));
    field_text(j, "hash", ring_hash_name(ring_hash(ring)));
    json_end(j, '}');
}

static void add_node(struct json *j, const struct survey *s, unsigned node)
{
    const struct node_report *r = &s->reports[node];

    json_begin(j, '{');
    peers_json_member(j, s->layout, node);
    field_text(j, "state", diagnosis_state_name(r->state));
    field_flag(j, "pending", is_pending(s, node));
    field_number(j, "keys_done", r->progress.keys_done);
    field_number(j, "bytes_done", r->progress.bytes_done);
    json_end(j, '}');
}

void transition_json(const struct survey *s, const struct layout *begun, struct json *j)
{
    const struct layout *l = s->layout;

    field_number(j, "epoch", l->epoch);
    field_text(j, "phase", layout_phase_name(l->phase));
    field_flag(j, "aborted", l->aborted);
    field_number(j, "copy_rate", l->copy_rate);
    add_ring(j, "ring", l->ring);
    if (l->target != NULL)
        add_ring(j, "target", l->target);
    field_begin(j, "nodes", '[');
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (layout_is_member(l, i))
            add_node(j, s, i);
    json_end(j, ']');
    field_begin(j, "may_switch_off", '[');
    for (unsigned i = 0; i < begun->n_nodes; i++)
        if (may_switch_off(s, begun, i))
            json_text(j, begun->nodes[i].id);
    json_end(j, ']');
}

/* --- waiting ---------------------------------------------------------------------------------- */

/* Work is counted in bytes, with KEY_COST for each key. */
struct meter {
    uint64_t expected;
    uint32_t epoch;
    uint64_t first_us, first_done; /* the first sample of the epoch */
    uint64_t log_due_us;
};

static void format_estimate(char *out, size_t cap, double part, double left_s)
{
    int percent = (int)(100 * part);

    if (left_s < 100)
        snprintf(out, cap, ", %d%%, about %.0f s left", percent, left_s);
    else if (left_s < 6000)
        snprintf(out, cap, ", %d%%, about %.0f min left", percent, left_s / 60);
    else
        snprintf(out, cap, ", %d%%, about %.1f h left", percent, left_s / 3600);
}

static struct err measure(struct meter *m, const struct survey *s)
{
    struct phase_progress p = total_progress(s);
    uint64_t now = clock_awake_us(), done = p.bytes_done + KEY_COST * p.keys_done;
    uint64_t total = m->expected;
    char estimate[64] = "";

    if (m->epoch != s->layout->epoch || done < m->first_done)
        *m = (struct meter){m->expected, s->layout->epoch, now, done, now + ESTIMATE_AFTER_US};
    if (now - m->first_us >= ESTIMATE_AFTER_US && done > m->first_done && done < total) {
        double per_s = 1e6 * (double)(done - m->first_done) / (double)(now - m->first_us);

        format_estimate(estimate, sizeof(estimate), (double)done / (double)total,
                        (double)(total - done) / per_s);
    }
    if (!output_is_interactive() && now >= m->log_due_us) {
        output_warn("%s", describe(s, estimate).msg);
        m->log_due_us = now + LOG_INTERVAL_US;
    }
    return describe(s, estimate);
}

int transition_look(const struct survey *s, const struct layout *begun, struct err *err)
{
    if (!has_ended(s, begun))
        return err_set(err, -EAGAIN, "%s", describe(s, "").msg);
    if (ring_fingerprint(s->layout->ring) != destination(begun))
        return err_set(err, -ECANCELED, "the change was %s",
                       s->layout->aborted ? "aborted" : "superseded by another");
    return 0;
}

struct follower {
    struct ctl *ctl;
    const struct layout *begun;
    struct survey *survey;
    struct meter meter;
};

static int follow(void *arg, struct err *err)
{
    struct follower *f = arg;
    struct err why = {0};
    int rc = survey_require(f->ctl, f->survey, &why);

    if (rc < 0 && rc != -EHOSTDOWN)
        return err_set(err, rc, "the change continues, but its progress is unavailable: %s",
                       why.msg);
    rc = rc == 0 ? transition_look(f->survey, f->begun, err) : -EAGAIN;
    if (rc == -EAGAIN)
        *err = measure(&f->meter, f->survey);
    return rc;
}

int transition_wait(struct ctl *ctl, const struct layout *begun, struct amount expected,
                    struct survey *s, struct err *err)
{
    struct meter meter = {.expected = (uint64_t)(expected.bytes + KEY_COST * expected.keys)};

    return polling_run(follow, &(struct follower){ctl, begun, s, meter}, POLLING_FOREVER, err);
}
