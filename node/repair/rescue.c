/*
 * rescue.c - brings one key from the others to this node.
 *
 *   fetch   READ of one replica, or a READ that the others settle.
 *           The bytes of a value wait until this node has room for them (room.h).
 *   discard A reverted store first drops its own record, if that is above the fetched one.
 *   store   ACCEPT with RESTORE to this node itself, which stores it whatever it has promised. A
 *           large value may be here already: it is fetched only once this node
 *           has said that it is not. Of a tree, only the blocks that it lacks are transferred.
 *   verify  A tree may share blocks with what a store kept that lost writes. So a parent proves
 *           nothing there, and each block is read back once (tree_repair.h).
 *   inspect A voting node did not store the record. What it holds instead is overwritten under a
 *           fresh ballot if it is damaged, if it is older, or
 *           if a migration finds an unchosen write of an earlier epoch.
 *   hand over  A migration has failed for lack of room. It ends all the same if the new ring has
 *           the key (handover.h). Otherwise the newest record goes to the replicas that have room.
 *   search  Only with accept_data_loss, for a key that does not come: asks each of the others for
 *           its version. If too few answer for a READ to settle the key, the newest is fetched, or
 *           the key is given up.
 *   fence   A search whose requests are PREPAREs, and which must hear every other replica.
 */
#include "node/repair/rescue.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "node/repair/handover.h"
#include "node/repair/tree_repair.h"

#define AGAIN_MIN_US 100000u
#define AGAIN_MAX_US 5000000u
#define ENTRY_RETRIES 1U
/* Before a search goes on without a node that is gone, that one has so long to come back. */
#define MISSING_US 10000000u

struct search {
    unsigned next;                /* of the key's replicas: the next to be asked */
    unsigned n_told, n_told_next; /* named their version: of the ring, and of the next one */
    bool is_fence;                /* it is for RESCUE_FENCE */
    bool fenced;                  /* the next one has refused the fence */
    bool must_wait;               /* a node did not answer that may yet do so */
    struct ballot newest;
    unsigned source; /* which node has it */
    bool is_tree;
    uint64_t size; /* to be fetched with the record */
};

struct rescue {
    const struct repair_part *part;
    struct rescue_opts opts;
    struct buf key;
    struct rescue_plan plan;
    bool has_suspect; /* see rescue_opts */
    struct ballot suspect;
    bool with_value; /* fetch the value, too, whatever its size */
    unsigned tries;
    struct err why;   /* the last try failed */
    int err;          /* with this */
    bool lacked_room; /* on this node, so the plan was not to blame */
    struct room_grant grant;
    struct search search;
    unsigned n_settles; /* that searches have begun */
    bool stopped, stored, gave_up;
    uint64_t fetched_us; /* when the record was asked for */
    struct timer timer;
    struct op *op;
    struct tree_repair *verifying; /* under way in place of op */
    struct handover *handover;     /* likewise */
    bool transferred;              /* in this try */
    enum rescue_turn turn;
    void (*in_turn)(struct rescue *r); /* what it is awaited for */
    uint64_t n_copied;
    struct record_copy rec;
    struct value value;
    unsigned *replicas, n_replicas; /* for a search; behind missing_since_us */
    /* By place among the key's replicas: since when a search lacks that node; 0: it does not. */
    uint64_t missing_since_us[];
};

static void rescue_fetch(struct rescue *r);
static void rescue_search(struct rescue *r);
static void rescue_store(struct rescue *r);

static void release_room(struct rescue *r, enum room_outcome outcome)
{
    room_release(r->part->room, &r->grant, outcome, repair_now_us(r->part));
}

/* Call this last: the work may be over, and all be freed. */
static void rescue_end(struct rescue *r)
{
    struct work *work = r->part->work;

    release_room(r, r->stored ? ROOM_USED : ROOM_UNUSED);
    r->opts.done(r->opts.arg, r);
    assert(r->op == NULL);
    record_copy_fini(&r->rec);
    value_fini(&r->value);
    buf_fini(&r->key);
    free(r);
    work_end(work);
}

static bool is_of_trash(const struct rescue *r)
{
    return key_class_of(buf_span(&r->key)) == KEY_TRASH;
}

