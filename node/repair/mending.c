/*
 * mending.c - mends queued keys, no faster than is good for those who use the cluster.
 *
 *   mend   client_mend(): brings all replicas up to the newest record.
 *   heal   client_settle(): writes the record again under a fresh ballot. A replica accepts that
 *          over a damaged record if it is above everything that can have been there. The first
 *          ballot is fresh by this machine's clock. Where a promise stands above that (just after a
 *          start, all do), the next one is above the node's floor, which no promise exceeds.
 *          These tries alternate with client_mend(): if so many copies are damaged that there is no
 *          majority to settle, those of which only the value's bytes are bad take them again, one
 *          by one.
 *          A key with bad blocks needs no ballot: see tree_repair.h.
 */
#include "node/repair/mending.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "node/repair/tree_repair.h"

#define MENDS_MAX 256u
#define HEALS_MAX 1024u
#define HEAL_AGAIN_MIN_US 500000u
#define HEAL_AGAIN_MAX_US 60000000u

struct job {
    struct mending *mending;
    struct list link;
    struct buf key;
    uint64_t size;
    bool heals;
    bool is_awaited; /* see mending_add() */
    bool told_again; /* while being healed: perhaps of the old damage, perhaps not */
    bool is_unreadable; /* the last try has found a block that no replica can read */
    unsigned tries;
    uint64_t due_us; /* of a heal that failed: when to try again */
    uint64_t began_us;
    uint64_t above;
    struct op *op;
    struct tree_repair *tree;  /* under way in place of op */
    struct byte_range suspect; /* the part of a tree that the next try verifies */
};

struct mending {
    const struct repair_part *part;
    struct mending_opts opts;
    bool begun, wants_room;
    struct list waiting, active;
    struct list resting; /* heals that failed, ordered by due_us */
    struct timer timer;  /* when the next may begin, or a rest ends */
    unsigned n_mends, n_heals, n_active;
    bool large; /* the active job travels alone */
    struct mending_counts counts;
};

static void mending_pump(struct mending *m);

static struct job *job_of(struct list *link)
{
    return container_of(link, struct job, link);
}

/* --- the queue -------------------------------------------------------------------------------- */

static void job_free(struct job *j)
{
    struct mending *m = j->mending;

    if (j->heals)
        m->n_heals--;
    else
        m->n_mends--;
    if (j->is_awaited)
        m->part->copied->n_awaited--;
    m->counts.n_unreadable -= j->is_unreadable;
    list_remove(&j->link);
    buf_fini(&j->key);
    free(j);
}

static struct job *list_find(const struct list *jobs, struct span key, bool heals)
{
    for (struct list *at = jobs->next; at != jobs; at = at->next) {
        struct job *j = job_of(at);

        if (j->heals == heals && span_eq(buf_span(&j->key), key))
            return j;
    }
    return NULL;
}

static struct job *mending_find(const struct mending *m, struct span key, bool heals)
{
    struct job *j = list_find(&m->waiting, key, heals);

    if (j == NULL)
        j = list_find(&m->active, key, heals);
    return j == NULL && heals ? list_find(&m->resting, key, true) : j;
}

/* Returns the job of a mend, which ends only from the loop; NULL for a heal, or without memory. */
static struct job *mending_push(struct mending *m, struct span key, uint64_t size, bool heals)
{
    struct job *j = calloc(1, sizeof(*j));

    if (j == NULL)
        return NULL;
    j->mending = m;
    j->size = size;
    j->heals = heals;
    j->suspect = WHOLE_VALUE;
    list_init(&j->link);
    buf_add_span(&j->key, key);
    if (heals)
        m->n_heals++;
    else
        m->n_mends++;
    if (j->key.err != 0) {
        job_free(j);
        return NULL;
    }
    /* A key that cannot be served goes before those that are only behind. */
    list_insert(heals ? m->waiting.next : &m->waiting, &j->link);
    mending_pump(m);
    m->part->changed(m->part->arg);
    return heals ? NULL : j;
}

bool mending_add(struct mending *m, struct span key, uint64_t size, bool is_lacking)
{
    struct job *j = mending_find(m, key, false);

    if (j == NULL && m->n_mends >= MENDS_MAX) {
        m->wants_room = true;
        return false;
    }
    if (j == NULL)
        j = mending_push(m, key, size, false);
    if (j == NULL) { /* out of memory: a later comparison finds it */
        m->part->copied->n_missed += is_lacking;
    } else if (is_lacking && !j->is_awaited) {
        j->is_awaited = true;
        m->part->copied->n_awaited++;
    }
    return true;
}

