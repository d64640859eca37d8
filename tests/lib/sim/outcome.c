/* outcome.c - keeps the results of operations. */
#include "tests/lib/sim/outcome.h"

#include <assert.h>

void note_done(void *arg, int err, const struct err *why)
{
    struct outcome *o = arg;

    o->done = true;
    o->err = err;
    o->why = why != NULL ? *why : (struct err){0};
}

void note_read(void *arg, struct read_result *res)
{
    struct outcome *o = arg;

    note_done(o, res->err, &res->why);
    read_result_fini(&o->read);
    o->read = *res;
    *res = (struct read_result){0};
}

void note_written(void *arg, struct write_result *res)
{
    struct outcome *o = arg;

    note_done(o, res->err, &res->why);
    write_result_fini(&o->write);
    o->write = *res;
    *res = (struct write_result){0};
}

void note_listed(void *arg, struct list_result *res)
{
    struct outcome *o = arg;

    note_done(o, res->err, &res->why);
    list_result_fini(&o->list);
    o->list = *res;
    *res = (struct list_result){0};
}

void note_asked(void *arg, struct ask_result *res)
{
    note_done(arg, res->err, &res->why);
}

int outcome_await(struct outcome *o, struct sim *s, const struct op *op)
{
    assert(op != NULL);
    for (o->done = false; !o->done;)
        sim_step(s);
    return o->err;
}

void outcome_fini(struct outcome *o)
{
    read_result_fini(&o->read);
    write_result_fini(&o->write);
    list_result_fini(&o->list);
    *o = (struct outcome){0};
}
