/*
 * cuts.c - PAUSE, RESUME and VIEW.
 *
 *   PAUSE --> paused --RESUME in time--> open --RESUME renews the lease--> open
 *
 * A view ends when its pause or lease runs out, and with a RESUME that lacks its token. The token
 * keeps a late copy of a PAUSE, which opens a view of a later moment, from passing for the first.
 *
 * A node whose journals hold a batch does not pause. A committed batch is on a majority until it
 * is whole, so no cut shows a part of one. Each PAUSE also *holds* back new batches, or the
 * coordinator's next attempt would only meet the next.
 *
 * Lock order: all slots, the table. A view's own lock is taken with neither.
 */
#include "node/replica/cuts.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "common/proto/links.h"
#include "common/proto/snapshot/view_page.h"
#include "node/replica/replica_impl.h"
#include "node/replica/scan.h"

#define VIEWS_MAX 16u
#define ENDED_MAX 16u
#define PAUSE_US (CUT_PAUSE_MS * UINT64_C(1000))
#define LEASE_US (CUT_LEASE_MS * UINT64_C(1000))
/* Tokens other than an admin's get half of the views, and this part of the time. */
#define GUEST_TIME_SHARE 5u
#define HOLD_US 500000u              /* from a PAUSE; the next attempt comes sooner */
#define HOLD_MAX_US 4000000u         /* over all attempts */
#define URGENT_MS (2 * CUT_PAUSE_MS) /* a batch with no more time left is not held back */
#define PAGE_LEN_MAX (256u << 10)
#define WALK_MAX 8192u /* keys that one page looks at: some 5 ms */

enum view_state { VIEW_PAUSED, VIEW_OPEN };

struct view {
    _Atomic unsigned refs;
    uint64_t cut, token, opened_us;
    bool of_guest;
    const struct layout *layout; /* says which keys were this node's */
    enum view_state state;       /* under the table's lock, like the next */
    uint64_t expiry_us;
    pthread_mutex_t lock; /* for `it` */
    struct store_iter *it;
};

struct cuts {
    struct replica *r;
    _Atomic uint64_t paused_until_us, held_until_us;
    pthread_mutex_t lock; /* guards all below; n may be read without it */
    struct view *views[VIEWS_MAX];
    _Atomic unsigned n;
    uint64_t n_opened;
    uint64_t guests_wait_until_us;
    uint64_t held_since_us;
    uint64_t ended[ENDED_MAX]; /* the last cuts, whose PAUSE may yet arrive */
    unsigned n_ended;
};

static void view_unref(struct cuts *c, struct view *v)
{
    if (v == NULL || atomic_fetch_sub(&v->refs, 1) > 1)
        return;
    c->r->opts.store->ops->iter_free(v->it);
    pthread_mutex_destroy(&v->lock);
    free(v);
}

/* --- the table -------------------------------------------------------------------------------- */

static struct view *find_locked(const struct cuts *c, uint64_t cut)
{
    for (unsigned i = 0; i < c->n; i++)
        if (c->views[i]->cut == cut)
            return c->views[i];
    return NULL;
}

static void update_pause_locked(struct cuts *c)
{
    uint64_t until_us = 0;

    for (unsigned i = 0; i < c->n; i++)
        if (c->views[i]->state == VIEW_PAUSED)
            until_us = max_u64(until_us, c->views[i]->expiry_us);
    atomic_store(&c->paused_until_us, until_us);
}

static void end_pause_locked(struct cuts *c, struct view *v)
{
    if (v->state == VIEW_PAUSED && v->of_guest)
        c->guests_wait_until_us =
            v->opened_us +
            GUEST_TIME_SHARE * (min_u64(replica_now_us(c->r), v->expiry_us) - v->opened_us);
    v->state = VIEW_OPEN;
    update_pause_locked(c);
}

/* The caller gets the table's reference. */
static void remove_locked(struct cuts *c, struct view *v)
{
    unsigned i = 0;

    end_pause_locked(c, v);
    while (c->views[i] != v)
        i++;
    c->views[i] = c->views[--c->n];
}

