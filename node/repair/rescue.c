/*
 * rescue.c - brings one key from the others to this node.
 *
 *   fetch   READ of one replica, or a READ that the others settle, which always brings the value.
 *   store   ACCEPT with RESTORE to this node itself, which stores it whatever it has promised. A
 *           large value may be here already: a single replica is asked for it only once this node
 *           has said that it is not. Of a tree, only the blocks that it lacks are transferred.
 *   verify  A tree may share blocks with what a store kept that lost writes. So a parent proves
 *           nothing here, and all blocks are read back (tree_repair.h).
 *   search  Only with accept_data_loss, for a key that does not come: asks each of the others for
 *           its version. If too few answer for a READ to settle the key, the newest is fetched, or
 *           the key is given up.
 */
#include "node/repair/rescue.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "node/repair/tree_repair.h"

#define AGAIN_MIN_US 100000u
#define AGAIN_MAX_US 5000000u
/* Before a search goes on without a node that is gone, that one has so long to come back. */
#define MISSING_US 10000000u

struct search {
    unsigned next;   /* of the key's replicas: the next to be asked */
    unsigned n_told; /* answered, and named their version */
    bool must_wait;  /* a node did not answer that may yet do so */
    struct ballot newest;
    unsigned source; /* which node has it */
    bool is_tree;
    uint64_t size;   /* to be fetched with the record */
};

struct rescue {
    const struct repair_part *part;
    struct rescue_opts opts;
    struct list link;
    struct buf key;
    struct rescue_plan plan;
    bool with_value; /* fetch the value, too, whatever its size */
    uint64_t first_size;
    unsigned tries;
    struct err why; /* the last try failed */
    struct search search;
    bool gave_up;
    struct timer timer;
    struct op *op;
    struct tree_repair *verifying; /* under way in place of op */
    bool transferred;              /* in this try */
    struct record_copy rec;
    struct value value;
    /* By place among the key's replicas: since when a search lacks that node; 0: it does not. */
    uint64_t missing_since_us[];
};

static void rescue_fetch(struct rescue *r);
static void rescue_search(struct rescue *r);
static void rescue_store(struct rescue *r);

/* Call this last: the work may be over, and all be freed. */
static void rescue_end(struct rescue *r)
{
    struct work *work = r->part->work;

    r->opts.done(r->opts.arg, r);
    assert(r->op == NULL);
    record_copy_fini(&r->rec);
    value_fini(&r->value);
    buf_fini(&r->key);
    free(r);
    work_end(work);
}

static void rescue_rest(struct rescue *r)
{
    if (r->part->work->stopped) {
        rescue_end(r);
        return;
    }
    repair_timer_set(r->part, &r->timer,
                     repair_now_us(r->part) +
                         repair_backoff_us(r->tries++, AGAIN_MIN_US, AGAIN_MAX_US));
}

/* A try failed with err. why: what is known of it beyond that; may be NULL. */
static void rescue_fail(struct rescue *r, int err, const struct err *why)
{
    if (why != NULL && why->msg[0] != '\0')
        r->why = *why;
    else
        err_set(&r->why, err, "%s", strerror(-err));
    rescue_rest(r);
}

static void on_rested(struct timer *t)
{
    struct rescue *r = container_of(t, struct rescue, timer);

    r->opts.again(r->opts.arg, r, r->tries, &r->plan);
    if (r->plan.way == RESCUE_NOBODY)
        rescue_rest(r);
    else if (r->plan.way == RESCUE_SEARCH)
        rescue_search(r);
    else
        rescue_fetch(r);
}

/* --- trees ------------------------------------------------------------------------------------ */

