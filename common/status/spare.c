/* spare.c - decides which nodes may be stopped, from the links and the copies that exist. */
#include "common/status/spare.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>

#include "common/status/shards.h"

#define LASTING_SURVEYS 3U /* a difference that so many surveys show is no write under way */

/* --- pairs of nodes --------------------------------------------------------------------------- */

static bool are_up(const struct node_report *reports, unsigned a, unsigned b)
{
    return reports[a].state == STATE_UP && reports[b].state == STATE_UP;
}

static bool have_digests(const struct node_report *reports, unsigned a, unsigned b)
{
    return reports[a].copies[b].has_digest && reports[b].copies[a].has_digest;
}

/* A write that has reached both nodes leaves this unchanged. */
static uint64_t difference(const struct node_report *reports, unsigned a, unsigned b)
{
    return reports[a].copies[b].digest ^ reports[b].copies[a].digest;
}

/* True if the digests show that a holds all that b holds. */
static bool is_proven(const struct node_report *reports, unsigned a, unsigned b)
{
    const struct copies_report *c = &reports[a].copies[b];
    uint64_t now = difference(reports, a, b);

    return have_digests(reports, a, b) &&
           (now == 0 || (c->state == COMPARED_COMPLETE && now == c->difference));
}

bool spare_is_shown(const struct node_report *reports, unsigned a, unsigned b)
{
    return reports[a].copies[b].trend == TREND_EQUAL || is_proven(reports, a, b);
}

/* Where digests cannot tell, a's comparisons decide. */
static bool holds_all(const struct node_report *reports, unsigned a, unsigned b)
{
    const struct copies_report *c = &reports[a].copies[b];

    if (spare_is_shown(reports, a, b))
        return true;
    if (reports[a].behind > 0 || reports[a].missing > 0)
        return false;
    return c->state == COMPARED_COMPLETE && c->trend == TREND_IN_FLUX;
}

static bool hold_same(const struct node_report *reports, unsigned a, unsigned b)
{
    return holds_all(reports, a, b) && holds_all(reports, b, a);
}

bool spare_find_unequal(const struct layout *l, const struct node_report *reports, unsigned pair[2])
{
    for (unsigned a = 0; a < l->n_nodes; a++) {
        for (unsigned b = a + 1; b < l->n_nodes; b++) {
            if (are_up(reports, a, b) && layout_shares(l, a, b) && !hold_same(reports, a, b)) {
                pair[0] = a;
                pair[1] = b;
                return true;
            }
        }
    }
    return false;
}

/* --- trends ----------------------------------------------------------------------------------- */

static bool are_comparable(const struct node_report *reports, unsigned a, unsigned b)
{
    return are_up(reports, a, b) && have_digests(reports, a, b);
}

/* In a survey without groups, the whole digest stands for each. */
static uint64_t group_difference(const struct node_report *reports, unsigned a, unsigned b,
                                 unsigned group)
{
    const uint64_t *of_a = reports[a].copies[b].groups, *of_b = reports[b].copies[a].groups;

    return of_a != NULL && of_b != NULL ? of_a[group] ^ of_b[group] : difference(reports, a, b);
}

static enum copies_trend trend_of_group(const uint64_t *differences, unsigned n)
{
    enum copies_trend trend = n > LASTING_SURVEYS ? TREND_IN_FLUX : TREND_DIFFERENT;

    for (unsigned i = 0; i < n; i++) {
        unsigned n_same = 0;

        if (differences[i] == 0)
            return TREND_EQUAL;
        for (unsigned k = i; k < n; k++)
            n_same += differences[k] == differences[i];
        if (n_same >= LASTING_SURVEYS)
            trend = TREND_DIFFERENT;
    }
    return trend;
}

/* The worst group decides. */
static enum copies_trend trend_of_pair(const struct survey *surveys, unsigned n, unsigned a,
                                       unsigned b)
{
    enum copies_trend worst = TREND_EQUAL;

    for (unsigned group = 0; group < DIGEST_GROUPS && worst != TREND_DIFFERENT; group++) {
        uint64_t differences[SPARE_SURVEYS_MAX] = {0};
        enum copies_trend trend;
        unsigned n_known = 0;

        for (const struct survey *s = surveys; s < surveys + n; s++)
            if (s->layout == surveys[n - 1].layout && are_comparable(s->reports, a, b))
                differences[n_known++] = group_difference(s->reports, a, b, group);
        trend = trend_of_group(differences, n_known);
        if (trend != TREND_EQUAL)
            worst = trend;
    }
    return worst;
}

