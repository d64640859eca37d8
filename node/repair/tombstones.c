/*
 * tombstones.c - takes candidates through the steps to being dropped:
 *
 *   1. client_mend() sees that all replicas hold the tombstone, or nothing. An empty replica
 *      would still accept an older value, and repair could relay that from one to the next for any
 *      length of time. So if there is one, PREPARE under the tombstone's version fences them all.
 *   2. It rests, by the monotonic clock, for far longer than any message lives that could still
 *      bring something older.
 *   3. It is seen again, the very same.
 *   4. DROP goes to all replicas. Each promises, durably, to accept nothing up to the tombstone's
 *      version, and then forgets it.
 *
 * All steps lie in one stable epoch: at other times a node outside the key's replicas may hold an
 * older value.
 *
 * The scrub brings old aliases, vestiges and records with an intent. These only get a READ, which
 * removes those that no longer count.
 *
 * If anything goes wrong the candidate is discarded; a later pass or comparison finds it again.
 */
#include "node/repair/tombstones.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/hash_table.h"

#define CANDIDATES_MAX 65536u
#define CANDIDATES_LEN_MAX (16u << 20) /* of their keys */
#define PARALLEL 2u

struct candidate {
    struct tombstones *all;
    struct list link; /* in fresh, resting or active */
    struct hash_link by_key;
    const struct layout *layout;
    struct ballot version;
    uint64_t due_us; /* while it rests */
    bool rested;
    struct op *op;
    /* The fence of step 1, or the DROP of step 4: */
    unsigned n_asked, n_confirmed;
    struct op **asks; /* by replica; NULL: ended */
    size_t key_len;
    uint8_t key[];
};

struct drop_leg {
    struct candidate *c;
    unsigned i;
};

struct tombstones {
    const struct repair_part *part;
    struct list fresh, resting, active; /* resting: by due_us, as they came */
    struct hash_table by_key;
    _Atomic unsigned n;
    _Atomic size_t keys_len;
    unsigned n_active;
    struct timer timer;
    uint64_t n_dropped;
};

static void tombstones_pump(struct tombstones *t);

static struct candidate *candidate_of(struct list *link)
{
    return container_of(link, struct candidate, link);
}

static struct span key_of(const struct candidate *c)
{
    return span_of(c->key, c->key_len);
}

static void candidate_free(struct candidate *c)
{
    c->all->n--;
    c->all->keys_len -= c->key_len;
    list_remove(&c->link);
    hash_table_remove(&c->all->by_key, &c->by_key);
    free(c->asks);
    free(c);
}

/* Call this last: the work may be over, and all be freed. */
static void candidate_leave(struct candidate *c, bool rests)
{
    struct tombstones *t = c->all;
    struct work *work = t->part->work;

    c->op = NULL;
    t->n_active--;
    if (rests && !work->stopped) {
        c->due_us = repair_now_us(t->part) + tombstones_rest_us(t->part->opts->tombstone_age_us);
        list_move(&t->resting, &c->link);
    } else {
        candidate_free(c);
    }
    if (!work->stopped) {
        tombstones_pump(t);
        t->part->changed(t->part->arg);
    }
    work_end(work);
}

/* --- fencing and dropping --------------------------------------------------------------------- */

static void on_response(void *arg, struct ask_result *res)
{
    struct drop_leg *leg = arg;
    struct candidate *c = leg->c;
    struct tombstones *t = c->all;
    bool all;

    c->asks[leg->i] = NULL;
    free(leg);
    /* A replica that refuses the fence has promised at least as much already. */
    c->n_confirmed += res->err == 0 && (!c->rested || res->answer->kind == ANS_ACCEPTED);
    if (--c->n_asked > 0)
        return;
    all = c->n_confirmed == ring_n_replicas(c->layout->ring);
    free(c->asks);
    c->asks = NULL;
    t->n_dropped += all && c->rested;
    candidate_leave(c, all && !c->rested);
}

static void candidate_ask(struct candidate *c, unsigned i, unsigned node)
{
    struct message m = {
        .kind = c->rested ? MSG_DROP : MSG_PREPARE, .key = key_of(c), .ballot = c->version};
    struct ask_args args = {
        .node = node, .m = &m, .layout = c->layout, .timeout_ms = REPAIR_TIMEOUT_MS};
    struct drop_leg *leg = malloc(sizeof(*leg));

    if (leg == NULL)
        return;
    *leg = (struct drop_leg){c, i};
    c->asks[i] = client_ask(c->all->part->opts->client, &args, on_response, leg);
    if (c->asks[i] == NULL)
        free(leg);
    else
        c->n_asked++;
}

/* Sends the fence to all replicas, or DROP after the rest. False: nobody could be asked. */
static bool candidate_ask_all(struct candidate *c)
{
    const struct ring *ring = c->layout->ring;
    const unsigned *replicas = ring_replicas(ring, key_of(c));

    c->n_confirmed = 0;
    c->asks = calloc(ring_n_replicas(ring), sizeof(struct op *));
    if (c->asks == NULL)
        return false;
    for (unsigned i = 0; i < ring_n_replicas(ring); i++)
        candidate_ask(c, i, replicas[i]);
    return c->n_asked > 0;
}

/* --- looking at it ---------------------------------------------------------------------------- */

