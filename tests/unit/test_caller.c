/* test_caller.c - listing the calls under way, and ending their waits. */
#include "fs/base/caller.h"

#include <errno.h>
#include <grp.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

/* --- helpers ---------------------------------------------------------------------------------- */

static struct callers *new_callers(void)
{
    struct callers *c = NULL;

    assert_int_equal(callers_new(&c), 0);
    return c;
}

/* --- tests ------------------------------------------------------------------------------------ */

static void calls_under_way_are_listed_the_oldest_first(void **state)
{
    struct callers *c = new_callers();
    struct caller a, b, d;
    struct call_info info[2];

    (void)state;
    caller_begin(c, CALL_READ, 1, 2, 3, &a);
    caller_begin(c, CALL_OPEN, 1, 2, 4, &b);
    caller_begin(c, CALL_STATFS, 1, 2, 5, &d);
    assert_int_equal(callers_list(c, info, 2), 3);
    assert_true(info[0].call == CALL_READ && info[0].pid == 3);
    assert_true(info[1].call == CALL_OPEN && info[1].pid == 4);
    assert_true(info[0].begun_us <= info[1].begun_us);
    caller_end(&a);
    assert_int_equal(callers_list(c, info, 2), 2);
    assert_true(info[0].call == CALL_OPEN && info[1].call == CALL_STATFS);
    caller_end(&b);
    caller_end(&d);
    assert_int_equal(callers_list(c, NULL, 0), 0);
    callers_free(c);
}

static void all_that_is_under_way_can_be_stopped(void **state)
{
    struct callers *c = new_callers();
    struct caller a, b, later;

    (void)state;
    caller_begin(c, CALL_READ, 0, 0, 1, &a);
    caller_begin(c, CALL_READ, 0, 0, 1, &b);
    callers_stop_all(c);
    caller_begin(c, CALL_READ, 0, 0, 1, &later);
    assert_true(caller_stopped(&a) && caller_stopped(&b) && !caller_stopped(&later));
    caller_end(&a);
    caller_end(&b);
    caller_end(&later);
    callers_free(c);
}

static void nothing_of_an_earlier_call_is_left_in_the_next(void **state)
{
    struct callers *c = new_callers();
    struct caller a;

    (void)state;
    memset(&a, 0xff, sizeof(a)); /* like a stack slot that was used before */
    caller_begin(c, CALL_READ, 0, 0, 1, &a);
    assert_false(a.moves);
    assert_false(caller_stopped(&a));
    assert_string_equal(a.why.msg, "");
    caller_end(&a);
    callers_free(c);
}

static void a_signal_that_is_blocked_or_over_does_not_stop_a_call(void **state)
{
    struct callers *c;
    struct caller who;
    sigset_t set, before;
    int sig;

    (void)state;
    sigemptyset(&set);
    sigaddset(&set, SIGINT);
    pthread_sigmask(SIG_BLOCK, &set, &before); /* before a thread starts that could take it */
    c = new_callers();
    caller_begin(c, CALL_READ, 0, 0, getpid(), &who);
    caller_signalled(&who); /* by a signal that is no longer pending */
    assert_false(caller_stopped(&who));
    caller_end(&who);

    /* A blocked signal is pending, but must not end the call. */
    kill(getpid(), SIGINT);
    caller_begin(c, CALL_READ, 0, 0, getpid(), &who);
    caller_signalled(&who);
    assert_false(caller_stopped(&who));
    caller_end(&who);
    sigwait(&set, &sig);

    caller_begin(c, CALL_READ, 0, 0, 0, &who); /* not a process that could be inspected */
    caller_signalled(&who);
    assert_false(caller_stopped(&who));
    caller_end(&who);
    callers_free(c);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
}

/* Only root may put it in many groups. */
static pid_t stopped_child_in_many_groups(void)
{
    pid_t pid = fork();

    if (pid == 0) {
        gid_t groups[1000];

        for (unsigned i = 0; i < 1000; i++)
            groups[i] = 1000000000 + i;
        (void)setgroups(1000, groups);
        raise(SIGSTOP);
        _exit(0);
    }
    assert_true(pid > 0);
    assert_int_equal(waitpid(pid, NULL, WUNTRACED), pid);
    return pid;
}

/* True if its groups fill several pages of /proc/PID/status, before the signal masks. */
static bool is_long(pid_t pid)
{
    char path[40], text[16384];
    size_t n;
    FILE *f;

    snprintf(path, sizeof(path), "/proc/%d/status", (int)pid);
    f = fopen(path, "r");
    assert_non_null(f);
    n = fread(text, 1, sizeof(text), f);
    fclose(f);
    return n > 8192;
}

static void a_signal_that_means_stop_ends_the_call_of_a_user_in_many_groups(void **state)
{
    struct callers *c;
    struct caller who;
    bool tested;
    pid_t pid;

    (void)state;
    if (getenv("KVTEST_EMULATOR") != NULL) /* /proc shows the emulator's signal handlers */
        skip();
    c = new_callers();
    pid = stopped_child_in_many_groups();
    tested = is_long(pid);
    caller_begin(c, CALL_READ, 0, 0, pid, &who);
    caller_signalled(&who);
    assert_false(caller_stopped(&who));
    assert_int_equal(kill(pid, SIGINT), 0); /* pending while the child is stopped */
    caller_signalled(&who);
    assert_true(caller_stopped(&who));
    caller_end(&who);
    assert_int_equal(kill(pid, SIGKILL), 0);
    assert_int_equal(waitpid(pid, NULL, 0), pid);
    callers_free(c);
    if (!tested)
        skip();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(calls_under_way_are_listed_the_oldest_first),
        cmocka_unit_test(all_that_is_under_way_can_be_stopped),
        cmocka_unit_test(nothing_of_an_earlier_call_is_left_in_the_next),
        cmocka_unit_test(a_signal_that_is_blocked_or_over_does_not_stop_a_call),
        cmocka_unit_test(a_signal_that_means_stop_ends_the_call_of_a_user_in_many_groups),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