static void close_expired(struct cuts *c, uint64_t at_us)
{
    struct view *expired[VIEWS_MAX];
    unsigned n = 0;

    pthread_mutex_lock(&c->lock);
    for (unsigned i = c->n; i-- > 0;) {
        if (c->views[i]->expiry_us <= at_us) {
            expired[n] = c->views[i];
            remove_locked(c, expired[n++]);
        }
    }
    pthread_mutex_unlock(&c->lock);
    while (n > 0)
        view_unref(c, expired[--n]);
}

void cuts_expire(struct cuts *c)
{
    close_expired(c, replica_now_us(c->r));
}

bool cuts_hold_blocks(const struct cuts *c)
{
    return c->n > 0;
}

int cuts_new(struct replica *r, struct cuts **out)
{
    struct cuts *c = calloc(1, sizeof(*c));

    if (c == NULL)
        return -ENOMEM;
    c->r = r;
    pthread_mutex_init(&c->lock, NULL);
    *out = c;
    return 0;
}

void cuts_free(struct cuts *c)
{
    if (c == NULL)
        return;
    close_expired(c, UINT64_MAX);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

/* --- pausing ---------------------------------------------------------------------------------- */

static int refuse_until(struct replica_request *rq, uint64_t until_us)
{
    if (until_us == 0 || replica_now_us(rq->r) >= until_us)
        return 0;
    return request_fail(rq, -EAGAIN, "paused for a snapshot or backup");
}

static bool brings_batch(const struct message *m)
{
    return key_class_of(m->key) == KEY_JOURNAL && record_is_live(&m->record);
}

int cuts_check_unpaused(struct replica_request *rq)
{
    enum key_class class = key_class_of(rq->m.key);
    bool is_paused = class == KEY_USER || class == KEY_HOME || brings_batch(&rq->m);

    return is_paused ? refuse_until(rq, rq->r->cuts->paused_until_us) : 0;
}

/*
 * With a batch here, be it a stale or an unchosen one, cuts wait for the writer to get on. They may
 * also be waiting for this batch on another node, so it passes before its writer's time runs out.
 */
int cuts_check_unheld(struct replica_request *rq, const struct record *present)
{
    bool is_held = brings_batch(&rq->m) && !record_is_live(present) && rq->m.budget_ms > URGENT_MS;

    return is_held ? refuse_until(rq, rq->r->cuts->held_until_us) : 0;
}

/* Cuts that fail, and those of guests, hold batches back for their share of the time at most. */
static void hold_batches_locked(struct cuts *c)
{
    uint64_t now_us = replica_now_us(c->r), until_us = c->held_until_us;

    if (now_us >= c->held_since_us + GUEST_TIME_SHARE * (until_us - c->held_since_us))
        c->held_since_us = until_us = now_us;
    if (now_us <= until_us)
        c->held_until_us = min_u64(now_us + HOLD_US, c->held_since_us + HOLD_MAX_US);
}

static void release_batches_locked(struct cuts *c, const struct view *v)
{
    c->held_until_us = min_u64(c->held_until_us, replica_now_us(c->r));
    if (!v->of_guest)
        c->held_since_us = c->held_until_us;
}

/* 0, or -ECANCELED if the view has a journal that holds a batch, or may. */
static int check_journals(struct replica_request *rq, struct store_iter *it)
{
    const struct store_ops *ops = rq->r->opts.store->ops;
    struct span prefix = key_rules(KEY_JOURNAL)->prefix;
    struct record rec;

    for (ops->iter_seek(it, prefix);
         ops->iter_valid(it) && span_has_prefix(ops->iter_key(it), prefix); ops->iter_next(it)) {
        struct span key = ops->iter_key(it);

        if (layout_is_replica(rq->layout, key, rq->r->opts.self) &&
            (record_decode(ops->iter_record(it), key, &rec) < 0 || record_is_live(&rec)))
            return request_fail(rq, -ECANCELED, "a write-behind mount's batch is not stored yet");
    }
    if (!ops->iter_valid(it) && ops->iter_err(it) < 0)
        return request_fail(rq, -ECANCELED, "its journals cannot be read");
    return 0;
}

static bool is_guest(const struct replica_request *rq)
{
    return rq->scope != NULL && rq->scope->role != ROLE_ADMIN;
}

/* Refusals are no 503, which would make the client doubt the node. */
static int admit_locked(struct cuts *c, struct replica_request *rq)
{
    for (unsigned i = 0; i < ENDED_MAX; i++)
        if (c->ended[i] == rq->m.cut)
            return request_fail(rq, -ENOENT, "the cut has ended");
    if (c->n >= (is_guest(rq) ? VIEWS_MAX / 2 : VIEWS_MAX))
        return request_fail(rq, -ECANCELED, "too many snapshots and backups are under way");
    if (is_guest(rq) && replica_now_us(c->r) < c->guests_wait_until_us)
        return request_fail(rq, -ECANCELED, "it has just paused for another backup");
    return 0;
}

static int open_locked(struct cuts *c, struct replica_request *rq, struct view **out)
{
    struct store *s = c->r->opts.store;
    struct view *v = calloc(1, sizeof(*v));
    int err = v != NULL ? s->ops->view_new(s, &v->it) : -ENOMEM;

    if (err < 0) {
        free(v);
        return request_fail(rq, err, "cannot open a view of the store: %s", strerror(-err));
    }
    hold_batches_locked(c);
    if (check_journals(rq, v->it) < 0) {
        s->ops->iter_free(v->it);
        free(v);
        return rq->err;
    }
    v->refs = 1;
    v->cut = rq->m.cut;
    v->token = hash_fmix64(c->r->opts.seed + ++c->n_opened) | 1;
    v->of_guest = is_guest(rq);
    v->layout = rq->layout;
    v->opened_us = replica_now_us(c->r);
    v->expiry_us = v->opened_us + PAUSE_US;
    pthread_mutex_init(&v->lock, NULL);
    if (v->of_guest)
        c->guests_wait_until_us = v->opened_us + GUEST_TIME_SHARE * PAUSE_US;
    c->views[c->n++] = v;
    update_pause_locked(c);
    *out = v;
    return 0;
}

int replica_pause(struct replica_request *rq, struct reply *out)
{
    struct cuts *c = rq->r->cuts;
    struct answer a = {.kind = ANS_VIEW};
    struct view *v;

    cuts_expire(c);
    promises_lock_all(rq->r->promises); /* waits for the stores in flight */
    pthread_mutex_lock(&c->lock);
    v = find_locked(c, rq->m.cut);
    if (v == NULL && request_check_current(rq) == 0 && admit_locked(c, rq) == 0 &&
        delegating_check_pause(rq) == 0)
        (void)open_locked(c, rq, &v);
    a.view = v != NULL ? v->token : 0;
    pthread_mutex_unlock(&c->lock);
    promises_unlock_all(rq->r->promises);
    return rq->err < 0 ? rq->err : replica_answer(rq, (struct span){0}, &a, out);
}

static int fail_gone(struct replica_request *rq)
{
    return request_fail(rq, -ENOENT, "it has no view of this cut");
}

int replica_resume(struct replica_request *rq, struct reply *out)
{
    struct cuts *c = rq->r->cuts;
    struct answer a = {.kind = ANS_VIEW, .view = rq->m.view};
    struct view *v;
    bool stays;

    pthread_mutex_lock(&c->lock);
    v = find_locked(c, rq->m.cut);
    stays = v != NULL && v->token == rq->m.view && replica_now_us(c->r) < v->expiry_us;
    if (stays && v->state == VIEW_PAUSED)
        release_batches_locked(c, v);
    if (stays) {
        end_pause_locked(c, v);
        v->expiry_us = replica_now_us(c->r) + LEASE_US;
    } else {
        c->ended[c->n_ended++ % ENDED_MAX] = rq->m.cut;
        if (v != NULL)
            remove_locked(c, v);
    }
    pthread_mutex_unlock(&c->lock);
    if (!stays)
        view_unref(c, v);
    return stays || rq->m.view == 0 ? replica_answer(rq, (struct span){0}, &a, out) : fail_gone(rq);
}

/* --- reading ---------------------------------------------------------------------------------- */

static struct view *get_open(struct cuts *c, uint64_t cut)
{
    struct view *v;

    pthread_mutex_lock(&c->lock);
    v = find_locked(c, cut);
    if (v != NULL && v->state == VIEW_OPEN)
        atomic_fetch_add(&v->refs, 1);
    else
        v = NULL;
    pthread_mutex_unlock(&c->lock);
    return v;
}

static void add_row(const struct replica_request *rq, struct view_row row, struct answer *a,
                    struct buf *rows)
{
    struct buf concealed = {0};
    struct record rec;

    if (record_decode(row.record, row.key, &rec) < 0) {
        row.record = (struct span){0};
    } else if ((rq->m.flags & MSG_UNSETTLED) && !record_is_in_transit(row.key, &rec) &&
               !record_is_home(&rec)) {
        return;
    } else if (rq->scope != NULL && !scope_allows_record(rq->scope, &rec)) {
        rec = scope_conceal_alias(rq->scope, rec);
        record_encode(&concealed, row.key, &rec);
        row.record = buf_span(&concealed);
    }
    view_row_add(rows, row);
    if (concealed.err < 0)
        rows->err = concealed.err;
    buf_fini(&concealed);
    a->n_entries++;
}

/* next: the last key that was looked at, if others follow. */
static int read_page(struct replica_request *rq, const struct view *v, struct answer *a,
                     struct buf *rows, struct buf *next)
{
    const struct message *m = &rq->m;
    struct store *s = rq->r->opts.store;
    int err = scan_seek_start(s, v->it, m);

    for (unsigned n = 0; err == 0 && s->ops->iter_valid(v->it); n++) {
        struct view_row row = {s->ops->iter_key(v->it), s->ops->iter_record(v->it)};

        if (!span_has_prefix(row.key, m->key))
            break;
        a->more = a->n_entries == m->limit || n == WALK_MAX || rows->len >= PAGE_LEN_MAX;
        if (a->more)
            break;
        if (layout_is_replica(v->layout, row.key, rq->r->opts.self))
            add_row(rq, row, a, rows);
        err = buf_set(next, row.key);
        s->ops->iter_next(v->it);
    }
    if (a->more)
        a->next = buf_span(next);
    return err < 0 ? err : rows->err < 0 ? rows->err : s->ops->iter_err(v->it);
}

int replica_view(struct replica_request *rq, struct reply *out)
{
    struct view *v = get_open(rq->r->cuts, rq->m.cut);
    struct answer a = {.kind = ANS_VIEW};
    struct buf rows = {0}, next = {0};
    int err;

    if (v == NULL)
        return fail_gone(rq);
    a.view = v->token;
    pthread_mutex_lock(&v->lock);
    err = read_page(rq, v, &a, &rows, &next);
    pthread_mutex_unlock(&v->lock);
    view_unref(rq->r->cuts, v);
    replica_note_damage(rq->r, err);
    if (err == -ENOBUFS)
        (void)request_fail(rq, -ENOENT, "too much was written while its view was open");
    else if (err < 0)
        (void)request_fail(rq, err == -ENOMEM ? err : -ENOENT, "its view cannot be read: %s",
                           strerror(-err));
    else
        (void)replica_answer_page(rq, &a, buf_span(&rows), out);
    buf_fini(&rows);
    buf_fini(&next);
    return rq->err;
}

static int get_version(struct store *s, struct view *v, struct span key, struct ballot version,
                       struct store_item *out)
{
    struct store_item item = STORE_ITEM_NONE;
    struct record rec;
    int err;

    pthread_mutex_lock(&v->lock);
    err = s->ops->view_get(s, v->it, key, &item);
    pthread_mutex_unlock(&v->lock);
    if (err == 0 && record_decode(buf_span(&item.record), key, &rec) == 0 &&
        ballot_cmp(rec.version, version) == 0) {
        *out = item;
        return 0;
    }
    store_item_fini(&item);
    return -ENOENT;
}

int cuts_get(struct cuts *c, struct span key, struct ballot version, struct store_item *out)
{
    struct view *views[VIEWS_MAX];
    int err = -ENOENT;
    unsigned n;

    pthread_mutex_lock(&c->lock);
    for (n = 0; n < c->n; n++) {
        views[n] = c->views[n];
        atomic_fetch_add(&views[n]->refs, 1);
    }
    pthread_mutex_unlock(&c->lock);
    for (unsigned i = 0; i < n; i++) {
        if (err < 0)
            err = get_version(c->r->opts.store, views[i], key, version, out);
        view_unref(c, views[i]);
    }
    return err;
}