static void rescue_rest(struct rescue *r)
{
    release_room(r, ROOM_UNUSED);
    if (r->turn != TURN_NONE) { /* the others need not wait for its pauses */
        r->turn = TURN_NONE;
        r->opts.on_turn(r->opts.arg);
    }
    /* Nothing waits for an entry of the trash. Anti-entropy tries it again. */
    if (is_of_trash(r) && (r->tries >= ENTRY_RETRIES || r->lacked_room)) {
        rescue_end(r);
        return;
    }
    if (r->stopped || (r->opts.purpose == COPY_CATCH_UP && (r->tries > 0 || r->lacked_room))) {
        r->gave_up = !r->stopped;
        rescue_end(r);
        return;
    }
    repair_timer_set(r->part, &r->timer,
                     repair_now_us(r->part) +
                         repair_backoff_us(r->tries++, AGAIN_MIN_US, AGAIN_MAX_US));
}

static void on_spread(void *arg, struct mend_result *res)
{
    struct rescue *r = arg;

    (void)res; /* full replicas make it fail; the next handover shows what it has achieved */
    r->op = NULL;
    rescue_rest(r);
}

static void on_handover(void *arg, bool is_safe)
{
    struct rescue *r = arg;
    struct mend_args args = {.key = buf_span(&r->key),
                             .timeout_ms = repair_timeout_ms(r->plan.size)};

    r->handover = NULL;
    if (is_safe) {
        rescue_end(r);
        return;
    }
    if (!r->stopped && !r->lacked_room)
        r->op = client_mend(r->part->opts->client, &args, on_spread, r);
    if (r->op == NULL)
        rescue_rest(r);
}

/* A try failed with err. why: what is known of it beyond that; may be NULL. */
static void rescue_fail(struct rescue *r, int err, const struct err *why)
{
    r->err = err;
    if (why != NULL && why->msg[0] != '\0')
        r->why = *why;
    else
        err_set(&r->why, err, "%s", strerror(-err));
    if (err == -ENOSPC && r->opts.purpose == COPY_MIGRATION && !r->stopped && !is_of_trash(r))
        r->handover = handover_check(r->part, r->opts.layout, buf_span(&r->key), on_handover, r);
    if (r->handover == NULL)
        rescue_rest(r);
}

/* A request to this node itself has failed. */
static void rescue_fail_here(struct rescue *r, int err, const struct err *why)
{
    r->lacked_room = err == -ENOSPC;
    if (r->lacked_room)
        release_room(r, ROOM_REFUSED);
    rescue_fail(r, err, why);
}

static void on_denied(struct timer *t);

/* Call before the value's bytes are fetched. False: the try fails, from the loop. */
static bool claim_room(struct rescue *r)
{
    uint64_t now_us = repair_now_us(r->part);

    if (r->opts.n_new_bytes == 0 || r->grant.len > 0 ||
        room_take(r->part->room, r->opts.n_new_bytes, now_us, &r->grant))
        return true;
    r->timer.fire = on_denied;
    repair_timer_set(r->part, &r->timer, now_us);
    return false;
}

static void rescue_try(struct rescue *r)
{
    r->transferred = r->lacked_room = false;
    if (r->plan.way == RESCUE_NOBODY)
        rescue_rest(r);
    else if (r->plan.way == RESCUE_SEARCH || r->plan.way == RESCUE_FENCE)
        rescue_search(r);
    else
        rescue_fetch(r);
}

static void on_rested(struct timer *t)
{
    struct rescue *r = container_of(t, struct rescue, timer);
    struct rescue_plan plan = r->plan;

    r->opts.again(r->opts.arg, r, r->tries, r->lacked_room ? &plan : &r->plan);
    rescue_try(r);
}

static void on_denied(struct timer *t)
{
    struct rescue *r = container_of(t, struct rescue, timer);
    struct err why;

    r->timer.fire = on_rested;
    err_set(&why, 0, "%s: %s", repair_node_name(r->part, r->part->opts->self), strerror(ENOSPC));
    rescue_fail_here(r, -ENOSPC, &why);
}

