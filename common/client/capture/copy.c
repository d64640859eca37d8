/*
 * copy.c - reads a flat value, makes a tree of it, and has the record accepted.
 *
 * There is no PREPARE. Nobody else writes the key, and nobody may read it before the snapshot is
 * complete. So whatever an earlier ballot has left there, be it by repair, may be replaced.
 */
#include "common/client/capture/copy.h"

#include "common/base/hash.h"
#include "common/client/blocks/blocks_impl.h"
#include "common/proto/key_class.h"

enum phase { READING, BUILDING, STORING };

struct copy {
    struct job job; /* its key is the copy's */
    enum phase phase;
    const struct cut_row *row;
    struct record rec; /* borrows from the row */
    struct value flat;
    struct overlay overlay;
    struct built_tree tree;
    struct lineup to;
    unsigned tries;
};

bool copy_needs_blocks(const struct record *rec)
{
    return !record_is_tree(rec) && rec->size > COPY_FLAT_LEN_MAX;
}

/* A copy needs no history of its own, and has the original's version in its place. */
bool copy_is_of(const struct record *copy, const struct record *rec)
{
    return record_is_live(copy) && copy->seq == rec->version.counter && copy->n_recent > 0 &&
           copy->recent[0] == rec->version.proposer && copy->size == rec->size;
}

/* Returns the longest prefix that has both the name and the key of its record, as its length. */
static size_t shared_len(const struct cut_row *row)
{
    struct span name = buf_span(&row->name), home = key_placed_as(buf_span(&row->key));
    size_t len = 0;

    while (len < name.len && len < home.len && name.data[len] == home.data[len])
        len++;
    return len;
}

/* Files that old nodes have stored have no number, and are known by their key. */
uint64_t copy_fingerprint(const struct cut_row *row)
{
    const struct record *rec = &row->rec.rec;
    uint64_t file = rec->rdev != 0 ? rec->rdev : hash_xxh3(buf_span(&row->key));

    return (hash_fmix64(hash_fmix64(file) ^ record_value_id(rec)) | 2) & ~UINT64_C(1);
}

static struct record record_of_copy(const struct cut_row *row, uint64_t number)
{
    const struct record *rec = &row->rec.rec;
    struct record copy = *rec;

    copy.seq = rec->version.counter;
    copy.n_recent = 1;
    copy.recent[0] = rec->version.proposer;
    copy.rdev = record_renumbered(rec, number);
    copy.generation = copy_fingerprint(row);
    copy.notes = (struct span){0};
    copy.links = (struct links){0};
    if (record_n_links(rec) > 1)
        copy.links =
            (struct links){.role = LINK_COPY, .group = copy.rdev, .id = record_n_links(rec)};
    if (record_n_links(rec) > 1 && shared_len(row) < row->name.len)
        copy.recent[copy.n_recent++] = shared_len(row); /* see record_reach() */
    return copy;
}

static void set_root(struct copy *cp, struct block_ref root)
{
    cp->rec.flags |= RECORD_TREE;
    cp->rec.sums = (struct span){0};
    cp->rec.root = root;
}

/* --- storing ---------------------------------------------------------------------------------- */

/* Waiting for replicas beyond the quorum keeps them from falling ever further behind. */
static void evaluate(struct copy *cp, struct round *r)
{
    struct op *op = &cp->job.op;
    int err;

    if (tally_state(&r->tally) != TALLY_LOST && round_has_time(r)) {
        op_wake_at(op, round_slow_us(r));
        return;
    }
    if (tally_state(&r->tally) == TALLY_MET) {
        job_finish(&cp->job, 0);
        return;
    }
    if (tally_state(&r->tally) == TALLY_WAIT && tally_count(&r->tally, VOTE_NO) == 0)
        return;
    round_explain(r, &cp->job.why);
    err = delivery_lost_blocks(r) < 0 ? delivery_lost_blocks(r) : round_verdict(r);
    round_drop(op);
    if (err == -EHOSTDOWN)
        op_wake_at(op, transport_now_us(op->c->opts.transport) + op_backoff_us(op, cp->tries++));
    else
        job_finish(&cp->job, err);
}

static void send_accept(struct copy *cp, struct round *r)
{
    round_send(r, round_next(r), &(struct message){.kind = MSG_ACCEPT, .record = cp->rec});
}