bool spare_find_trends(struct survey *surveys, unsigned n)
{
    struct survey *last;
    bool is_open = false;

    assert(n > 0 && n <= SPARE_SURVEYS_MAX);
    last = &surveys[n - 1];
    for (unsigned a = 0; a < last->layout->n_nodes; a++) {
        for (unsigned b = 0; b < last->layout->n_nodes; b++) {
            struct copies_report *c;

            if (!are_comparable(last->reports, a, b))
                continue;
            c = &last->reports[a].copies[b];
            c->trend = trend_of_pair(surveys, n, a, b);
            is_open |= c->trend != TREND_EQUAL && !is_proven(last->reports, a, b);
        }
    }
    return is_open;
}

/* --- replica sets ----------------------------------------------------------------------------- */

struct trial {
    const struct node_report *reports;
    const struct ring *ring;
    bool is_compared; /* false for the target of a move, whose copies are still being made */
};

/* A node that has just refused data will miss the next write too. */
static bool counts(const struct trial *t, unsigned node, unsigned stopped)
{
    return node != stopped && t->reports[node].state == STATE_UP && !t->reports[node].disk_full;
}

/* True if a majority of the set holds the same without the node `stopped`. */
static bool has_equal_majority(const struct trial *t, const unsigned *set, unsigned stopped)
{
    unsigned n = ring_n_replicas(t->ring);

    for (unsigned i = 0; i < n; i++) {
        unsigned n_same = 1;

        if (!counts(t, set[i], stopped))
            continue;
        for (unsigned k = 0; k < n; k++)
            n_same += k != i && counts(t, set[k], stopped) &&
                      (!t->is_compared || hold_same(t->reports, set[i], set[k]));
        if (n_same >= ring_majority(t->ring))
            return true;
    }
    return false;
}

/* Clears may_stop for the nodes whose copies some replica set needs. */
static void check_copies(const struct trial *t, bool *may_stop)
{
    for (uint32_t s = 0; t->ring != NULL && s < ring_n_sets(t->ring); s++) {
        const unsigned *set = ring_set(t->ring, s);

        for (unsigned i = 0; i < ring_n_replicas(t->ring); i++)
            if (may_stop[set[i]] && t->reports[set[i]].state == STATE_UP)
                may_stop[set[i]] = has_equal_majority(t, set, set[i]);
    }
}

/* True if every other node that is up reaches a quorum without this one. voting: scratch space. */
static bool leaves_quorum(const struct layout *l, const struct node_report *reports, unsigned node,
                          bool *voting)
{
    bool any_left = false;

    for (unsigned observer = 0; observer < l->n_nodes; observer++) {
        if (observer == node || reports[observer].state != STATE_UP)
            continue;
        for (unsigned i = 0; i < l->n_nodes; i++)
            voting[i] = i != node && reports[i].state == STATE_UP &&
                        reports[observer].peer_errors[i].msg[0] == '\0';
        /* A key that is corrupt there may have its last quorum with this node. */
        if (!layout_covered(l, voting) ||
            (reports[observer].damaged > 0 && layout_shares(l, observer, node)))
            return false;
        any_left = true;
    }
    return any_left;
}

bool spare_is_refusing(const struct layout *l, const struct node_report *reports, unsigned node)
{
    if (!report_has_details(&reports[node]) || reports[node].refused_uids.msg[0] == '\0')
        return false;
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (report_has_details(&reports[i]) && !reports[i].is_private)
            return true;
    return false;
}

bool spare_find_refusing(const struct layout *l, const struct node_report *reports, unsigned *node)
{
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (spare_is_refusing(l, reports, i)) {
            *node = i;
            return true;
        }
    }
    return false;
}

int spare_find(const struct layout *l, const struct node_report *reports, bool *may_stop)
{
    bool *voting = calloc(l->n_nodes, sizeof(bool));
    bool is_halted = spare_find_refusing(l, reports, &(unsigned){0});

    if (voting == NULL)
        return -ENOMEM;
    for (unsigned i = 0; i < l->n_nodes; i++)
        may_stop[i] = (!is_halted || spare_is_refusing(l, reports, i)) &&
                      leaves_quorum(l, reports, i, voting) && shards_spare(l, reports, i);
    free(voting);
    check_copies(&(struct trial){reports, l->ring, true}, may_stop);
    check_copies(&(struct trial){reports, l->next, false}, may_stop);
    return 0;
}
