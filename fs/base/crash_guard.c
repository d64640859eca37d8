/* crash_guard.c - the handler of fatal signals. It may run on any thread, and never returns. */
#include "fs/base/crash_guard.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <sys/wait.h>
#include <unistd.h>

#define EXIT_BY_SIGNAL 128 /* plus its number, as in a shell */

static _Atomic pid_t watchdog_pid;
/* Each side sets its own before it reads the other, so no notification begins unnoticed. */
static atomic_bool has_crashed;
static atomic_uint n_notifying;

/* A signal reaches the watchdog even from a thread that has its own descriptor table. */
static bool alert_watchdog(void)
{
    pid_t pid = watchdog_pid;

    return pid > 0 && waitpid(pid, NULL, WNOHANG) == 0 && kill(pid, WATCHDOG_SIGNAL) == 0;
}

/* raise() returns only to pid 1 of a container, which ignores its own signals. */
static void on_fatal_signal(int sig)
{
    has_crashed = true;
    if (!alert_watchdog() && n_notifying > 0) {
        (void)raise(SIGKILL);
        _exit(EXIT_BY_SIGNAL + sig);
    }
    (void)raise(sig);
    __builtin_trap();
}

void crash_guard_install(pid_t watchdog)
{
    static const int signals[] = {SIGABRT, SIGBUS, SIGFPE,  SIGILL,  SIGQUIT,
                                  SIGSEGV, SIGSYS, SIGTRAP, SIGXCPU, SIGXFSZ};
    struct sigaction action = {.sa_handler = on_fatal_signal,
                               .sa_flags = (int)(SA_RESETHAND | SA_NODEFER)};
    struct sigaction old;

    watchdog_pid = watchdog;
    for (size_t i = 0; i < sizeof(signals) / sizeof(signals[0]); i++) {
        if (sigaction(signals[i], NULL, &old) == 0 && old.sa_handler == SIG_DFL)
            (void)sigaction(signals[i], &action, NULL);
    }
}

void crash_guard_check(void)
{
    while (has_crashed)
        (void)pause();
}

void crash_guard_enter(void)
{
    n_notifying++;
    crash_guard_check();
}

void crash_guard_leave(void)
{
    n_notifying--;
}
