/* stores.c - what a node may store and drop, and when it may begin to vote. */
#include "tests/whole/invariants/changes.h"

#include <string.h>

#include "common/base/minmax.h"
#include "tests/whole/invariants/mirror.h"
#include "tests/whole/report/tally.h"

#define TOMBSTONE_REST_MAX_S 600U

/* --- records --- */

static struct block_ref root_of(const struct version *v)
{
    return v != NULL ? v->rec.root : BLOCK_HOLE;
}

static void hold(unsigned node, struct stored_key *k, struct version *v)
{
    blocks_note_root(node, k, root_of(k->copies[node].held), root_of(v));
    k->copies[node].held = v;
    mirror.nodes[node].n_unreadable -= k->copies[node].is_unreadable;
    k->copies[node].is_unreadable = false;
    mirror.nodes[node].changed_us = k->changed_us = vt_now();
    review_key(k);
}

/* While keys move, the old ring's majority will do, since every later PREPARE meets it. */
static void check_restorable(struct version *v, const struct layout *l)
{
    if (l->phase == LAYOUT_MOVING && v->ballot.epoch == l->epoch)
        REQUIRE(DURABLE, is_majority(v->acceptors, replicas_in(l, l->ring, v->key)),
                "repair restores %s, which the old ring has not chosen, of %s",
                show_ballot(v->ballot), show_key(v->key));
    else
        rely_on(v, "repair restores");
}

static void check_accept(unsigned node, struct version *v)
{
    const struct stored_key *k = v->key;
    const struct stored_node *n = &mirror.nodes[node];
    const struct key_copy *c = &k->copies[node];
    uint32_t epoch = v->requests[node].epoch;

    REQUIRE(DURABLE, is_older(c->held, v), "node%u goes back to %s of %s", node,
            show_ballot(v->ballot), show_key(k));
    REQUIRE(RESIZABLE, epoch >= n->served_epoch,
            "node%u serves epoch %u, but stores for epoch %u: %s", node, n->served_epoch, epoch,
            show_key(k));
    REQUIRE(CONSISTENT, v->ballot.counter <= n->floor, "node%u stores %s above its floor: %s", node,
            show_ballot(v->ballot), show_key(k));
    if (!v->requests[node].restores)
        REQUIRE(CONSISTENT, !is_below(v->ballot, c->promised) && v->ballot.epoch == epoch,
                "node%u has promised %s and epoch %u, but accepts %s of %s", node,
                show_ballot(c->promised), epoch, show_ballot(v->ballot), show_key(k));
    else if (n->votes)
        check_restorable(v, layout_at(epoch));
}

static bool has_right_value(const struct store_put *put, const struct version *v,
                            const struct version *held)
{
    if (put->keep)
        return held != NULL && span_eq(held->rec.sums, v->rec.sums);
    return put->file != NULL ||
           (put->value.len == record_flat_size(&v->rec) &&
            (put->value.len == 0 || record_verify(&v->rec, 0, put->value) == 0));
}

void observe_put(const struct vt_machine *m, const struct store_put *put)
{
    unsigned node = node_on(m);
    struct stored_key *k = key_named(put->key);
    struct version *held = k->copies[node].held;
    struct version *v =
        k->class == KEY_TRASH ? entry_with(node, k, put->record) : version_with(k, put->record);

    REQUIRE(DURABLE, has_right_value(put, v, held), "%s stores another value than that of %s: %s",
            m->name, show_ballot(v->ballot), show_key(k));
    if (k->class == KEY_TRASH) { /* its version is no ballot */
        hold(node, k, v);
        return;
    }
    if (k->class == KEY_CATALOG && v->acceptors == 0)
        (void)value_copy(put->keep ? value_span(held->value) : put->value, &v->value);
    if (v != held)
        check_accept(node, v);
    if (is_live(held) && mirror.nodes[node].votes)
        v->deleted_us = vt_now();
    if (k->class == KEY_USER || k->class == KEY_HOME)
        mirror.nodes[node].pause.broken_us = min_u64(mirror.nodes[node].pause.broken_us, vt_now());
    v->acceptors |= NODE_BIT(node);
    mirror.nodes[node].highest_promise =
        max_u64(mirror.nodes[node].highest_promise, v->ballot.counter);
    hold(node, k, v);
}

