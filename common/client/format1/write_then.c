/*
 * write_then.c - two WRITEs, the second only once the first is stored: a rename in format 1.
 *
 * The second begins ahead: while the ACCEPTs of the first are on their way to the disks, it sends
 * its PREPARE. That changes nothing but promises. Its edit is called, and anything that could ever
 * be stored is sent, only after a majority has stored the first. If others have written the key by
 * then, its ACCEPTs are refused, as after any PREPARE, and it tries again.
 *
 * If the second fails ahead of its turn, it begins anew when that comes.
 */
#include "common/client/register/write.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/limits.h"
#include "common/client/format1/format1.h"
#include "common/client/link/link_impl.h"

enum { FIRST, THEN };

struct two {
    struct op op;                  /* has no deadline: each of the two writes has its own */
    const struct write_args *args; /* of both; borrowed until done() */
    struct op *writes[2];          /* under way, or NULL */
    uint64_t ahead_us;             /* when the second began ahead */
    bool stopped;                  /* the caller has cancelled */
    struct write_result res[2];
    write_then_done_fn *done;
    void *arg;
};

static void two_finish(struct two *t)
{
    t->done(t->arg, t->res);
    write_result_fini(&t->res[FIRST]);
    write_result_fini(&t->res[THEN]);
    op_fini(&t->op);
    free(t);
}

static void keep(struct two *t, unsigned which, struct write_result *res)
{
    t->writes[which] = NULL;
    write_result_take(&t->res[which], res);
}

static void on_then(void *arg, struct write_result *res)
{
    struct two *t = arg;

    if (t->writes[FIRST] != NULL) {
        t->writes[THEN] = NULL; /* it begins anew when its turn comes */
        return;
    }
    keep(t, THEN, res);
    two_finish(t);
}

static void begin_then(struct two *t, bool ahead)
{
    struct write_args args = t->args[THEN];

    args.ahead = ahead;
    t->writes[THEN] = write_begin(t->op.c, &args, on_then, t);
}

static void on_first(void *arg, struct write_result *res)
{
    struct two *t = arg;
    bool go_on = res->err == 0 && !t->stopped, ahead = t->writes[THEN] != NULL;

    keep(t, FIRST, res);
    if (go_on && ahead)
        write_proceed(t->writes[THEN], t->ahead_us);
    else if (go_on)
        begin_then(t, false);
    else if (ahead)
        op_cancel(t->writes[THEN]);
    if (t->writes[THEN] == NULL) {
        t->res[THEN] = (struct write_result){.err = go_on ? -ENOMEM : -EINTR, .certain = true};
        two_finish(t);
    }
}

/*
 * The first is about to be stored: lets the second begin ahead, unless storing the first takes
 * long. The second would then only keep others from writing its key.
 */
static int first_edit(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    struct two *t = ctx;
    int err = t->args[FIRST].edit(t->args[FIRST].ctx, cur, cur_value, next);

    if (err == 0 && next->value.len <= INLINE_VALUE_MAX)
        op_wake_at(&t->op, transport_now_us(t->op.c->opts.transport));
    return err;
}

/* Called when the ACCEPTs of the first are out. */
static void two_wake(struct op *op)
{
    struct two *t = container_of(op, struct two, op);

    if (t->writes[FIRST] != NULL && t->writes[THEN] == NULL && !t->stopped) {
        t->ahead_us = transport_now_us(op->c->opts.transport);
        begin_then(t, true);
    }
}

static void two_end(struct op *op, int err)
{
    struct two *t = container_of(op, struct two, op);
    struct op *first = t->writes[FIRST], *then = t->writes[THEN];

    (void)err; /* always a cancel: the op has no deadline */
    t->stopped = true;
    op->cancelled = false;
    op_wake_at(op, UINT64_MAX);
    op_cancel(then);
    op_cancel(first);
}

struct op *client_write_then(struct client *c, const struct write_args args[2],
                             write_then_done_fn *done, void *arg)
{
    struct two *t = calloc(1, sizeof *t);
    struct write_args first = args[FIRST];

    if (t == NULL || op_init(&t->op, c, first.key, OP_OF_KEY, 0, 0) < 0) {
        free(t);
        return NULL;
    }
    t->args = args;
    t->done = done;
    t->arg = arg;
    t->op.on_wake = two_wake;
    t->op.on_end = two_end;
    t->op.deadline_us = UINT64_MAX;
    op_wake_at(&t->op, UINT64_MAX);
    first.edit = first_edit;
    first.ctx = t;
    t->writes[FIRST] = write_following(c, &first, on_first, t);
    if (t->writes[FIRST] == NULL) {
        op_fini(&t->op);
        free(t);
        return NULL;
    }
    return &t->op;
}
