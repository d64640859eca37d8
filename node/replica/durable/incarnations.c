/* incarnations.c - which life each node of the ring is in, as far as this node knows. */
#include "node/replica/durable/incarnations.h"

#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/limits.h"
#include "common/base/minmax.h"

#define RANDOM_BITS 12u
#define BORN_US_MAX (UINT64_MAX >> RANDOM_BITS)

/* The store's state "recovering". One made before there was such a state is whole. */
enum wholeness {
    WHOLE = 0,
    RECOVERING = 1,
    RENEWING = 2, /* to get a new incarnation, and to recover then */
};

/* What is known of each node; 0: nothing. All but the last are stored, as lists. */
enum column { NEWEST, OVER, FOUNDERS, REPLACING, VOTING, HEARD_US, N_COLUMNS };
static const char *const state_names[] = {"known", "over", "founders", "replacing", "whole"};

/* The nodes that one layout has added. Rows never move, so readers need no lock. */
struct segment {
    struct segment *older;
    unsigned first, end;
    _Atomic uint64_t rows[][N_COLUMNS];
};

struct incarnations {
    struct incarnations_opts opts;
    _Atomic bool recovering, superseded;
    pthread_mutex_t lock; /* for changes, and opts.layout */
    _Atomic(struct segment *) nodes;
    _Atomic uint64_t own;       /* stored as "incarnation" */
    _Atomic uint64_t basis;     /* stored as "basis"; see incarnations_outdated() */
};

/* --- lists of nodes ------------------------------------------------------------------ */

static unsigned n_nodes(const struct incarnations *in)
{
    const struct segment *s = atomic_load(&in->nodes);

    return s != NULL ? s->end : 0;
}

static _Atomic uint64_t *cell(const struct incarnations *in, enum column column, unsigned node)
{
    struct segment *s = atomic_load(&in->nodes);

    while (node < s->first)
        s = s->older;
    return &s->rows[node - s->first][column];
}

int incarnations_follow(struct incarnations *in, const struct layout *l)
{
    unsigned first = n_nodes(in);

    if (l->n_nodes > first) {
        struct segment *s = calloc(1, sizeof(*s) + (l->n_nodes - first) * sizeof(s->rows[0]));

        if (s == NULL)
            return -ENOMEM;
        s->older = in->nodes;
        s->first = first;
        s->end = l->n_nodes;
        in->nodes = s;
    }
    pthread_mutex_lock(&in->lock);
    in->opts.layout = l;
    pthread_mutex_unlock(&in->lock);
    return 0;
}

/*
 * In epoch 0 a node is stored under its id, since another file would number it differently. Later
 * an id may be reused, so the name is a NUL and the u32 number.
 */
#define NUMBER_NAME_LEN 5u
#define NODE_NONE UINT_MAX

static void add_name(struct buf *out, const struct layout *l, unsigned node)
{
    if (l->epoch == 0) {
        buf_bytes16(out, span_str(l->nodes[node].id));
        return;
    }
    buf_u16(out, NUMBER_NAME_LEN);
    buf_u8(out, 0);
    buf_u32(out, node);
}

static unsigned node_named(const struct layout *l, struct span name)
{
    struct cursor c = cursor_of(name);

    if (name.len == NUMBER_NAME_LEN && cursor_u8(&c) == 0)
        return cursor_u32(&c);
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (span_eq(name, span_str(l->nodes[i].id)))
            return i;
    return NODE_NONE;
}

/* Stores a list, with `incarnation` in place of the entry of `node` (NODE_NONE: as it is). */
static int write_list(struct incarnations *in, enum column list, unsigned node,
                      uint64_t incarnation)
{
    const struct layout *l = in->opts.layout;
    struct buf text = {0};
    int err;

    for (unsigned i = 0; i < l->n_nodes; i++) {
        uint64_t v = i == node ? incarnation : atomic_load(cell(in, list, i));

        if (i == in->opts.self || v == 0 || !layout_is_member(l, i))
            continue;
        add_name(&text, l, i);
        buf_u64(&text, v);
    }
    err = text.err;
    if (err == 0)
        err = in->opts.store->ops->state_put(in->opts.store, state_names[list], buf_span(&text));
    buf_fini(&text);
    return err;
}