/* Ends a heal's rest. An outage may have made that a minute long, and a reader needs the key. */
static void job_hurry(struct job *j)
{
    j->tries = 0;
    j->due_us = 0;
    list_move(&j->mending->waiting, &j->link);
    mending_pump(j->mending);
}

void mending_heal(struct mending *m, struct span key)
{
    struct job *j = m->part->work->stopped ? NULL : mending_find(m, key, true);

    if (j != NULL) {
        j->told_again = j->op != NULL;
        j->suspect = WHOLE_VALUE;
        if (j->due_us > repair_now_us(m->part))
            job_hurry(j);
    } else if (!m->part->work->stopped && m->n_heals < HEALS_MAX) {
        /* Beyond that, they are reported again by the next reader, or by the scrub. */
        mending_push(m, key, 0, true);
    }
}

/* --- the end of a job ------------------------------------------------------------------------- */

static void job_leave(struct job *j)
{
    struct mending *m = j->mending;

    j->op = NULL;
    j->tree = NULL;
    m->n_active--;
    m->large = false;
    list_remove(&j->link);
}

/* Call this last, after a job has left: the work may be over, and all be freed. */
static void mending_next(struct mending *m)
{
    struct work *work = m->part->work;
    bool room = m->wants_room && m->n_mends < MENDS_MAX / 2;

    if (!work->stopped) {
        mending_pump(m);
        if (room) {
            m->wants_room = false;
            m->opts.on_room(m->opts.arg);
        }
        m->part->changed(m->part->arg);
    }
    work_end(work);
}

/* A job that has moved more than a small value is followed by a rest. */
static void job_charge(const struct job *j, uint64_t n_bytes)
{
    struct pace *pace = j->mending->part->pace;
    uint64_t now = repair_now_us(j->mending->part);

    if (n_bytes > BLOCK_LEN_MAX)
        pace->next_us = max_u64(pace->next_us, now + repair_rest_us(now - j->began_us));
}

/* -EAGAIN: the key is being written, and its writer brings it here. */
static bool is_still_lacking(const struct mending *m, const struct mend_result *res)
{
    return res->err < 0 && res->err != -EAGAIN &&
           ring_set_has(res->behind, res->n_behind, m->part->opts->self);
}

static void on_mended(void *arg, struct mend_result *res)
{
    struct job *j = arg;
    struct mending *m = j->mending;
    bool is_last_awaited = j->is_awaited && m->part->copied->n_awaited == 1;

    job_leave(j);
    job_charge(j, res->n_bytes);
    if (res->err == 0)
        m->counts.n_mended += res->n_mended > 0;
    else if (!m->part->work->stopped)
        m->counts.n_failed++;
    if (res->err == 0 && res->old_tombstone && !m->part->work->stopped)
        m->opts.on_old_tombstone(m->opts.arg, buf_span(&j->key), res->version);
    m->part->copied->n_missed += j->is_awaited && is_still_lacking(m, res);
    job_free(j);
    if (is_last_awaited && !m->part->work->stopped)
        m->opts.on_room(m->opts.arg);
    mending_next(m);
}

/* True if this node has stored the settled record. */
static bool stored_here(const struct mending *m, const struct write_result *res)
{
    for (unsigned i = 0; i < res->n_reports; i++) {
        if (res->reports[i].node == m->part->opts->self)
            return res->reports[i].state == REPORT_OK;
    }
    return false;
}

static void job_rest(struct job *j)
{
    struct mending *m = j->mending;
    struct list *at = &m->resting;

    m->counts.n_failed++;
    j->due_us =
        repair_now_us(m->part) + repair_backoff_us(j->tries, HEAL_AGAIN_MIN_US, HEAL_AGAIN_MAX_US);
    j->tries++;
    while (at->prev != &m->resting && job_of(at->prev)->due_us > j->due_us)
        at = at->prev;
    list_insert(at, &j->link);
}

/* A key that has moved to other nodes is erased here, not repaired. */
static bool is_owned(const struct job *j)
{
    const struct repair_part *part = j->mending->part;

    return layout_is_replica(repair_layout(part), buf_span(&j->key), part->opts->self);
}

