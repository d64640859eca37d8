/*
 * cluster_time.c - each node's wall clock is kept as an offset from the local monotonic clock. A
 * jump of the local wall clock therefore changes nothing, and a node that is down keeps its vote.
 */
#include "common/client/round/cluster_time.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/ballot.h"

/* Up to this skew the local clock is used, since a clock read over a network is less exact. */
#define OWN_CLOCK_TOLERANCE_US 500000
/* NTP changes a clock's rate by at most 500 ppm, so two clocks drift apart by one part in this. */
#define DRIFT_DIVISOR 1000

enum report { REPORT_NONE, REPORT_NO_CLOCK, REPORT_CLOCK };

/* What is known of a clock's offset. */
enum guess { GUESS_LEAST, GUESS_LIKELY, GUESS_MOST, N_GUESSES };

struct node_clock {
    enum report report;
    int64_t offsets_us[N_GUESSES];
    uint64_t sampled_us;
};

struct cluster_time {
    clock_skew_fn *on_skew;
    void *on_skew_arg;
    uint64_t wait_us;
    pthread_mutex_t lock; /* guards the rest */
    struct node_clock *nodes;
    int64_t *sorted; /* scratch space */
    unsigned n_nodes;
    enum time_basis basis;
    int64_t reached_us[N_GUESSES], latest_us[N_GUESSES]; /* offsets from the monotonic clock */
    uint64_t provisional_until_us;                       /* monotonic */
    struct time_correction correction;
    bool skewed; /* the state last reported to on_skew() */
};

struct cluster_time *cluster_time_new(void)
{
    struct cluster_time *t = calloc(1, sizeof(*t));

    if (t != NULL)
        pthread_mutex_init(&t->lock, NULL);
    return t;
}

void cluster_time_free(struct cluster_time *t)
{
    if (t == NULL)
        return;
    pthread_mutex_destroy(&t->lock);
    free(t->nodes);
    free(t->sorted);
    free(t);
}

void cluster_time_watch(struct cluster_time *t, clock_skew_fn *fn, void *arg)
{
    t->on_skew = fn;
    t->on_skew_arg = arg;
}

void cluster_time_set_wait(struct cluster_time *t, uint64_t wait_us)
{
    t->wait_us = wait_us;
}

static int64_t offset_of(uint64_t wall_us, uint64_t mono_us)
{
    return (int64_t)min_u64(wall_us, BALLOT_TIME_MAX_US) - (int64_t)mono_us;
}

static uint64_t time_at(uint64_t mono_us, int64_t offset_us)
{
    return (int64_t)mono_us + offset_us > 0 ? (uint64_t)((int64_t)mono_us + offset_us) : 0;
}

static bool grow_locked(struct cluster_time *t, unsigned n)
{
    struct node_clock *nodes = reallocarray(t->nodes, n, sizeof(*nodes));
    int64_t *sorted;

    if (nodes == NULL)
        return false;
    t->nodes = nodes;
    sorted = reallocarray(t->sorted, n, sizeof(*sorted));
    if (sorted == NULL)
        return false;
    t->sorted = sorted;
    memset(nodes + t->n_nodes, 0, (n - t->n_nodes) * sizeof(*nodes));
    t->n_nodes = n;
    return true;
}

static int64_t clamp(int64_t value, int64_t least, int64_t most)
{
    return value < least ? least : value > most ? most : value;
}

/*
 * The node read its clock between sent_us and received_us, which bounds the offset. The estimate
 * moves only as far as these bounds require, so a slow call costs no precision. The first estimate
 * is the local wall clock. Earlier bounds still hold, but for drift, unless the clock has jumped.
 */
static void estimate(struct node_clock *n, struct clock *own, struct clock_sample s)
{
    int64_t least = offset_of(s.wall_us, s.received_us), most = offset_of(s.wall_us, s.sent_us);
    int64_t drift_us = llabs((int64_t)(s.received_us - n->sampled_us)) / DRIFT_DIVISOR;
    int64_t *us = n->offsets_us;
    int64_t old_least = us[GUESS_LEAST] - drift_us, old_most = us[GUESS_MOST] + drift_us;
    bool is_steady = n->report == REPORT_CLOCK && old_least <= most && least <= old_most;

    if (n->report != REPORT_CLOCK)
        us[GUESS_LIKELY] = offset_of(own->wall_us(own), own->mono_us(own));
    us[GUESS_LIKELY] = clamp(us[GUESS_LIKELY], least, most);
    us[GUESS_LEAST] = is_steady ? clamp(old_least, least, most) : least;
    us[GUESS_MOST] = is_steady ? clamp(old_most, least, most) : most;
    n->sampled_us = s.received_us;
    n->report = s.wall_us != 0 ? REPORT_CLOCK : REPORT_NO_CLOCK;
}