/* -ENOENT: the store has no such list. */
static int read_list(struct incarnations *in, enum column list)
{
    struct buf text = {0};
    int err = in->opts.store->ops->state_get(in->opts.store, state_names[list], &text);
    struct cursor c = cursor_of(buf_span(&text));

    while (err == 0 && cursor_left(&c) > 0) {
        unsigned node = node_named(in->opts.layout, cursor_bytes16(&c));
        uint64_t v = cursor_u64(&c);

        err = c.err;
        if (err == 0 && node < n_nodes(in))
            atomic_store(cell(in, list, node), v);
    }
    buf_fini(&text);
    return err;
}

static int read_lists(struct incarnations *in)
{
    int err = 0;

    for (enum column list = NEWEST; list < VOTING && err == 0; list++) {
        err = read_list(in, list);
        err = err == -ENOENT ? 0 : err;
    }
    if (err == 0)
        err = read_list(in, VOTING);
    if (err != -ENOENT)
        return err;
    /*
     * An older program wrote it, which did not announce: every life that it knew may have voted. Or
     * the store is new, and knows none. What it hears of from now on is not whole by itself, so the
     * list must be there at the next start.
     */
    for (unsigned i = 0; i < n_nodes(in); i++)
        atomic_store(cell(in, VOTING, i), atomic_load(cell(in, NEWEST, i)));
    return write_list(in, VOTING, NODE_NONE, 0);
}

/* --- one's own ----------------------------------------------------------------------- */

/* Stores a number and, if that succeeds, sets *out to it. */
static int write_number(struct incarnations *in, const char *state, uint64_t v,
                        _Atomic uint64_t *out)
{
    struct buf text = {0};
    int err;

    buf_u64(&text, v);
    err = text.err;
    if (err == 0)
        err = in->opts.store->ops->state_put(in->opts.store, state, buf_span(&text));
    if (err == 0)
        atomic_store(out, v);
    buf_fini(&text);
    return err;
}

/* *out: 0 if the store has none. */
static int read_number(struct incarnations *in, const char *state, uint64_t *out)
{
    struct buf text = {0};
    int err = in->opts.store->ops->state_get(in->opts.store, state, &text);
    struct cursor c = cursor_of(buf_span(&text));

    if (err == -ENOENT) {
        *out = 0;
        err = 0;
    } else if (err == 0) {
        uint64_t v = cursor_u64(&c);

        if (c.err < 0 || cursor_left(&c) > 0 || v == 0)
            err = -EBADMSG;
        else
            *out = v;
    }
    buf_fini(&text);
    return err;
}

static int write_wholeness(struct incarnations *in, enum wholeness w)
{
    uint8_t byte = (uint8_t)w;

    return in->opts.store->ops->state_put(in->opts.store, "recovering", span_of(&byte, 1));
}

static int read_wholeness(struct incarnations *in, enum wholeness *out)
{
    struct buf text = {0};
    int err = in->opts.store->ops->state_get(in->opts.store, "recovering", &text);

    if (err == -ENOENT) {
        *out = WHOLE;
        err = 0;
    } else if (err == 0 && (text.len != 1 || text.data[0] > RENEWING)) {
        err = -EBADMSG;
    } else if (err == 0) {
        *out = (enum wholeness)text.data[0];
    }
    buf_fini(&text);
    return err;
}

/*
 * The time at which the store was made orders its incarnation behind those that the node had
 * before. If the clock went back meanwhile, and the others know a higher one, the store gets
 * another, above that.
 */
static int make_own(struct incarnations *in, uint64_t than)
{
    uint64_t random = hash_fmix64(in->opts.seed ^ than) >> (64 - RANDOM_BITS);
    uint64_t born = in->opts.born_us < BORN_US_MAX ? in->opts.born_us : BORN_US_MAX;

    if (born <= than >> RANDOM_BITS)
        born = (than >> RANDOM_BITS) + 1;
    if (born > BORN_US_MAX)
        return -ERANGE;
    return write_number(in, "incarnation", born << RANDOM_BITS | random | 1, &in->own);
}

/*
 * A crash between the steps leaves the store without an incarnation, or RENEWING. Either way the
 * next start begins again.
 */