static void on_read(void *arg, struct read_result *res)
{
    (void)res;
    candidate_leave(arg, false);
}

static void candidate_read(struct candidate *c)
{
    struct read_args args = {
        .key = key_of(c), .timeout_ms = REPAIR_TIMEOUT_MS, .resort = RESORT_TO_NOTHING};

    c->op = client_read(c->all->part->opts->client, &args, on_read, c);
    if (c->op == NULL)
        candidate_leave(c, false);
}

static void on_seen(void *arg, struct mend_result *res)
{
    struct candidate *c = arg;
    bool held = res->err == 0 && res->old_tombstone && ballot_cmp(res->version, c->version) == 0 &&
                c->layout == repair_layout(c->all->part);

    c->op = NULL;
    if (res->err == 0 && !(res->flags & RECORD_TOMBSTONE) && !c->all->part->work->stopped)
        candidate_read(c);
    else if (held && !c->rested && res->n_empty == 0)
        candidate_leave(c, true);
    else if (!held || c->all->part->work->stopped || !candidate_ask_all(c))
        candidate_leave(c, false);
}

static bool candidate_see(struct candidate *c)
{
    const struct repair_opts *opts = c->all->part->opts;
    struct mend_args args = {
        .key = key_of(c),
        .old_counter = repair_old_counter_for(opts, key_of(c)),
        .timeout_ms = REPAIR_TIMEOUT_MS,
    };

    c->op = client_mend(opts->client, &args, on_seen, c);
    return c->op != NULL;
}

static struct candidate *tombstones_next(struct tombstones *t, uint64_t now)
{
    struct candidate *c;

    if (!list_empty(&t->resting)) {
        c = candidate_of(t->resting.next);
        if (c->due_us <= now) {
            c->rested = true;
            return c;
        }
    }
    return list_empty(&t->fresh) ? NULL : candidate_of(t->fresh.next);
}

static void tombstones_pump(struct tombstones *t)
{
    const struct repair_part *part = t->part;
    uint64_t now = repair_now_us(part);
    struct candidate *c;

    if (part->work->stopped)
        return;
    while (t->n_active < PARALLEL && (c = tombstones_next(t, now)) != NULL) {
        if (part->pace->next_us > now) {
            repair_timer_set(part, &t->timer, part->pace->next_us);
            return;
        }
        if (c->layout != repair_layout(part) || !candidate_see(c)) {
            candidate_free(c);
            continue;
        }
        pace_take(part->pace, now);
        list_move(&t->active, &c->link);
        t->n_active++;
        work_begin(part->work);
    }
    if (t->n_active < PARALLEL && !list_empty(&t->resting))
        repair_timer_set(part, &t->timer, candidate_of(t->resting.next)->due_us);
}

static void on_timer(struct timer *timer)
{
    tombstones_pump(container_of(timer, struct tombstones, timer));
}

void tombstones_add(struct tombstones *t, struct span key, struct ballot version)
{
    uint64_t hash = hash_xxh3(key);
    const struct layout *l = repair_layout(t->part);
    struct candidate *c;

    if (t->part->work->stopped || l->phase != LAYOUT_STABLE || t->n >= CANDIDATES_MAX ||
        t->keys_len + key.len > CANDIDATES_LEN_MAX)
        return;
    for (struct hash_link *at = NULL; (at = hash_table_find(&t->by_key, hash, at)) != NULL;) {
        if (span_eq(key_of(container_of(at, struct candidate, by_key)), key))
            return;
    }
    c = calloc(1, sizeof(*c) + key.len);
    if (c == NULL)
        return;
    c->all = t;
    c->layout = l;
    c->version = version;
    c->key_len = key.len;
    memcpy(c->key, key.data, key.len);
    t->n++;
    t->keys_len += key.len;
    list_init(&c->link);
    list_insert(&t->fresh, &c->link);
    hash_table_add(&t->by_key, &c->by_key, hash);
    tombstones_pump(t);
}

bool tombstones_has_room(const struct tombstones *t)
{
    return t->n < CANDIDATES_MAX / 2 && t->keys_len < CANDIDATES_LEN_MAX / 2;
}

uint64_t tombstones_n_dropped(const struct tombstones *t)
{
    return t->n_dropped;
}

/* --- life ------------------------------------------------------------------------------------- */

int tombstones_new(const struct repair_part *part, struct tombstones **out)
{
    struct tombstones *t = calloc(1, sizeof(*t));

    if (t == NULL)
        return -ENOMEM;
    t->part = part;
    t->timer.fire = on_timer;
    list_init(&t->fresh);
    list_init(&t->resting);
    list_init(&t->active);
    *out = t;
    return 0;
}

static void free_all(struct list *candidates)
{
    while (!list_empty(candidates))
        candidate_free(candidate_of(candidates->next));
}

void tombstones_free(struct tombstones *t)
{
    if (t == NULL)
        return;
    free_all(&t->fresh);
    free_all(&t->resting);
    free(t);
}

void tombstones_stop(struct tombstones *t)
{
    repair_timer_clear(t->part, &t->timer);
    for (struct list *at = t->active.next; at != &t->active; at = at->next) {
        struct candidate *c = candidate_of(at);

        op_cancel(c->op);
        for (unsigned i = 0; c->asks != NULL && i < ring_n_replicas(c->layout->ring); i++)
            op_cancel(c->asks[i]);
    }
}