static int compare_offsets(const void *a, const void *b)
{
    return (*(const int64_t *)a > *(const int64_t *)b) -
           (*(const int64_t *)a < *(const int64_t *)b);
}

static void note_jump_locked(struct cluster_time *t, const int64_t latest_us[N_GUESSES],
                             uint64_t mono_us)
{
    int64_t jump_us = latest_us[GUESS_LIKELY] - t->latest_us[GUESS_LIKELY];

    if (t->basis == TIME_OWN_CLOCK || jump_us < -CLOCK_SKEW_WARNING_US) {
        t->provisional_until_us = mono_us + t->wait_us;
        t->correction = (struct time_correction){0};
    } else if (jump_us > CLOCK_SKEW_WARNING_US && mono_us < t->provisional_until_us) {
        t->correction.len_us += (uint64_t)(latest_us[GUESS_MOST] - t->latest_us[GUESS_LEAST]);
        t->correction.middle_us = time_at(mono_us, t->latest_us[GUESS_LIKELY] + jump_us / 2);
    }
}

/* Fills t->sorted from the members whose clocks are known, and returns their number. */
static unsigned sort_locked(struct cluster_time *t, const struct layout *l, enum guess guess)
{
    unsigned n = 0;

    for (unsigned i = 0; i < l->n_nodes; i++)
        if (layout_is_member(l, i) && t->nodes[i].report == REPORT_CLOCK)
            t->sorted[n++] = t->nodes[i].offsets_us[guess];
    qsort(t->sorted, n, sizeof(*t->sorted), compare_offsets);
    return n;
}

/*
 * Whichever majority has reported, reached_us is at most the median of all clocks, and latest_us is
 * at least the median. So no node sees another process's ballots as dated in the future.
 */
static void elect_locked(struct cluster_time *t, const struct layout *l, uint64_t mono_us)
{
    unsigned majority = layout_n_members(l) / 2 + 1;
    int64_t latest_us[N_GUESSES];

    for (enum guess guess = 0; guess < N_GUESSES; guess++) {
        unsigned n = sort_locked(t, l, guess);

        if (n < majority)
            return;
        t->reached_us[guess] = t->sorted[n - majority];
        latest_us[guess] = t->sorted[majority - 1];
    }
    note_jump_locked(t, latest_us, mono_us);
    memcpy(t->latest_us, latest_us, sizeof(latest_us));
    t->basis = TIME_MAJORITY;
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (layout_is_member(l, i) && t->nodes[i].report == REPORT_NO_CLOCK)
            t->basis = TIME_MIXED;
}

void cluster_time_note(struct cluster_time *t, struct clock *own, const struct layout *l,
                       unsigned node, struct clock_sample sample)
{
    pthread_mutex_lock(&t->lock);
    if (node < l->n_nodes && (l->n_nodes <= t->n_nodes || grow_locked(t, l->n_nodes))) {
        estimate(&t->nodes[node], own, sample);
        elect_locked(t, l, sample.received_us);
    }
    pthread_mutex_unlock(&t->lock);
    (void)cluster_time_read(t, own); /* an idle process reports its skew too */
}

/* Updates t->skewed, with hysteresis. Returns true if the flag has changed. */
static bool evaluate_locked(struct cluster_time *t, int64_t skew_us)
{
    bool was = t->skewed;

    t->skewed = llabs(skew_us) >= (was ? CLOCK_SKEW_WARNING_US / 2 : CLOCK_SKEW_WARNING_US);
    return t->skewed != was;
}

struct time_reading cluster_time_read(struct cluster_time *t, struct clock *own)
{
    struct time_reading r;
    uint64_t mono_us;

    pthread_mutex_lock(&t->lock);
    mono_us = own->mono_us(own);
    r = (struct time_reading){.basis = t->basis, .now_us = own->wall_us(own)};
    r.latest_us = r.now_us;
    if (r.basis != TIME_OWN_CLOCK) {
        r.skew_us = offset_of(r.now_us, mono_us) - t->reached_us[GUESS_LIKELY];
        r.reached_us = time_at(mono_us, t->reached_us[GUESS_LIKELY]);
        r.latest_us = time_at(mono_us, t->latest_us[GUESS_LIKELY]);
        r.reached_error_us = r.reached_us - time_at(mono_us, t->reached_us[GUESS_LEAST]);
        r.latest_error_us = time_at(mono_us, t->latest_us[GUESS_MOST]) - r.latest_us;
        r.is_provisional = mono_us < t->provisional_until_us;
        r.correction = t->correction;
    }
    if (llabs(r.skew_us) > OWN_CLOCK_TOLERANCE_US)
        r.now_us = r.reached_us;
    if (evaluate_locked(t, r.skew_us) && t->on_skew != NULL)
        t->on_skew(t->on_skew_arg, t->skewed ? r.skew_us : 0);
    pthread_mutex_unlock(&t->lock);
    return r;
}