/* True if a search has heard all that may still answer, and found no newer record. */
static bool is_last_resort(const struct rescue *r)
{
    return !r->search.must_wait && ballot_cmp(r->search.newest, r->rec.rec.version) == 0;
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

static void rescue_verify(struct rescue *r)
{
    struct tree_repair_args args = {r->part->opts, buf_span(&r->key), r->rec.rec.root, WHOLE_VALUE};

    r->verifying = tree_repair_start(&args, on_verified, r);
    if (r->verifying == NULL)
        rescue_fail(r, -ENOMEM, NULL);
}

static void on_transferred(void *arg, struct transfer_result *res)
{
    struct rescue *r = arg;

    r->op = NULL;
    if (r->part->work->stopped) {
        rescue_end(r);
    } else if (res->err == 0) {
        r->transferred = true;
        rescue_store(r);
    } else if ((res->err == -EBADMSG || res->err == -ESTALE) && is_last_resort(r)) {
        r->why = res->why;
        r->gave_up = true;
        rescue_end(r);
    } else {
        rescue_fail(r, res->err, &res->why);
    }
}

static void rescue_transfer(struct rescue *r)
{
    struct transfer_args args = {
        .key = buf_span(&r->key),
        .root = r->rec.rec.root,
        .node = r->part->opts->self,
        .restore = true,
        .timeout_ms = REPAIR_TIMEOUT_MS,
    };

    if (r->transferred) {
        rescue_fail(r, -ESTALE, NULL);
        return;
    }
    r->op = client_transfer(r->part->opts->client, &args, on_transferred, r);
    if (r->op == NULL)
        rescue_fail(r, -ENOMEM, NULL);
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
    if (r->part->work->stopped) {
        rescue_end(r);
    } else if (res->err < 0) {
        rescue_fail(r, res->err, &res->why);
    } else if (!block_is_hole(r->rec.rec.root)) {
        if (res->answer->kind == ANS_NEED_VALUE)
            rescue_transfer(r);
        else
            rescue_verify(r);
    } else if (res->answer->kind == ANS_NEED_VALUE && !value_is_here(r)) {
        r->with_value = true;
        r->plan.size = r->rec.rec.size;
        rescue_fetch(r);
    } else { /* a refusal: something newer is here already */
        rescue_end(r);
    }
}

static void rescue_store(struct rescue *r)
{
    struct message m = {.kind = MSG_ACCEPT, .flags = MSG_RESTORE, .record = r->rec.rec};
    struct ask_args args = {
        .node = r->part->opts->self,
        .m = &m,
        .body = r->value,
        .timeout_ms = repair_timeout_ms(r->value.len),
    };

    m.key = buf_span(&r->key);
    if (!value_is_here(r)) {
        m.flags |= MSG_SAME_VALUE;
        m.pin = r->rec.rec.version;
        args.body = (struct value){0};
    }
    r->op = client_ask(r->part->opts->client, &args, on_stored, r);
    if (r->op == NULL)
        rescue_fail(r, -ENOMEM, NULL);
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
    r->transferred = false;
    if (!record_is_tree(rec)) {
        r->value = *value;
        *value = (struct value){0};
    }
    if (ballot_is_none(rec->version)) {
        rescue_end(r); /* nobody has the key any more */
    } else if (r->with_value && !value_is_here(r)) {
        /* The value has grown: what was asked for is only a part of it. */
        r->plan.size = rec->size;
        rescue_fail(r, -ESTALE, NULL);
    } else {
        rescue_store(r);
    }
}

static void on_fetched(void *arg, struct ask_result *res)
{
    struct rescue *r = arg;
    struct value value;

    r->op = NULL;
    if (r->part->work->stopped) {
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
    if (r->part->work->stopped)
        rescue_end(r);
    else if (res->err < 0)
        rescue_fail(r, res->err, &res->why);
    else
        rescue_take(r, &res->rec.rec, &res->value);
}

static struct op *ask_source(struct rescue *r)
{
    struct message m = {.kind = MSG_READ, .key = buf_span(&r->key)};
    struct ask_args args = {.node = r->plan.source, .m = &m};

    if (r->plan.way == RESCUE_PINNED)
        m.pin = r->plan.version;
    if (r->with_value) {
        m.flags = MSG_WANT_VALUE;
        m.length = r->plan.size > 0 ? r->plan.size : READ_ALL;
    }
    args.timeout_ms = repair_timeout_ms(r->with_value ? r->plan.size : 0);
    return client_ask(r->part->opts->client, &args, on_fetched, r);
}

static struct op *ask_all(struct rescue *r)
{
    struct read_args args = {
        .key = buf_span(&r->key),
        .want_value = !r->search.is_tree,
        .raw = true,
        .length = r->plan.size > CHUNK_SIZE ? r->plan.size : CHUNK_SIZE, /* it may be a tree */
        .timeout_ms = repair_timeout_ms(r->plan.size),
    };

    r->with_value = true;
    return client_read(r->part->opts->client, &args, on_settled, r);
}

static void rescue_fetch(struct rescue *r)
{
    r->op = r->plan.way == RESCUE_SETTLE ? ask_all(r) : ask_source(r);
    if (r->op == NULL)
        rescue_fail(r, -ENOMEM, NULL);
}

/* --- searching -------------------------------------------------------------------------------- */

/*
 * True if the answer says that the replica cannot read its copy. Its status is the same for damage
 * and for a disk that fails.
 */
static bool cannot_read(int err)
{
    return err == -EIO || err == -EBADMSG;
}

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

/* All were asked. Nothing may be given up that a majority of the replicas can still settle. */
static void search_end(struct rescue *r)
{
    const struct ring *ring = r->part->opts->ring;
    const struct search *s = &r->search;
    unsigned n = ring_n_replicas(ring);

    if (n > 2 && s->n_told >= ring_majority(ring)) {
        r->plan.way = RESCUE_SETTLE;
        rescue_fetch(r);
    } else if (s->must_wait) {
        rescue_rest(r);
    } else if (!ballot_is_none(s->newest)) {
        r->plan = (struct rescue_plan){.way = RESCUE_NEWEST, .source = s->source, .size = s->size};
        rescue_fetch(r);
    } else {
        r->gave_up = true;
        rescue_end(r);
    }
}

static void search_next(struct rescue *r);

static void on_told(void *arg, struct ask_result *res)
{
    struct rescue *r = arg;
    struct search *s = &r->search;

    r->op = NULL;
    if (r->part->work->stopped) {
        rescue_end(r);
        return;
    }
    if (res->err < 0) {
        r->why = res->why;
        s->must_wait |= may_yet_answer(r, res->err);
    } else {
        r->missing_since_us[s->next - 1] = 0;
        s->n_told++;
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
    const struct repair_opts *opts = r->part->opts;
    const unsigned *replicas = ring_replicas(opts->ring, buf_span(&r->key));
    struct message m = {.kind = MSG_READ, .key = buf_span(&r->key)};
    struct ask_args args = {.m = &m, .timeout_ms = REPAIR_TIMEOUT_MS};
    struct search *s = &r->search;

    if (s->next < ring_n_replicas(opts->ring) && replicas[s->next] == opts->self)
        s->next++;
    if (s->next == ring_n_replicas(opts->ring)) {
        search_end(r);
        return;
    }
    args.node = r->plan.source = replicas[s->next++];
    r->op = client_ask(opts->client, &args, on_told, r);
    if (r->op == NULL)
        rescue_fail(r, -ENOMEM, NULL);
}

static void rescue_search(struct rescue *r)
{
    r->search = (struct search){0};
    search_next(r);
}

/* --- life ------------------------------------------------------------------------------------- */

int rescue_start(const struct rescue_opts *opts, struct rescue **out)
{
    unsigned n = ring_n_replicas(opts->part->opts->ring);
    struct rescue *r = calloc(1, sizeof(*r) + n * sizeof(r->missing_since_us[0]));

    if (r == NULL)
        return -ENOMEM;
    r->part = opts->part;
    r->opts = *opts;
    r->plan = opts->plan;
    r->first_size = opts->plan.size;
    r->with_value = opts->plan.size <= INLINE_VALUE_MAX;
    r->timer.fire = on_rested;
    list_init(&r->link);
    buf_add_span(&r->key, opts->key);
    if (r->key.err != 0) {
        free(r);
        return -ENOMEM;
    }
    r->opts.key = buf_span(&r->key);
    work_begin(r->part->work);
    *out = r;
    rescue_fetch(r);
    return 0;
}

void rescue_stop(struct rescue *r)
{
    if (r->verifying != NULL) {
        tree_repair_cancel(r->verifying);
        return;
    }
    if (r->op != NULL) {
        op_cancel(r->op);
        return;
    }
    repair_timer_clear(r->part, &r->timer);
    rescue_end(r);
}

struct span rescue_key(const struct rescue *r)
{
    return buf_span(&r->key);
}

const char *rescue_why(const struct rescue *r)
{
    return r->why.msg;
}

bool rescue_gave_up(const struct rescue *r)
{
    return r->gave_up;
}

uint64_t rescue_size(const struct rescue *r)
{
    return r->first_size;
}

struct list *rescue_link(struct rescue *r)
{
    return &r->link;
}

struct rescue *rescue_of(struct list *link)
{
    return container_of(link, struct rescue, link);
}
