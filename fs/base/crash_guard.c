/* crash_guard.c - the handler of fatal signals. It may run on any thread, and never returns. */
#include "fs/base/crash_guard.h"

#include <inttypes.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/auxv.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/log.h"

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

static uintptr_t instruction_of(const ucontext_t *context)
{
#if defined(__x86_64__)
    return (uintptr_t)context->uc_mcontext.gregs[REG_RIP];
#elif defined(__aarch64__)
    return (uintptr_t)context->uc_mcontext.pc;
#else
    (void)context;
    return 0;
#endif
}

/* Linux logs only faults without a handler. `entry` shows where the program was loaded. */
static void log_crash(int sig, const siginfo_t *info, const ucontext_t *context)
{
    log_event_in_handler(EVENT_CRASHED,
                         "signal=%s address=0x%" PRIxPTR " instruction=0x%" PRIxPTR " entry=0x%lx",
                         sigabbrev_np(sig), info->si_code > 0 ? (uintptr_t)info->si_addr : 0,
                         instruction_of(context), getauxval(AT_ENTRY));
}

/* raise() returns only to pid 1 of a container, which ignores its own signals. */
static void on_fatal_signal(int sig, siginfo_t *info, void *context)
{
    has_crashed = true;
    log_crash(sig, info, context);
    if (!alert_watchdog() && n_notifying > 0) {
        (void)raise(SIGKILL);
        _exit(EXIT_BY_SIGNAL + sig);
    }
    (void)raise(sig);
    __builtin_trap();
}

void crash_stack_begin(struct crash_stack *stack)
{
    stack_t old;

    if (sigaltstack(NULL, &old) == 0 && (old.ss_flags & SS_DISABLE))
        (void)sigaltstack(&(stack_t){.ss_sp = stack, .ss_size = sizeof(*stack)}, NULL);
}

void crash_stack_end(const struct crash_stack *stack)
{
    stack_t old;

    if (sigaltstack(NULL, &old) == 0 && old.ss_sp == stack)
        (void)sigaltstack(&(stack_t){.ss_flags = SS_DISABLE}, NULL);
}

void crash_guard_install(pid_t watchdog)
{
    static const int signals[] = {SIGABRT, SIGBUS, SIGFPE,  SIGILL,  SIGQUIT,
                                  SIGSEGV, SIGSYS, SIGTRAP, SIGXCPU, SIGXFSZ};
    static struct crash_stack main_stack;
    struct sigaction action = {.sa_sigaction = on_fatal_signal,
                               .sa_flags =
                                   (int)(SA_RESETHAND | SA_NODEFER | SA_SIGINFO | SA_ONSTACK)};
    struct sigaction old;

    watchdog_pid = watchdog;
    crash_stack_begin(&main_stack);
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
