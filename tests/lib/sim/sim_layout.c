/*
 * sim_layout.c - watches which layouts the processes adopt. The first of each epoch counts as
 * chosen, and the nodes that it adds are started.
 */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/lib/sim/sim.h"

#define JOIN_WITHIN_US 10000u

/* --- checks ---------------------------------------------------------------------------------- */

bool sim_was_chosen(const struct sim *s, const struct layout *l)
{
    struct buf encoded = {0};
    bool same;

    layout_encode(&encoded, l);
    same =
        l->epoch <= s->layout->epoch && span_eq(buf_span(&encoded), buf_span(&s->chosen[l->epoch]));
    buf_fini(&encoded);
    return same;
}

bool sim_node_has_foreign_keys(struct sim_node *n)
{
    struct store *inside = sim_disk_inside(n->disk);
    const struct store_ops *ops = inside->ops;
    struct store_iter *it;
    bool found = false;

    if (ops->iter_new(inside, &it) < 0)
        abort();
    for (ops->iter_seek(it, span_of(NULL, 0)); ops->iter_valid(it); ops->iter_next(it))
        found |= !layout_is_replica(n->sim->layout, ops->iter_key(it), n->index);
    ops->iter_free(it);
    return found;
}

/* A reverted store brings erased keys back. Its node must drop them before it votes again. */
static bool may_have_erased_keys(const struct sim_node *n)
{
    return n->n_reverts > 0 && sim_node_recovering(n);
}

static void check_erased(struct sim *s)
{
    for (unsigned i = 0; s->layout->phase == LAYOUT_STABLE && i < s->layout->n_nodes; i++) {
        if (layout_is_member(s->layout, i) && !may_have_erased_keys(&s->nodes[i]) &&
            sim_node_has_foreign_keys(&s->nodes[i]))
            err_set(&s->unsound, 0, "node %u has a key of others in the stable epoch %u", i,
                    s->layout->epoch);
    }
}

bool sim_layouts_sound(struct sim *s, struct err *why)
{
    check_erased(s);
    *why = s->unsound;
    return why->msg[0] == '\0';
}

static bool has_proposal(struct sim_node *n)
{
    struct record_copy rec = {0};
    struct buf value = {0};
    struct layout *l = NULL;
    struct err why;
    bool has = sim_disk_get(n->disk, LAYOUT_KEY, &rec, &value) &&
               layout_decode(buf_span(&value), &l, &why) == 0 && l->epoch > n->sim->layout->epoch;

    layout_free(l);
    record_copy_fini(&rec);
    buf_fini(&value);
    return has;
}

bool sim_layout_settled(struct sim *s)
{
    if (s->layout->phase != LAYOUT_STABLE)
        return false;
    for (struct sim_node *n = s->nodes; n < s->nodes + s->opts.n_nodes; n++) {
        if (layout_is_member(s->layout, n->index) &&
            (n->replica == NULL || n->view.epoch != s->layout->epoch || has_proposal(n)))
            return false;
    }
    return true;
}

/* --- views ----------------------------------------------------------------------------------- */

static void count_step(struct sim_steps *steps, const struct layout *from, const struct layout *to)
{
    steps->n_epochs++;
    steps->n_overlapped += from->phase == LAYOUT_CLEANUP && to->target != NULL;
    if (from->target != NULL && to->target == NULL)
        ++*(to->aborted ? &steps->n_aborted : &steps->n_finished);
}

static void choose(struct sim *s, const struct layout *l)
{
    assert(l->epoch < SIM_EPOCHS_MAX && l->n_nodes <= s->n_nodes_max);
    count_step(&s->steps, s->layout, l);
    layout_encode(&s->chosen[l->epoch], l);
    if (membership_adopt(s->newest, buf_span(&s->chosen[l->epoch])) != 1)
        abort();
    s->layout = membership_layout(s->newest);
    s->ring = s->layout->ring;
    sim_trace_layout(s);
    while (s->opts.n_nodes < l->n_nodes) {
        struct sim_node *n = &s->nodes[s->opts.n_nodes];

        sim_node_init(n, s, s->opts.n_nodes++);
        sim_timer_set(s, &n->restart, s->now_us + rng_below(&s->rng, JOIN_WITHIN_US), NULL);
    }
    check_erased(s);
}

static void on_adopted(struct membership_watcher *w)
{
    struct sim_view *v = container_of(w, struct sim_view, watcher);
    const struct layout *l = membership_layout(v->membership);
    struct sim *s = v->sim;

    s->steps.n_skips += l->epoch > v->epoch + 1;
    v->epoch = l->epoch;
    if (v->prober != NULL)
        prober_follow(v->prober);
    if (l->epoch == s->layout->epoch + 1)
        choose(s, l);
    else if (!sim_was_chosen(s, l))
        err_set(&s->unsound, 0, "epoch %u has two layouts", l->epoch);
}

void sim_view_init(struct sim_view *v, struct sim *s, uint32_t epoch)
{
    *v = (struct sim_view){.sim = s, .epoch = epoch, .watcher.changed = on_adopted};
    if (membership_new(s->first, &v->membership) < 0 ||
        (epoch > 0 && membership_adopt(v->membership, buf_span(&s->chosen[epoch])) != 1))
        abort();
    membership_watch(v->membership, &v->watcher);
}

void sim_view_fini(struct sim_view *v)
{
    if (v->membership != NULL)
        membership_unwatch(v->membership, &v->watcher);
    membership_free(v->membership);
    v->membership = NULL;
}

/* --- changes --------------------------------------------------------------------------------- */

struct node_change *sim_change_node(struct sim_change *c, enum node_action action, unsigned node)
{
    unsigned i = c->change.n_nodes++;

    assert(i < SIM_CHANGE_NODES_MAX);
    (void)snprintf(c->ids[i], sizeof c->ids[i], "node-%02u", node + 1);
    (void)snprintf(c->addrs[i], sizeof c->addrs[i], "node-%02u:1", node + 1);
    c->nodes[i] = (struct node_change){
        .action = action, .id = c->ids[i], .addr = action == NODE_ADD ? c->addrs[i] : NULL};
    return &c->nodes[i];
}

struct layout *sim_change_apply(const struct sim *s, struct sim_change *c)
{
    struct layout *next;
    struct err why;

    c->change.cluster = SIM_CLUSTER_ID;
    c->change.nodes = c->nodes;
    return layout_begin(s->layout, &c->change, &next, &why) == 0 ? next : NULL;
}
