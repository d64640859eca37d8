/* admin.c - draws membership changes, proposes them, and checks that they end. */
#include "tests/lib/sim/admin.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/client/keys/propose.h"

#define RING_NODES_MAX 7u
#define FACTOR_MAX 5u
#define TIMEOUT_MS 2000u
#define FINISH_WITHIN_US 400000000u
#define FINISH_STEP_US 100000u

/* --- what is drawn --------------------------------------------------------------------------- */

static bool has_dead_node(const struct sim *s)
{
    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        if (s->nodes[i].dead && s->layout->nodes[i].state == MEMBER_ACTIVE)
            return true;
    }
    return false;
}

/* Removes dead nodes and others by chance, and adds at least n_added, as far as there is room. */
static void draw_nodes(struct sim *s, unsigned chance, unsigned n_added, struct sim_change *c)
{
    const struct layout *l = s->layout;
    unsigned n_kept = 0, first_new = l->n_nodes, factor = c->change.replication_factor;

    if (first_new + RING_NODES_MAX + 1 > s->n_nodes_max)
        chance = n_added = 0;
    for (unsigned i = 0; i < l->n_nodes; i++) {
        if (l->nodes[i].state != MEMBER_ACTIVE)
            continue;
        if (s->nodes[i].dead || rng_chance(&s->rng, chance))
            sim_change_node(c, NODE_REMOVE, i);
        else
            n_kept++;
    }
    for (unsigned i = 0; n_kept < s->opts.least_factor || (i < n_added && n_kept < RING_NODES_MAX);
         i++, n_kept++)
        sim_change_node(c, NODE_ADD, first_new + i);
    if ((factor > 0 ? factor : ring_n_replicas(l->ring)) > n_kept)
        c->change.replication_factor = n_kept;
}

static void draw_zones(struct sim *s, struct sim_change *c)
{
    static const char *const zones[] = {"x", "y", "z"};

    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        struct node_change *n;

        if (s->layout->nodes[i].state != MEMBER_ACTIVE)
            continue;
        n = sim_change_node(c, NODE_UPDATE, i);
        n->zone = zones[rng_below(&s->rng, 3)];
        n->weight = (double)rng_between(&s->rng, 1, 4) / 2;
    }
}

static void draw_change(struct sim *s, struct sim_change *c)
{
    static const enum ring_hash hashes[] = {RING_FNV1A, RING_FNV1A_MIX};
    uint64_t kind = rng_below(&s->rng, 8);

    if (kind == 7 || rng_chance(&s->rng, 300))
        c->change.replication_factor =
            (unsigned)rng_between(&s->rng, s->opts.least_factor, FACTOR_MAX);
    if (kind < 2)
        draw_nodes(s, 0, 1 + (unsigned)kind, c);
    else if (kind < 4)
        draw_nodes(s, 350, 0, c);
    else if (kind == 4)
        draw_nodes(s, 1000, 3, c);
    else if (kind == 5)
        draw_zones(s, c);
    else if (kind == 6)
        c->change.hash = &hashes[rng_below(&s->rng, 2)];
}

/* Returns a successor of the newest layout, or NULL. */
static struct layout *draw_layout(struct sim *s)
{
    uint64_t rate = (1u << 30) + rng_below(&s->rng, 1000);
    struct sim_change c = {0};
    struct layout *next = NULL;
    struct err why;

    if (s->layout->target != NULL && rng_chance(&s->rng, 700))
        return layout_abort(s->layout, &next, &why) == 0 ? next : NULL;
    if (s->layout->target != NULL || rng_chance(&s->rng, 50))
        c.change.copy_rate = &rate;
    else
        draw_change(s, &c);
    return sim_change_apply(s, &c);
}

/* --- proposals ------------------------------------------------------------------------------- */

struct proposal {
    struct admin *admin;
    struct sim_client *process;
    struct layout *next;
    struct timer kill;
};