static int open_own(struct incarnations *in)
{
    enum wholeness w = WHOLE;
    uint64_t own = 0, basis = 0;
    int err = read_wholeness(in, &w);
    bool renew;

    if (err == 0)
        err = read_number(in, "incarnation", &own);
    if (err == 0)
        err = read_number(in, "basis", &basis);
    if (err < 0)
        return err;
    renew = own == 0 || in->opts.distrusted || w == RENEWING;
    in->recovering = renew || w == RECOVERING;
    in->own = own;
    in->basis = basis;
    if (renew && w == WHOLE && own != 0)
        err = write_number(in, "basis", in->opts.blank ? UINT64_MAX : own, &in->basis);
    if (renew && err == 0 && w != RENEWING)
        err = write_wholeness(in, RENEWING);
    if (renew && err == 0)
        err = make_own(in, own);
    if (renew && err == 0)
        err = write_wholeness(in, RECOVERING);
    return err;
}

int incarnations_open(const struct incarnations_opts *opts, struct incarnations **out,
                      struct err *err)
{
    struct incarnations *in = calloc(1, sizeof(*in));
    int ret;

    if (in == NULL)
        return err_set(err, -ENOMEM, "no memory for the incarnations");
    in->opts = *opts;
    pthread_mutex_init(&in->lock, NULL);
    ret = incarnations_follow(in, opts->layout);
    if (ret == 0)
        ret = read_lists(in);
    if (ret == 0)
        ret = open_own(in);
    if (ret < 0) {
        incarnations_close(in);
        return err_set(err, ret, "cannot read or make the incarnation of this store: %s",
                       strerror(-ret));
    }
    *out = in;
    return 0;
}

void incarnations_close(struct incarnations *in)
{
    if (in == NULL)
        return;
    for (struct segment *s = in->nodes, *older; s != NULL; s = older) {
        older = s->older;
        free(s);
    }
    pthread_mutex_destroy(&in->lock);
    free(in);
}

bool incarnations_recovering(const struct incarnations *in)
{
    return atomic_load(&in->recovering);
}

int incarnations_renew(struct incarnations *in, uint64_t than)
{
    int err;

    pthread_mutex_lock(&in->lock);
    if (in->recovering)
        err = make_own(in, than > in->own ? than : in->own);
    else
        err = -EINVAL;
    pthread_mutex_unlock(&in->lock);
    return err;
}

int incarnations_announce(struct incarnations *in)
{
    int err;

    pthread_mutex_lock(&in->lock);
    err = write_number(in, "basis", in->own, &in->basis);
    pthread_mutex_unlock(&in->lock);
    return err;
}

bool incarnations_outdated(const struct incarnations *in, uint64_t whole)
{
    uint64_t basis = atomic_load(&in->basis);

    return basis != 0 && whole > basis && whole != atomic_load(&in->own);
}

uint64_t incarnations_of_data(const struct incarnations *in)
{
    return incarnations_recovering(in) ? atomic_load(&in->basis) : atomic_load(&in->own);
}

void incarnations_supersede(struct incarnations *in)
{
    pthread_mutex_lock(&in->lock);
    /* If this is not stored, the next start says HELLO under the higher number once more. */
    if (in->recovering && write_number(in, "incarnation", in->basis, &in->own) < 0)
        atomic_store(&in->own, in->basis);
    atomic_store(&in->superseded, true);
    pthread_mutex_unlock(&in->lock);
}

bool incarnations_superseded(const struct incarnations *in)
{
    return atomic_load(&in->superseded);
}

int incarnations_recovered(struct incarnations *in)
{
    int err = -EINVAL;

    pthread_mutex_lock(&in->lock);
    if (in->recovering)
        err = write_wholeness(in, WHOLE);
    if (err == 0)
        atomic_store(&in->recovering, false);
    pthread_mutex_unlock(&in->lock);
    return err;
}

int incarnations_found(struct incarnations *in, const struct founder *others, unsigned n)
{
    int err = 0;

    if (!incarnations_recovering(in))
        return -EINVAL;
    pthread_mutex_lock(&in->lock);
    for (unsigned i = 0; i < n && err == 0; i++) {
        if (others[i].node >= n_nodes(in))
            err = -EINVAL;
        else
            atomic_store(cell(in, FOUNDERS, others[i].node), others[i].incarnation);
    }
    if (err == 0)
        err = write_list(in, FOUNDERS, NODE_NONE, 0);
    pthread_mutex_unlock(&in->lock);
    return err < 0 ? err : incarnations_recovered(in);
}

/* --- the other nodes ----------------------------------------------------------------- */