static void rescue_await(struct rescue *r, struct op *op)
{
    r->op = op;
    if (op == NULL)
        rescue_fail(r, -ENOMEM, NULL);
}

static void rescue_ask(struct rescue *r, struct ask_args args, ask_done_fn *done)
{
    args.layout = r->opts.layout;
    rescue_await(r, client_ask(r->part->opts->client, &args, done, r));
}

static uint64_t count_bytes(void *arg, uint64_t n)
{
    struct rescue *r = arg;

    r->n_copied += n;
    return r->opts.on_bytes != NULL ? r->opts.on_bytes(r->opts.arg, n) : 0;
}

/* --- inspecting ------------------------------------------------------------------------------- */

/*
 * True if the answer says that the replica cannot read its copy. Its status is the same for damage
 * and for a disk that fails to read.
 */
static bool cannot_read(int err)
{
    return err == -EIO || err == -EBADMSG;
}

static void on_overwritten(void *arg, struct write_result *res)
{
    struct rescue *r = arg;

    r->op = NULL;
    for (unsigned i = 0; res->err == 0 && i < res->n_reports; i++)
        if (res->reports[i].node == r->part->opts->self)
            r->stored = res->reports[i].state == REPORT_OK;
    if (res->err < 0)
        rescue_fail(r, res->err, &res->why);
    else
        rescue_end(r);
}

static bool may_stay(const struct rescue *r, struct ballot own)
{
    if (r->opts.purpose == COPY_CATCH_UP)
        return ballot_cmp(own, r->rec.rec.version) >= 0;
    return own.epoch == r->opts.layout->epoch || ballot_cmp(own, r->rec.rec.version) == 0;
}

static void on_inspected(void *arg, struct ask_result *res)
{
    struct rescue *r = arg;
    struct settle_args args = {.key = buf_span(&r->key),
                               .timeout_ms = repair_timeout_ms(r->plan.size)};

    r->op = NULL;
    if (r->stopped || (res->err == 0 && may_stay(r, res->answer->record.version)))
        rescue_end(r);
    else if (res->err < 0 && !cannot_read(res->err))
        rescue_fail(r, res->err, &res->why);
    else
        rescue_await(r, client_settle(r->part->opts->client, &args, on_overwritten, r));
}

/* There is no record to store, or this node has refused it. */
static void rescue_inspect(struct rescue *r)
{
    struct message m = {.kind = MSG_READ, .key = buf_span(&r->key)};
    struct ask_args args = {.node = r->part->opts->self, .m = &m, .timeout_ms = REPAIR_TIMEOUT_MS};

    if (r->opts.purpose != COPY_RECOVERY && !is_of_trash(r))
        rescue_ask(r, args, on_inspected);
    else
        rescue_end(r);
}

/* --- trees ------------------------------------------------------------------------------------ */

static void await_turn(struct rescue *r, void (*in_turn)(struct rescue *r))
{
    if (r->turn == TURN_HELD || r->opts.on_turn == NULL) {
        in_turn(r);
        return;
    }
    r->turn = TURN_AWAITED;
    r->in_turn = in_turn;
    r->opts.on_turn(r->opts.arg);
}

void rescue_take_turn(struct rescue *r)
{
    assert(r->turn == TURN_AWAITED);
    r->turn = TURN_HELD;
    r->in_turn(r);
}

/* The versions of a file share blocks, and so does a copy under another name. */
bool rescue_may_share_blocks(const struct rescue *a, const struct rescue *b)
{
    return block_ref_eq(a->rec.rec.root, b->rec.rec.root) ||
           span_eq(key_placed_as(rescue_key(a)), key_placed_as(rescue_key(b)));
}

uint64_t rescue_turn_size(const struct rescue *r)
{
    return min_u64(r->rec.rec.size, REPAIR_LARGE);
}

/* True if a search has heard all that may still answer, and found no newer record. */
static bool is_last_resort(const struct rescue *r)
{
    return r->part->opts->accept_data_loss && !r->search.is_fence && !r->search.must_wait &&
           ballot_cmp(r->search.newest, r->rec.rec.version) == 0;
}

