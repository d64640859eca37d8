/* outcome.h - how a client's operation has ended, for tests that run one at a time. */
#ifndef KVFS_TESTS_LIB_SIM_OUTCOME_H
#define KVFS_TESTS_LIB_SIM_OUTCOME_H

#include "common/client/listing/list.h"
#include "common/client/register/register.h"
#include "common/client/round/ask.h"
#include "tests/lib/sim/sim.h"

/* Starts zeroed. It owns the latest result of each kind, until the next or outcome_fini(). */
struct outcome {
    bool done;
    int err;
    struct err why;
    struct read_result read;
    struct write_result write; /* without its reports */
    struct list_result list;
};

/* The operations' callbacks. Their argument is an outcome. */
op_done_fn note_done;
read_done_fn note_read;
write_done_fn note_written;
list_done_fn note_listed;
ask_done_fn note_asked;

/* Runs the simulation until op, which reports to o, has ended. Returns its error. */
int outcome_await(struct outcome *o, struct sim *s, const struct op *op);
void outcome_fini(struct outcome *o);

#endif