static void purge(unsigned node, struct version *v)
{
    struct stored_key *k = v->key;
    struct key_copy *c = &k->copies[node];
    uint64_t rest_s = world.tombstone_age_s != 0 ? world.tombstone_age_s : TOMBSTONE_REST_MAX_S;

    REQUIRE(k->class == KEY_SNAPSHOT ? SNAPSHOTS : DURABLE, !is_live(v),
            "node%u drops its live record of %s", node, show_key(k));
    REQUIRE(DURABLE, vt_now() >= max_u64(v->proposed_us, v->deleted_us) + rest_s * VT_S,
            "node%u drops a tombstone before it has rested: %s", node, show_key(k));
    if (is_live(k->chosen) && is_older(k->chosen, v))
        rely_on(v, "a node drops the tombstone");
    check_dispensable(v);
    tally_add(TOPIC_WORLD, "a tombstone dropped amid writes", world.phase == PHASE_FAULTS);
    if (is_older(k->purged, v))
        k->purged = v;
    if (is_below(c->promised, v->ballot))
        c->promised = v->ballot;
}

void observe_drop(const struct vt_machine *m, struct span key)
{
    unsigned node = node_on(m);
    struct stored_key *k = key_named(key);

    if (k->copies[node].held != NULL && !is_transient(k) && !mirror.nodes[node].was_reverted &&
        (owners_in(layout_at(mirror.nodes[node].epoch), k) & NODE_BIT(node)))
        purge(node, k->copies[node].held);
    hold(node, k, NULL);
}

/* --- the node's own state --- */

static void begin_voting(unsigned node)
{
    struct stored_node *n = &mirror.nodes[node];
    struct node_past *past = &mirror.pasts[node];

    REQUIRE(CONSISTENT, n->incarnation > past->incarnation,
            "node%u votes again without a higher incarnation", node);
    REQUIRE(CONSISTENT,
            n->epoch > past->lost_promise.epoch || n->floor >= past->lost_promise.counter,
            "node%u votes again, but has forgotten its promise of %s", node,
            show_ballot(past->lost_promise));
    if (past->incarnation != 0)
        past->recovered_us = vt_now();
    past->incarnation = n->incarnation;
    n->votes = true;
    n->was_reverted = false;
    review_all_keys();
}

void observe_state(const struct vt_machine *m, const char *name, struct span value)
{
    unsigned node = node_on(m);
    struct stored_node *n = &mirror.nodes[node];
    struct cursor c = cursor_of(value);

    if (strcmp(name, "floor") == 0) {
        n->floor = cursor_u64(&c);
        REQUIRE(CONSISTENT, n->floor >= n->highest_promise, "%s lowers its floor below a promise",
                m->name);
    } else if (strcmp(name, "incarnation") == 0) {
        n->incarnation = cursor_u64(&c);
    } else if (strcmp(name, "layout") == 0) {
        (void)cursor_u32(&c); /* its number */
        layouts_note_stored(node, cursor_bytes(&c, cursor_left(&c)));
    } else if (strcmp(name, "recovering") == 0) {
        if (cursor_u8(&c) != 0)
            n->votes = false;
        else if (!n->votes)
            begin_voting(node);
    }
}

/* --- faults --- */

void observe_new_disk(const struct vt_machine *m)
{
    unsigned node = node_on(m);

    mirror.nodes[node] = (struct stored_node){.installed_us = vt_now()};
    mirror.pasts[node].lost_promise = mirror.pasts[node].used_promise;
    for (struct stored_key *k = mirror.keys; k != NULL; k = k->next)
        k->copies[node] =
            (struct key_copy){.imaged = k->copies[node].imaged,
                              .is_image_unreadable = k->copies[node].is_image_unreadable};
    blocks_forget(node);
}

void observe_image(const struct vt_machine *m)
{
    unsigned node = node_on(m);

    mirror.images[node] = mirror.nodes[node];
    for (struct stored_key *k = mirror.keys; k != NULL; k = k->next) {
        k->copies[node].imaged = k->copies[node].held;
        k->copies[node].is_image_unreadable = k->copies[node].is_unreadable;
    }
    blocks_take_image(node);
}

/* The disk says that the node votes, but it must not before it has recovered. */
void observe_revert(const struct vt_machine *m)
{
    unsigned node = node_on(m);
    struct stored_node *n = &mirror.nodes[node];

    observe_new_disk(m);
    n->was_reverted = true;
    n->epoch = mirror.images[node].epoch;
    n->floor = mirror.images[node].floor;
    n->n_unreadable = mirror.images[node].n_unreadable;
    for (struct stored_key *k = mirror.keys; k != NULL; k = k->next) {
        k->copies[node].held = k->copies[node].imaged;
        k->copies[node].is_unreadable = k->copies[node].is_image_unreadable;
    }
    blocks_revert(node);
}

void observe_damaged_record(const struct vt_machine *m, struct span key)
{
    unsigned node = node_on(m);
    struct key_copy *c = &key_named(key)->copies[node];

    mirror.nodes[node].n_unreadable += !c->is_unreadable;
    c->is_unreadable = true;
    key_named(key)->damaged |= NODE_BIT(node);
}