/*
 * A block that the others lack as well does not hold up the recovery: the record is here, and the
 * damage is reported whenever it is read.
 */
static void on_verified(void *arg, const struct tree_repair_result *res)
{
    struct rescue *r = arg;

    r->verifying = NULL;
    if (res->err == 0 || res->err == -EBADMSG)
        rescue_end(r);
    else
        rescue_fail(r, res->err, NULL);
}

static bool is_unverified(const struct rescue *r)
{
    return r->opts.verified != NULL && !block_is_hole(r->rec.rec.root) &&
           !verified_has(r->opts.verified, r->rec.rec.root);
}

static void rescue_verify(struct rescue *r)
{
    struct tree_repair_args args = {r->part->opts, buf_span(&r->key), r->rec.rec.root, WHOLE_VALUE,
                                    r->opts.verified};

    if (!is_unverified(r))
        rescue_end(r);
    else if ((r->verifying = tree_repair_start(&args, on_verified, r)) == NULL)
        rescue_fail(r, -ENOMEM, NULL);
}

static void on_transferred(void *arg, struct transfer_result *res)
{
    struct rescue *r = arg;

    r->op = NULL;
    if (r->stopped) {
        rescue_end(r);
    } else if (res->err == 0) {
        r->transferred = true;
        if (r->opts.purpose == COPY_CATCH_UP)
            rescue_fetch(r); /* see store_timeout_ms() */
        else
            rescue_store(r);
    } else if ((res->err == -EBADMSG || res->err == -ESTALE) && is_last_resort(r)) {
        r->why = res->why;
        r->gave_up = true;
        rescue_end(r);
    } else {
        rescue_fail_here(r, res->err, &res->why);
    }
}

static void rescue_transfer(struct rescue *r)
{
    struct transfer_args args = {
        .key = buf_span(&r->key),
        .root = r->rec.rec.root,
        .node = r->part->opts->self,
        .restore = true,
        /* With parity, one bad sector beside a lost disk loses a block. */
        .skips_lost_blocks = r->opts.purpose != COPY_CATCH_UP &&
                             replica_parity(r->part->opts->replica)->setting != 0,
        .on_sent = count_bytes,
        .timeout_ms = REPAIR_TIMEOUT_MS,
    };

    if (r->transferred)
        rescue_fail(r, -ESTALE, NULL);
    else if (claim_room(r))
        rescue_await(r, client_transfer(r->part->opts->client, &args, on_transferred, r));
}

/* --- storing ---------------------------------------------------------------------------------- */

/* Returns how many bytes travel with the record. */
static uint64_t flat_size(const struct record *rec)
{
    return record_is_tree(rec) ? 0 : rec->size;
}

static bool value_is_here(const struct rescue *r)
{
    return r->value.len == flat_size(&r->rec.rec);
}

static void on_stored(void *arg, struct ask_result *res)
{
    struct rescue *r = arg;

    r->op = NULL;
    r->stored = res->err == 0 && res->answer->kind == ANS_ACCEPTED;
    if (r->stopped) {
        rescue_end(r);
    } else if (res->err < 0) {
        rescue_fail_here(r, res->err, &res->why);
    } else if (res->answer->kind == ANS_NEED_VALUE && record_is_tree(&r->rec.rec)) {
        await_turn(r, rescue_transfer);
    } else if (res->answer->kind == ANS_NEED_VALUE && !value_is_here(r)) {
        r->with_value = true;
        r->plan.size = r->rec.rec.size;
        rescue_fetch(r);
    } else if (is_unverified(r)) {
        await_turn(r, rescue_verify);
    } else if (!r->stored) {
        rescue_inspect(r);
    } else {
        rescue_end(r);
    }
}

/*
 * While this node catches up, the key may be deleted and its tombstone dropped. So the deadline of
 * the RESTORE counts from the READ. 0: it has passed.
 */
static uint32_t store_timeout_ms(const struct rescue *r)
{
    uint64_t spent_ms = (repair_now_us(r->part) - r->fetched_us) / 1000;
    uint32_t timeout_ms = repair_timeout_ms(r->value.len);

    if (r->opts.purpose != COPY_CATCH_UP)
        return timeout_ms;
    return spent_ms < timeout_ms ? timeout_ms - (uint32_t)spent_ms : 0;
}

