/* test_bg_task.c - the pace, state and stop of a background task. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <poll.h>
#include <semaphore.h>
#include <string.h>

#include "common/base/bg_task.h"
#include "common/base/clock.h"

#define EARLIER_US 1000000000U

/* A task whose steps begin freely, and end as the test says. */
struct puppet {
    struct bg_task task;
    sem_t begun, may_end;
    int result;
    const char *why;
    uint64_t pause_us;
    bool finishes;
    struct bg_step *step;
};

static int puppet_step(void *arg, struct bg_step *step)
{
    struct puppet *p = arg;

    p->step = step;
    sem_post(&p->begun);
    sem_wait(&p->may_end);
    step->n_done++;
    step->pause_us = p->pause_us;
    step->has_finished = p->finishes;
    return p->why != NULL ? err_set(&step->why, p->result, "%s", p->why) : p->result;
}

static const struct bg_type puppet_type = {"puppet", "steps", puppet_step, .backoff_max_us = 8000};

static void copy_status(void *out, const struct bg_status *status)
{
    *(struct bg_status *)out = *status;
}

static struct bg_status status_now(void)
{
    struct bg_status status = {0};

    bg_tasks_visit(copy_status, &status);
    return status;
}

/* Ends the step under way, and returns the status in the pause after it. Leaves the next begun. */
static struct bg_status end_step(struct puppet *p, int result, const char *why)
{
    uint64_t n_done = status_now().n_done;
    struct bg_status status;

    p->result = result;
    p->why = why;
    sem_post(&p->may_end);
    while ((status = status_now()).n_done == n_done)
        (void)poll(NULL, 0, 1);
    bg_task_wake(&p->task);
    sem_wait(&p->begun);
    return status;
}

static int setup(void **state)
{
    static struct puppet p;

    p = (struct puppet){.pause_us = BG_UNTIL_WOKEN};
    sem_init(&p.begun, 0, 0);
    sem_init(&p.may_end, 0, 0);
    bg_task_wake(&p.task); /* is allowed before the start */
    bg_task_watch(&p.task, EARLIER_US, EARLIER_US);
    *state = &p;
    return bg_task_start(&p.task, &puppet_type, &p) < 0 ? -1 : sem_wait(&p.begun);
}

static int teardown(void **state)
{
    struct puppet *p = *state;

    bg_task_cancel(&p->task);
    sem_post(&p->may_end);
    bg_task_stop(&p->task);
    bg_task_wake(&p->task); /* and after the stop */
    return status_now().type == NULL ? 0 : -1;
}

static void the_state_follows_the_steps_and_the_last_error_outlasts_it(void **state)
{
    struct puppet *p = *state;
    struct bg_status s;

    assert_int_equal(status_now().state, BG_WORKING); /* within a step */
    assert_int_equal(end_step(p, BG_IDLE, NULL).state, BG_IDLE);
    assert_int_equal(end_step(p, BG_WORKING, NULL).state, BG_WORKING);
    assert_int_equal(end_step(p, -EINTR, NULL).err, 0);
    assert_string_equal(end_step(p, -EIO, "the disk is gone").why.msg, "the disk is gone");
    assert_string_equal(end_step(p, -ENOSPC, NULL).why.msg, strerror(ENOSPC));
    assert_int_equal(end_step(p, BG_UNCHANGED, NULL).state, BG_FAILING);
    s = end_step(p, BG_IDLE, NULL);
    assert_int_equal(s.state, BG_IDLE);
    assert_int_equal(s.err, -ENOSPC);
    assert_int_equal(s.n_done, 7);
    assert_true(s.failed_us > 0);
}

/* This and the next hang if they fail: the step asks for a pause without end. */
static void a_wake_up_during_a_step_is_not_lost(void **state)
{
    struct puppet *p = *state;

    bg_task_wake(&p->task);
    sem_post(&p->may_end);
    sem_wait(&p->begun);
    assert_int_equal(status_now().n_done, 1);
}

static void a_stop_during_a_step_is_not_lost_and_no_step_follows(void **state)
{
    struct puppet *p = *state;

    assert_false(*p->step->stop);
    bg_task_cancel(&p->task);
    assert_true(*p->step->stop);
    sem_post(&p->may_end);
    bg_task_stop(&p->task);
    assert_int_equal(sem_trywait(&p->begun), -1);
}

static void failures_in_a_row_double_the_pause_up_to_the_limit(void **state)
{
    static const struct {
        int result;
        uint64_t pause_us;
    } steps[] = {{-EIO, 1000}, {-EIO, 2000}, {BG_UNCHANGED, 1000}, {-EIO, 4000},
                 {-EIO, 8000}, {-EIO, 8000}, {BG_IDLE, 1000},      {-EIO, 1000}};
    struct puppet *p = *state;

    p->pause_us = 1000;
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        uint64_t start_us = clock_awake_us(); /* any speed: a lower bound */

        p->result = steps[i].result;
        sem_post(&p->may_end);
        sem_wait(&p->begun);
        assert_true(clock_awake_us() - start_us >= steps[i].pause_us); /* any speed: likewise */
        assert_int_equal(status_now().pause_us, steps[i].pause_us);
    }
}

static void unfinished_time_adds_up_while_a_task_works_or_fails_until_it_finishes(void **state)
{
    struct puppet *p = *state;
    uint64_t us;

    while (status_now().unfinished_us == EARLIER_US) /* grows within a step, which may hang */
        (void)poll(NULL, 0, 1);
    assert_int_equal(end_step(p, BG_IDLE, NULL).unfinished_us, EARLIER_US);
    assert_int_equal(end_step(p, -EHOSTDOWN, NULL).unfinished_us, EARLIER_US);
    (void)poll(NULL, 0, 1); /* any speed: the clock only has to advance */
    (void)end_step(p, BG_WORKING, NULL);
    us = end_step(p, BG_IDLE, NULL).unfinished_us;
    assert_true(us > EARLIER_US);
    p->finishes = true;
    (void)poll(NULL, 0, 1); /* any speed: the clock only has to advance */
    (void)end_step(p, -EIO, NULL);
    p->finishes = false;
    assert_true(end_step(p, BG_IDLE, NULL).unfinished_us > us);
    p->finishes = true;
    assert_int_equal(end_step(p, BG_IDLE, NULL).unfinished_us, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            unfinished_time_adds_up_while_a_task_works_or_fails_until_it_finishes, setup, teardown),
        cmocka_unit_test_setup_teardown(the_state_follows_the_steps_and_the_last_error_outlasts_it,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_wake_up_during_a_step_is_not_lost, setup, teardown),
        cmocka_unit_test_setup_teardown(a_stop_during_a_step_is_not_lost_and_no_step_follows, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(failures_in_a_row_double_the_pause_up_to_the_limit, setup,
                                        teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
