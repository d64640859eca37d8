/* test_transition.c - a step that its table lacks is fatal only on request. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/base/transition.h"

#define TELL_CHECKS "--tell-checks"

/* Only the runtime of a sanitizer defines it. */
void __sanitizer_set_report_path(const char *path) __attribute__((weak));

enum door { OPEN, SHUT, LOCKED };

static const unsigned transitions[] = {[OPEN] = TO(SHUT), [SHUT] = TO(LOCKED), [LOCKED] = 0};

/* Returns the wait status of a process that takes the step, and exits with its new state. */
static int take_step(enum door door, enum door next, bool fatal)
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        (void)signal(SIGABRT, SIG_DFL);
        if (fatal)
            setenv("KVFS_FATAL_TRANSITIONS", "1", 1);
        else
            unsetenv("KVFS_FATAL_TRANSITIONS");
        TRANSITION(transitions, door, next);
        _exit((int)door);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    return status;
}

static void only_a_missing_step_is_fatal_and_only_on_request(void **state)
{
    (void)state;
    assert_int_equal(take_step(OPEN, SHUT, true), W_EXITCODE(SHUT, 0));
    assert_int_equal(take_step(LOCKED, LOCKED, true), W_EXITCODE(LOCKED, 0));
    assert_int_equal(take_step(OPEN, LOCKED, false), W_EXITCODE(LOCKED, 0));
    assert_int_equal(WTERMSIG(take_step(OPEN, LOCKED, true)), SIGABRT);
}

/* Returns checks_invariants as a new process of this program finds it. */
static bool starts_with_checks(bool is_under_test)
{
    pid_t child = fork();
    int status;

    if (child == 0) {
        if (is_under_test)
            setenv("KVFS_FATAL_TRANSITIONS", "1", 1);
        else
            unsetenv("KVFS_FATAL_TRANSITIONS");
        execl("/proc/self/exe", "test_transition", TELL_CHECKS, NULL);
        abort();
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status) == 1;
}

static void invariants_are_checked_only_under_test_or_a_sanitizer(void **state)
{
    (void)state;
    if (getenv("KVTEST_EMULATOR") != NULL)
        skip(); /* the host cannot execute this program */
    assert_true(starts_with_checks(true));
    assert_int_equal(starts_with_checks(false), &__sanitizer_set_report_path != NULL);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_missing_step_is_fatal_and_only_on_request),
        cmocka_unit_test(invariants_are_checked_only_under_test_or_a_sanitizer),
    };

    if (argc == 2 && strcmp(argv[1], TELL_CHECKS) == 0)
        return checks_invariants;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