static void rescue_store(struct rescue *r)
{
    struct message m = {.kind = MSG_ACCEPT, .flags = MSG_RESTORE, .record = r->rec.rec};
    struct ask_args args = {
        .node = r->part->opts->self,
        .m = &m,
        .body = r->value,
        .timeout_ms = store_timeout_ms(r),
    };

    m.key = buf_span(&r->key);
    if (!value_is_here(r)) {
        m.flags |= MSG_SAME_VALUE;
        m.pin = r->rec.rec.version;
        args.body = (struct value){0};
    }
    if (args.timeout_ms > 0)
        rescue_ask(r, args, on_stored);
    else
        rescue_fail(r, -ETIMEDOUT, NULL);
}

/* --- discarding ------------------------------------------------------------------------------- */

static void on_discarded(void *arg, struct ask_result *res)
{
    struct rescue *r = arg;

    r->op = NULL;
    r->has_suspect = res->err < 0;
    if (res->err < 0)
        rescue_fail(r, res->err, &res->why);
    else if (r->stopped || ballot_is_none(r->rec.rec.version))
        rescue_end(r);
    else
        rescue_store(r);
}

/* True if storing the fetched record, if there is one, would not replace this node's. */
static bool must_discard(const struct rescue *r)
{
    struct ballot fetched = r->rec.rec.version;

    return r->has_suspect && (ballot_is_none(fetched) || ballot_cmp(r->suspect, fetched) > 0);
}

static void rescue_discard(struct rescue *r)
{
    struct message m = {
        .kind = MSG_DROP, .flags = MSG_RESTORE, .key = buf_span(&r->key), .ballot = r->suspect};
    struct ask_args args = {.node = r->part->opts->self, .m = &m, .timeout_ms = REPAIR_TIMEOUT_MS};

    rescue_ask(r, args, on_discarded);
}

/* --- fetching --------------------------------------------------------------------------------- */

/* Takes the fetched record, and *value. */
static void rescue_take(struct rescue *r, const struct record *rec, struct value *value)
{
    int err;

    record_copy_fini(&r->rec);
    value_fini(&r->value);
    err = record_copy(rec, &r->rec);
    if (err < 0) {
        rescue_fail(r, err, NULL);
        return;
    }
    (void)count_bytes(r, value->len);
    if (!record_is_tree(rec)) {
        r->value = *value;
        *value = (struct value){0};
    }
    if (r->with_value && !value_is_here(r)) {
        /* The value has grown: what was asked for is only a part of it. */
        r->plan.size = rec->size;
        rescue_fail(r, -ESTALE, NULL);
    } else if (must_discard(r)) {
        rescue_discard(r);
    } else if (ballot_is_none(rec->version)) {
        rescue_inspect(r);
    } else {
        rescue_store(r);
    }
}

static void on_fetched(void *arg, struct ask_result *res)
{
    struct rescue *r = arg;
    struct value value;

    r->op = NULL;
    if (r->stopped) {
        rescue_end(r);
    } else if (res->err < 0) {
        rescue_fail(r, res->err, &res->why);
    } else if (r->plan.way == RESCUE_PINNED &&
               ballot_cmp(res->answer->record.version, r->plan.version) != 0) {
        rescue_fail(r, -ESTALE, NULL); /* written meanwhile */
    } else {
        value = value_ref(res->value);
        rescue_take(r, &res->answer->record, &value);
        value_fini(&value);
    }
}

static void on_settled(void *arg, struct read_result *res)
{
    struct rescue *r = arg;

    r->op = NULL;
    if (r->stopped)
        rescue_end(r);
    else if (res->err < 0)
        rescue_fail(r, res->err, &res->why);
    else
        rescue_take(r, &res->rec.rec, &res->value);
}