static bool has_bad_blocks(const struct job *j)
{
    return replica_tree_is_damaged(j->mending->part->opts->replica, buf_span(&j->key));
}

/* Call this at the end of every try to heal. */
static void job_healed(struct job *j, bool healed)
{
    struct mending *m = j->mending;

    job_leave(j);
    if (m->part->work->stopped || !is_owned(j)) {
        job_free(j);
    } else if (!healed || has_bad_blocks(j)) {
        job_rest(j);
    } else if (j->told_again) {
        j->told_again = false;
        j->tries = 0;
        list_insert(&m->waiting, &j->link);
    } else {
        m->counts.n_healed++;
        log_event(EVENT_HEALED, "key=%s", log_quote(j->key.data, j->key.len));
        job_free(j);
        repair_reindex(m->part);
    }
    mending_next(m);
}

static void on_settled(void *arg, struct write_result *res)
{
    struct job *j = arg;

    job_healed(j, res->err == 0 && stored_here(j->mending, res));
}

/* The result does not tell if it was this node's copy. If not, the damage is reported again. */
static void on_brought(void *arg, struct mend_result *res)
{
    job_healed(arg, res->err == 0 || res->n_mended > 0);
}

/* A damaged entry of the trash would keep garbage from being collected. True: it is gone. */
static bool drop_if_entry(const struct job *j)
{
    return key_class_of(buf_span(&j->key)) == KEY_TRASH && !j->mending->part->work->stopped &&
           replica_drop_entry(j->mending->part->opts->replica, buf_span(&j->key)) == 0;
}

static void on_entry_damaged(void *arg, struct hello_result *res)
{
    (void)res;
    job_healed(arg, drop_if_entry(arg));
}

static void on_tree_repaired(void *arg, const struct tree_repair_result *res)
{
    struct job *j = arg;
    struct replica *replica = j->mending->part->opts->replica;

    job_charge(j, res->n_bytes);
    j->suspect = res->err < 0 ? res->remaining : WHOLE_VALUE;
    if (res->err == 0 || res->err == -EBADMSG) {
        j->mending->counts.n_unreadable -= j->is_unreadable;
        j->is_unreadable = res->err < 0 && !res->minority;
        j->mending->counts.n_unreadable += j->is_unreadable;
    }
    if (res->err == 0)
        replica_tree_repaired(replica, buf_span(&j->key));
    else if (res->minority)
        replica_abandon_tree(replica, buf_span(&j->key), res->root);
    job_healed(j, res->err == 0 || drop_if_entry(j));
}

/* --- starting a job --------------------------------------------------------------------------- */

static bool job_settle(struct job *j)
{
    struct settle_args args = {
        .key = buf_span(&j->key), .above = j->above, .timeout_ms = REPAIR_TIMEOUT_MS};

    j->op = client_settle(j->mending->part->opts->client, &args, on_settled, j);
    return j->op != NULL;
}

static void on_floor(void *arg, struct hello_result *res)
{
    struct job *j = arg;
    struct mending *m = j->mending;

    j->op = NULL;
    if (res->err == 0)
        j->above = res->answer.floor;
    if (m->part->work->stopped || !job_settle(j))
        job_healed(j, false);
}

static bool job_mend(struct job *j, mend_done_fn *done)
{
    const struct repair_opts *opts = j->mending->part->opts;
    struct mend_args args = {
        .key = buf_span(&j->key),
        .old_counter = repair_old_counter_for(opts, buf_span(&j->key)),
        .timeout_ms = repair_timeout_ms(j->size),
    };

    j->op = client_mend(opts->client, &args, done, j);
    return j->op != NULL;
}

static bool job_greet_self(struct job *j, hello_done_fn *done)
{
    const struct repair_opts *opts = j->mending->part->opts;
    struct hello_args args = {
        .node = opts->self,
        .self = opts->self,
        .incarnation = replica_incarnation(opts->replica),
        .state = NODE_WHOLE,
        .timeout_ms = REPAIR_TIMEOUT_MS,
    };

    j->op = client_hello(opts->client, &args, done, j);
    return j->op != NULL;
}

