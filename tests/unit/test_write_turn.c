/* test_write_turn.c - what a write remembers of the attempts that it has lost. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/client/register/write.h"

static void lose_attempt(struct write_op *w, const struct leg *leg)
{
    struct round *r = calloc(1, sizeof(*r) + sizeof(*leg));

    assert_non_null(r);
    r->c = w->op.c;
    r->n = 1;
    r->legs[0] = *leg;
    w->op.round = r;
    w->queue.state = QUEUE_BYPASSING;
    assert_false(write_queues_after_loss(w));
    w->op.round = NULL;
    free(r);
}

/* Otherwise the write takes its timeout for an outage, and fails with EHOSTDOWN. */
static void a_rival_is_remembered_when_the_deadline_cuts_the_next_attempt_short(void **state)
{
    struct client c = {.opts.proposer = 0x100};
    struct write_op w = {.op.c = &c};
    struct answer refusal = {.kind = ANS_REFUSE, .ballot = {.counter = 2, .proposer = 0x200}};

    (void)state;
    lose_attempt(&w, &(struct leg){.ended = true, .ended_us = 1000, .ans = refusal});
    lose_attempt(&w, &(struct leg){.ended = true, .ended_us = 2000, .err = -ETIMEDOUT});
    assert_int_equal(w.queue.outbid_us, 1000);
    assert_int_equal(w.queue.n_losses, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_rival_is_remembered_when_the_deadline_cuts_the_next_attempt_short),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