static void ask_source(struct rescue *r)
{
    struct message m = {.kind = MSG_READ, .flags = MSG_RECORD_ONLY, .key = buf_span(&r->key)};
    struct ask_args args = {.node = r->plan.source, .m = &m};

    /* A pin would also be served from a replaced large value that a reader keeps open. */
    if (r->plan.way == RESCUE_PINNED &&
        (r->opts.purpose != COPY_CATCH_UP || r->plan.size <= INLINE_VALUE_MAX))
        m.pin = r->plan.version;
    if (r->with_value) {
        m.flags = MSG_WANT_VALUE;
        m.length = r->plan.size > 0 ? r->plan.size : READ_ALL;
    }
    args.timeout_ms = repair_timeout_ms(r->with_value ? r->plan.size : 0);
    rescue_ask(r, args, on_fetched);
}

static void ask_all(struct rescue *r)
{
    struct read_args args = {
        .key = buf_span(&r->key),
        .want_value = r->with_value && !r->search.is_tree,
        .raw = true,
        .resort = RESORT_TO_NOTHING,
        .length = r->plan.size > CHUNK_SIZE ? r->plan.size : CHUNK_SIZE, /* it may be a tree */
        .timeout_ms = repair_timeout_ms(r->plan.size),
    };

    rescue_await(r, client_read(r->part->opts->client, &args, on_settled, r));
}

static void rescue_fetch(struct rescue *r)
{
    if (r->with_value && !claim_room(r))
        return;
    r->fetched_us = repair_now_us(r->part);
    if (r->plan.way == RESCUE_SETTLE)
        ask_all(r);
    else
        ask_source(r);
}

/* --- searching -------------------------------------------------------------------------------- */

/*
 * The node that was asked last did not answer. True if it may yet do so: it is whole, and may be
 * able to read its copy, or it has not been missing for long.
 */
static bool may_yet_answer(struct rescue *r, int err)
{
    uint64_t *since_us = &r->missing_since_us[r->search.next - 1], now = repair_now_us(r->part);

    if (!cannot_read(err) && census_is_whole(r->opts.census, r->plan.source)) {
        *since_us = 0;
        return true;
    }
    if (*since_us == 0)
        *since_us = now;
    return now < *since_us + MISSING_US;
}

/* A tree's record can be read although its blocks are lost, and then no READ can settle it. */
static bool may_settle(const struct rescue *r)
{
    const struct layout *l = r->opts.layout;
    const struct search *s = &r->search;

    return !s->is_fence && !(s->is_tree && r->n_settles > 0 && !s->must_wait) &&
           s->n_told >= ring_majority(l->ring) &&
           (l->next == NULL || s->n_told_next >= ring_majority(l->next));
}

/* All were asked. Nothing may be given up that a majority of the replicas can still settle. */
static void search_end(struct rescue *r)
{
    const struct search *s = &r->search;

    if (may_settle(r)) {
        r->n_settles++;
        r->plan.way = RESCUE_SETTLE;
        rescue_fetch(r);
    } else if (s->must_wait) {
        rescue_rest(r);
    } else if (!ballot_is_none(s->newest)) {
        r->plan = (struct rescue_plan){.way = RESCUE_NEWEST, .source = s->source, .size = s->size};
        rescue_fetch(r);
    } else if (r->has_suspect) {
        rescue_take(r, &(struct record){.version = BALLOT_NONE}, &(struct value){0});
    } else {
        r->gave_up = r->plan.way == RESCUE_SEARCH;
        rescue_end(r);
    }
}

static void search_next(struct rescue *r);

/*
 * Whatever the lost store helped to prepare is below this. It does not follow the floors, which it
 * raises itself.
 */
static struct ballot fence_ballot(const struct rescue *r)
{
    return (struct ballot){r->opts.census->first_floor + 1, 1, r->opts.layout->epoch};
}