uint64_t incarnations_get(const struct incarnations *in, unsigned node)
{
    uint64_t newest;

    if (node == in->opts.self)
        return atomic_load(&in->own);
    newest = atomic_load(cell(in, NEWEST, node));
    if (newest <= atomic_load(cell(in, OVER, node)))
        newest = 0;
    return max_u64(newest, incarnations_whole(in, node));
}

uint64_t incarnations_whole(const struct incarnations *in, unsigned node)
{
    return atomic_load(cell(in, VOTING, node));
}

uint64_t incarnations_highest(const struct incarnations *in, unsigned node)
{
    return max_u64(max_u64(atomic_load(cell(in, NEWEST, node)), atomic_load(cell(in, OVER, node))),
                   incarnations_whole(in, node));
}

bool incarnations_cofounder(const struct incarnations *in, unsigned node, uint64_t incarnation)
{
    return incarnation != 0 && atomic_load(cell(in, FOUNDERS, node)) == incarnation &&
           incarnations_get(in, node) <= incarnation;
}

/* Stores an incarnation in a list, durably. The lock is held. */
static int note(struct incarnations *in, enum column list, unsigned node, uint64_t incarnation)
{
    int err = write_list(in, list, node, incarnation);

    if (err == 0)
        atomic_store(cell(in, list, node), incarnation);
    return err;
}

int incarnations_learn(struct incarnations *in, unsigned node, uint64_t incarnation, bool is_whole)
{
    int err = 0;

    if (node >= n_nodes(in) || node == in->opts.self)
        return -EINVAL;
    if (incarnation <= (is_whole ? incarnations_whole(in, node) : incarnations_highest(in, node)))
        return 0;
    pthread_mutex_lock(&in->lock);
    if (incarnation > incarnations_highest(in, node)) {
        err = note(in, NEWEST, node, incarnation);
        if (err == 0)
            atomic_store(cell(in, HEARD_US, node), 0);
    }
    if (err == 0 && is_whole && incarnation > incarnations_whole(in, node)) {
        if (incarnations_whole(in, node) != 0)
            err = note(in, REPLACING, node, incarnation);
        if (err == 0)
            err = note(in, VOTING, node, incarnation);
    }
    pthread_mutex_unlock(&in->lock);
    return err;
}

bool incarnations_has_replacement(const struct incarnations *in, unsigned node)
{
    return node < n_nodes(in) && atomic_load(cell(in, REPLACING, node)) != 0;
}

int incarnations_clear_replacement(struct incarnations *in, unsigned node, uint64_t incarnation)
{
    int err = 0;

    pthread_mutex_lock(&in->lock);
    if (incarnations_has_replacement(in, node) &&
        atomic_load(cell(in, REPLACING, node)) <= incarnation)
        err = note(in, REPLACING, node, 0);
    pthread_mutex_unlock(&in->lock);
    return err;
}

/*
 * A lower life votes, and the newest never announced that it would. After it has been silent for a
 * while, the newest is taken to have ended, and is no longer named. Should it live after all, it is
 * told a number above its own, which nobody has, and begins again above that. A failure to store
 * this is ignored: the next HELLO tries again.
 */
static void give_up(struct incarnations *in, unsigned node, uint64_t now_us)
{
    uint64_t newest, heard_us;

    pthread_mutex_lock(&in->lock);
    newest = atomic_load(cell(in, NEWEST, node));
    heard_us = atomic_load(cell(in, HEARD_US, node));
    if (newest > max_u64(atomic_load(cell(in, OVER, node)), incarnations_whole(in, node))) {
        if (heard_us == 0)
            atomic_store(cell(in, HEARD_US, node), now_us);
        else if (now_us >= heard_us + INCARNATION_SILENT_US && newest < UINT64_MAX)
            (void)note(in, OVER, node, newest + 1);
    }
    pthread_mutex_unlock(&in->lock);
}

int incarnations_on_hello(struct incarnations *in, unsigned node, uint64_t incarnation,
                          enum node_state state, uint64_t now_us)
{
    int err = incarnations_learn(in, node, incarnation, state == NODE_WHOLE);

    if (err == 0 && incarnation == atomic_load(cell(in, NEWEST, node)))
        atomic_store(cell(in, HEARD_US, node), now_us);
    if (err == 0 && state == NODE_ANNOUNCING && incarnation == incarnations_highest(in, node))
        err = incarnations_learn(in, node, incarnation, true);
    if (err == 0 && state == NODE_WHOLE && incarnation < incarnations_get(in, node))
        give_up(in, node, now_us);
    return err;
}