static void on_accept_answer(struct round *r, struct leg *leg)
{
    struct copy *cp = container_of(r->op, struct copy, job.op);

    (void)leg;
    while (tally_is_short(&r->tally) && round_next(r) < r->n)
        send_accept(cp, r);
    evaluate(cp, r);
}

static int attach_value(struct copy *cp, struct round *r)
{
    struct buf donors = {0};
    int err;

    if (!record_is_tree(&cp->rec))
        return delivery_attach_record(r, &cp->rec, cp->flat);
    if (record_is_tree(&cp->row->rec.rec)) /* a linked file's home may have other replicas */
        donors_add(&donors, buf_span(&cp->row->key));
    donors_add(&donors, buf_span(&r->key));
    err = donors.err < 0 ? donors.err
                         : delivery_attach(r, &cp->tree.unsent, cp->rec.root, buf_span(&donors));
    buf_fini(&donors);
    return err;
}

static void store(struct copy *cp)
{
    struct op *op = &cp->job.op;
    struct round *r = NULL;

    if (cp->tree.pinned != NULL)
        set_root(cp, cp->tree.pinned->root);
    if (op_line_up(op, &cp->to) == 0)
        r = round_of_quorum(op, &cp->to, on_accept_answer);
    if (r == NULL || attach_value(cp, r) < 0) {
        job_finish(&cp->job, -ENOMEM);
        return;
    }
    cp->rec.version = client_ballot(op->c, op->layout->epoch);
    while (round_next(r) < r->n && (round_next(r) < cp->to.n_fit || tally_is_short(&r->tally)))
        send_accept(cp, r);
    op_wake_at(op, round_slow_us(r));
}

/* --- the job ---------------------------------------------------------------------------------- */

static void on_read(void *arg, struct read_result *res)
{
    struct copy *cp = arg;
    struct patch whole = {.keep = cp->rec.size, .size = cp->rec.size};
    int err = res->err;

    cp->phase = copy_needs_blocks(&cp->rec) ? BUILDING : STORING;
    if (err == 0 && cp->phase == BUILDING)
        err = overlay_init(&cp->overlay, &whole, res->pinned);
    else
        cp->flat = value_ref(res->value);
    if (err == -ESTALE)
        err_set(&res->why, err,
                "the nodes no longer have the key's value from the start of the backup");
    job_resume(&cp->job, err, &res->why);
}

static void copy_step(struct job *job)
{
    struct copy *cp = container_of(job, struct copy, job);
    struct read_args read = cut_read_args(cp->row, cp->rec.size <= INLINE_VALUE_MAX ? READ_ALL : 0);

    if (cp->phase == READING) {
        job_await(job, client_read(job->op.c, &read, on_read, cp));
    } else if (cp->phase == BUILDING) {
        cp->phase = STORING;
        job_await(job, stage_for_write(&job->op, &cp->overlay, false, &cp->tree, job_resume, job));
    } else if (job->op.round == NULL) {
        store(cp);
    } else {
        while (round_next(job->op.round) < job->op.round->n)
            send_accept(cp, job->op.round);
        evaluate(cp, job->op.round);
    }
}

static void copy_finish(struct job *job, int err)
{
    struct copy *cp = container_of(job, struct copy, job);

    (void)err;
    value_fini(&cp->flat);
    overlay_fini(&cp->overlay);
    pinned_unref(cp->tree.pinned);
    block_batch_fini(&cp->tree.unsent);
    lineup_fini(&cp->to);
}

struct op *copy_start(struct client *c, const struct copy_args *args, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct copy), OP_OF_KEY, copy_step, copy_finish};
    struct copy *cp = NULL;
    struct buf key = {0};

    key_derive(&key, KEY_SNAPSHOT, args->number, buf_span(&args->row->name));
    if (key.err == 0)
        cp = job_new(&type, c, buf_span(&key), 0);
    buf_fini(&key);
    if (cp == NULL)
        return NULL;
    cp->row = args->row;
    cp->rec = record_of_copy(args->row, args->number);
    if (!block_is_hole(args->shared))
        set_root(cp, args->shared);
    cp->phase = record_flat_size(&cp->rec) > 0 ? READING : STORING;
    cp->job.done = done;
    cp->job.arg = arg;
    return &cp->job.op;
}