static void on_told(void *arg, struct ask_result *res)
{
    struct rescue *r = arg;
    const struct layout *l = r->opts.layout;
    struct search *s = &r->search;

    r->op = NULL;
    if (r->stopped) {
        rescue_end(r);
        return;
    }
    if (res->err < 0) {
        r->why = res->why;
        s->must_wait |= r->plan.way == RESCUE_FENCE || may_yet_answer(r, res->err);
    } else if (res->answer->kind == ANS_REFUSE &&
               ballot_cmp(res->answer->ballot, fence_ballot(r)) < 0) {
        err_set(&r->why, 0, "%s waits for a write", repair_node_name(r->part, r->plan.source));
        s->must_wait = true; /* the grace period of the very write that is to be refused */
    } else if (res->answer->kind == ANS_REFUSE) {
        s->fenced = true; /* by an earlier promise; its record takes a READ */
        s->next--;
    } else {
        r->missing_since_us[s->next - 1] = 0;
        s->n_told += ring_is_replica(l->ring, rescue_key(r), r->plan.source);
        if (l->next != NULL)
            s->n_told_next += ring_is_replica(l->next, rescue_key(r), r->plan.source);
        if (ballot_cmp(res->answer->record.version, s->newest) > 0) {
            s->newest = res->answer->record.version;
            s->source = r->plan.source;
            s->is_tree = record_is_tree(&res->answer->record);
            s->size = flat_size(&res->answer->record);
        }
    }
    search_next(r);
}

/* Asks the next of the others for its version. */
static void search_next(struct rescue *r)
{
    struct message m = {.kind = MSG_READ, .key = buf_span(&r->key)};
    struct ask_args args = {.m = &m, .timeout_ms = REPAIR_TIMEOUT_MS};
    struct search *s = &r->search;

    if (s->next < r->n_replicas && r->replicas[s->next] == r->part->opts->self)
        s->next++;
    if (s->next == r->n_replicas) {
        search_end(r);
        return;
    }
    if (r->plan.way == RESCUE_FENCE && !s->fenced) {
        m.kind = MSG_PREPARE;
        m.ballot = fence_ballot(r);
    }
    s->fenced = false;
    args.node = r->plan.source = r->replicas[s->next++];
    rescue_ask(r, args, on_told);
}

static void rescue_search(struct rescue *r)
{
    r->search = (struct search){.is_fence = r->plan.way == RESCUE_FENCE};
    r->n_replicas = layout_replicas(r->opts.layout, rescue_key(r), r->replicas);
    search_next(r);
}

/* --- life ------------------------------------------------------------------------------------- */

int rescue_start(const struct rescue_opts *opts, struct rescue **out)
{
    unsigned n = layout_replicas_max(opts->layout);
    struct rescue *r = calloc(1, sizeof(*r) + n * (sizeof(uint64_t) + sizeof(unsigned)));

    if (r == NULL)
        return -ENOMEM;
    r->replicas = (unsigned *)(r->missing_since_us + n);
    r->part = opts->part;
    r->opts = *opts;
    r->plan = opts->plan;
    r->has_suspect = opts->suspect != NULL;
    r->suspect = r->has_suspect ? opts->suspect->version : BALLOT_NONE;
    r->with_value = opts->plan.size <= INLINE_VALUE_MAX && !opts->plan.is_tree;
    r->timer.fire = on_rested;
    buf_add_span(&r->key, opts->key);
    if (r->key.err != 0) {
        free(r);
        return -ENOMEM;
    }
    r->opts.key = buf_span(&r->key);
    work_begin(r->part->work);
    *out = r;
    rescue_try(r);
    return 0;
}

void rescue_stop(struct rescue *r)
{
    r->stopped = true;
    if (r->verifying != NULL) {
        tree_repair_cancel(r->verifying);
        return;
    }
    if (r->handover != NULL) {
        handover_cancel(r->handover);
        return;
    }
    if (r->op != NULL) {
        op_cancel(r->op);
        return;
    }
    repair_timer_clear(r->part, &r->timer);
    rescue_end(r);
}

enum rescue_turn rescue_turn(const struct rescue *r)
{
    return r->turn;
}

uint64_t rescue_n_copied(const struct rescue *r)
{
    return r->n_copied;
}

struct span rescue_key(const struct rescue *r)
{
    return buf_span(&r->key);
}

const char *rescue_why(const struct rescue *r)
{
    return r->why.msg;
}

int rescue_error(const struct rescue *r)
{
    return r->err;
}

unsigned rescue_tries(const struct rescue *r)
{
    return r->tries;
}

bool rescue_stored(const struct rescue *r)
{
    return r->stored;
}

bool rescue_gave_up(const struct rescue *r)
{
    return r->gave_up;
}
