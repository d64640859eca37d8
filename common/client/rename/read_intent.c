/*
 * read_intent.c - a READ that finds its key being renamed. It neither waits nor writes: the key is
 * gone if the target has the receipt, and otherwise still has its value.
 */
#include "common/client/register/read.h"
#include "common/client/rename/intent.h"
#include "common/client/round/delegate.h"

/*
 * A rename that stays pending for this long is rolled back. If it was only slow, it tries again,
 * and finds the blocks that it has copied.
 */
#define ABANDONED_US 2000000u
#define HOPS_MAX 256u

void read_again(struct read_op *rd)
{
    round_drop(&rd->op);
    op_wake_at(&rd->op, transport_now_us(rd->op.c->opts.transport));
}

static void on_resolved(void *arg, int err, const struct err *why)
{
    struct read_op *rd = arg;

    rd->sub = NULL;
    rd->res.why = *why;
    if (rd->ending != 0 || err < 0)
        read_finish(rd, rd->ending != 0 ? rd->ending : err);
    else
        read_again(rd);
}

static void await_resolution(struct read_op *rd, struct op *resolution)
{
    round_drop(&rd->op);
    op_wake_at(&rd->op, UINT64_MAX);
    rd->sub = resolution;
    if (rd->sub == NULL)
        read_finish(rd, -ENOMEM);
}

static void on_target_read(void *arg, struct read_result *target)
{
    struct read_op *rd = arg;
    struct rename_ref intent = intent_in(&rd->op, &rd->res.rec.rec);

    rd->sub = NULL;
    if (rd->ending == 0 && target->err == -EACCES) {
        await_resolution(rd, delegate_resolve(&rd->op, on_resolved, rd));
    } else if (rd->ending != 0 || target->err < 0) {
        err_set(&rd->res.why, 0, "the key is being renamed; its new name: %s", target->why.msg);
        read_finish(rd, rd->ending != 0 ? rd->ending : target->err);
    } else if (record_outcome(&target->rec.rec, intent.id) == RENAME_COMMITTED) {
        intent_decided(rd->op.c, intent, RENAME_COMMITTED);
        read_settled(rd);
    } else { /* the receipt may have been dropped, but only if the intent is gone by now */
        rd->unreceipted = intent.id;
        read_again(rd);
    }
}

static void ask_target(struct read_op *rd, struct span target)
{
    struct read_args args = {.key = target, .raw = true, .timeout_ms = op_left_ms(&rd->op)};

    round_drop(&rd->op);
    op_wake_at(&rd->op, UINT64_MAX);
    rd->sub = read_begin(rd->op.c, &args, on_target_read, rd);
    if (rd->sub == NULL)
        read_finish(rd, -ENOMEM);
    else
        rd->sub->parent = &rd->op;
}

/* True if the read may return a stale value, and could not do better. */
static bool lacks_quorum(const struct read_op *rd, struct span target)
{
    return rd->res.lone && !(client_quorum_is_fit(rd->op.c, target) &&
                             client_quorum_is_fit(rd->op.c, buf_span(&rd->op.key)));
}

bool read_resolve_intent(struct read_op *rd)
{
    struct rename_ref intent = intent_in(&rd->op, &rd->res.rec.rec);
    uint64_t age_us;
    bool moved;

    if (rd->resolve) {
        rd->resolve = false;
        await_resolution(rd, notes_resolve(&rd->op, &rd->res.rec.rec, on_resolved, rd));
        return false;
    }
    if (rd->raw || ballot_is_none(intent.id))
        return true;
    moved = intent_meet(rd->op.c, intent, &age_us) == RENAME_COMMITTED;
    if (moved && rd->res.lone) { /* absence takes a majority */
        rd->from = READ_MAJORITY;
        read_again(rd);
        return false;
    }
    if (!moved && ballot_cmp(rd->unreceipted, intent.id) != 0 && !lacks_quorum(rd, intent.to)) {
        ask_target(rd, intent.to);
        return false;
    }
    if (moved || age_us > ABANDONED_US + flat_allowance_us(record_flat_size(&rd->res.rec.rec)))
        intent_clear_soon(rd->op.c, intent, CLEARS_IF_IDLE);
    rd->res.followed &= moved; /* the feed reports the commit under the other key */
    if (record_resolve(&rd->res.rec, moved) == 0)
        return true;
    read_finish(rd, -ENOMEM);
    return false;
}

void read_move_on(struct read_op *rd)
{
    buf_set(&rd->op.key, buf_span(&rd->res.moved_to));
    if (rd->op.key.err < 0 || rd->res.moved_to.err < 0) {
        read_finish(rd, -ENOMEM);
    } else if (rd->op.scope == OP_OF_REPLICA && rd->from != READ_MAJORITY) {
        round_drop(&rd->op);
        record_copy_fini(&rd->res.rec);
        read_one(rd);
    } else {
        read_again(rd);
    }
}

bool read_follow_forward(struct read_op *rd)
{
    struct span to;

    if (rd->file == 0 || !record_forward(&rd->res.rec.rec, rd->file, &to) ||
        rd->n_hops++ >= HOPS_MAX)
        return false;
    buf_set(&rd->res.moved_to, to);
    read_move_on(rd);
    return true;
}