static void on_kill(struct timer *t)
{
    container_of(t, struct proposal, kill)->process->killed = true;
}

static void on_proposed(void *arg, int err, const struct err *why)
{
    struct proposal *p = arg;
    struct sim *s = p->admin->sim;

    (void)why;
    p->admin->misled |= err == 0 && !sim_was_chosen(s, p->next);
    p->admin->n_pending--;
    sim_timer_clear(s, &p->kill);
    sim_timer_clear(s, &p->process->probe);
    layout_free(p->next);
    free(p);
}

/* Takes next, which may be NULL. */
static void propose(struct admin *a, struct layout *next)
{
    struct sim *s = a->sim;
    struct proposal *p;

    if (next == NULL)
        return;
    p = sim_alloc(sizeof *p);
    *p = (struct proposal){a, sim_client_start(s, TIMEOUT_MS), next, {.fire = on_kill}};
    a->n_pending++;
    if (client_propose(p->process->client, next, on_proposed, p) == NULL)
        abort();
    if (rng_chance(&s->rng, 150))
        sim_timer_set(s, &p->kill, s->now_us + rng_below(&s->rng, 4 * s->net.delay_us), NULL);
}

static void on_tick(struct timer *t)
{
    struct admin *a = container_of(t, struct admin, tick);
    struct sim *s = a->sim;
    bool busy = s->layout->target != NULL;

    if (busy ? rng_chance(&s->rng, 60) : a->n_left > 0 && a->n_pending == 0) {
        a->n_left -= !busy;
        for (unsigned i = 0; i < 5 && a->n_pending == 0; i++) /* a draw may change nothing */
            propose(a, draw_layout(s));
        if (rng_chance(&s->rng, 200))
            propose(a, draw_layout(s));
    }
    for (unsigned i = 0; i < s->layout->n_nodes; i++) {
        if (!layout_is_member(s->layout, i) && s->layout->phase == LAYOUT_STABLE &&
            rng_chance(&s->rng, 100))
            sim_node_kill(&s->nodes[i]);
    }
    sim_timer_set(s, t, s->now_us + rng_between(&s->rng, 1, a->gap_us), NULL);
}

void admin_start(struct admin *a)
{
    struct sim *s = a->sim;

    if (s->opts.least_factor == 0)
        return;
    if (a->kills_node)
        sim_node_kill(&s->nodes[rng_below(&s->rng, s->opts.n_nodes)]);
    a->tick.fire = on_tick;
    sim_timer_set(s, &a->tick, s->now_us + rng_below(&s->rng, a->gap_us / 2), NULL);
}

/* --- the end --------------------------------------------------------------------------------- */

bool admin_finish(struct admin *a, struct err *why)
{
    struct sim *s = a->sim;
    uint64_t until_us = s->now_us + FINISH_WITHIN_US;

    if (s->opts.least_factor == 0)
        return true;
    sim_timer_clear(s, &a->tick);
    while (a->n_pending > 0 || has_dead_node(s) || !sim_layout_settled(s)) {
        if (a->n_pending == 0 && s->now_us > until_us) {
            err_set(why, 0, "the change is stuck in epoch %u, %s", s->layout->epoch,
                    layout_phase_name(s->layout->phase));
            return false;
        }
        if (a->n_pending == 0 && s->layout->target == NULL && has_dead_node(s)) {
            struct sim_change c = {0};

            draw_nodes(s, 0, 0, &c);
            propose(a, sim_change_apply(s, &c));
        }
        sim_run(s, FINISH_STEP_US);
    }
    if (a->misled)
        err_set(why, 0, "a proposal was wrongly reported as chosen");
    return !a->misled && sim_layouts_sound(s, why);
}

void admin_assert_finished(struct admin *a, uint64_t seed)
{
    struct err why;

    if (!admin_finish(a, &why))
        fail_msg("seed %" PRIu64 ": %s", seed, why.msg);
}