static bool job_repair_tree(struct job *j)
{
    struct tree_repair_args args = {
        .opts = j->mending->part->opts, .key = buf_span(&j->key), .range = j->suspect};

    j->tree = tree_repair_start(&args, on_tree_repaired, j);
    return j->tree != NULL;
}

static bool job_start(struct job *j)
{
    if (!j->heals)
        return job_mend(j, on_mended);
    if (has_bad_blocks(j))
        return job_repair_tree(j);
    if (key_class_of(buf_span(&j->key)) == KEY_TRASH) /* a job ends only from the loop */
        return job_greet_self(j, on_entry_damaged);
    if (j->tries == 0)
        return job_settle(j);
    return j->tries % 2 == 1 ? job_greet_self(j, on_floor) : job_mend(j, on_brought);
}

/* Puts heals that have rested long enough back into the queue. */
static void mending_wake(struct mending *m, uint64_t now)
{
    while (!list_empty(&m->resting) && job_of(m->resting.next)->due_us <= now)
        list_move(&m->waiting, m->resting.next);
}

static void mending_pump(struct mending *m)
{
    const struct repair_part *part = m->part;
    uint64_t now = repair_now_us(part);

    if (!m->begun || part->work->stopped)
        return;
    mending_wake(m, now);
    while (!list_empty(&m->waiting) && m->n_active < REPAIR_PARALLEL && !m->large) {
        struct job *j = job_of(m->waiting.next);

        if (j->heals && !is_owned(j)) {
            job_free(j);
            continue;
        }
        if (j->size > REPAIR_LARGE && m->n_active > 0)
            break;
        if (part->pace->next_us > now) {
            repair_timer_set(part, &m->timer, part->pace->next_us);
            return;
        }
        if (!job_start(j)) { /* no memory now */
            repair_timer_set(part, &m->timer, now + HEAL_AGAIN_MIN_US);
            return;
        }
        pace_take(part->pace, now);
        j->began_us = now;
        list_move(&m->active, &j->link);
        m->large = j->size > REPAIR_LARGE;
        m->n_active++;
        work_begin(part->work);
    }
    if (!list_empty(&m->resting))
        repair_timer_set(part, &m->timer, job_of(m->resting.next)->due_us);
}

static void on_timer(struct timer *t)
{
    mending_pump(container_of(t, struct mending, timer));
}

/* --- life ------------------------------------------------------------------------------------- */

int mending_new(const struct mending_opts *opts, struct mending **out)
{
    struct mending *m = calloc(1, sizeof(*m));

    if (m == NULL)
        return -ENOMEM;
    m->opts = *opts;
    m->part = opts->part;
    m->timer.fire = on_timer;
    list_init(&m->waiting);
    list_init(&m->active);
    list_init(&m->resting);
    *out = m;
    return 0;
}

static void free_all(struct list *jobs)
{
    while (!list_empty(jobs))
        job_free(job_of(jobs->next));
}

void mending_free(struct mending *m)
{
    if (m == NULL)
        return;
    free_all(&m->waiting);
    free_all(&m->resting);
    free(m);
}

void mending_stop(struct mending *m)
{
    repair_timer_clear(m->part, &m->timer);
    for (struct list *at = m->active.next; at != &m->active; at = at->next) {
        if (job_of(at)->tree != NULL)
            tree_repair_cancel(job_of(at)->tree);
        else
            op_cancel(job_of(at)->op);
    }
}

void mending_begin(struct mending *m)
{
    m->begun = true;
    mending_pump(m);
}

struct mending_counts mending_get(const struct mending *m)
{
    struct mending_counts c = m->counts;

    c.n_behind = m->n_mends;
    return c;
}

void mending_name_unreadable(const struct mending *m, char out[WAITS_FOR_LEN])
{
    const struct list *lists[] = {&m->active, &m->waiting, &m->resting};
    size_t len = 0;

    out[0] = '\0';
    for (size_t i = 0; m->counts.n_unreadable > 0 && i < sizeof(lists) / sizeof(lists[0]); i++) {
        for (struct list *at = lists[i]->next; at != lists[i]; at = at->next) {
            struct span name = key_placed_as(buf_span(&job_of(at)->key));

            if (job_of(at)->is_unreadable && len < WAITS_FOR_LEN)
                len += (size_t)snprintf(out + len, WAITS_FOR_LEN - len, "%s%s", len > 0 ? ", " : "",
                                        log_quote(name.data, name.len));
        }
    }
}
