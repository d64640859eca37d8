/*
 * crash_guard.h - lets a mount that crashes log that, and end.
 *
 * A core dump waits for all threads. One that notifies the kernel may wait uninterruptibly for a
 * call that the crashed process will never answer. So a crash first has the watchdog abort the
 * connection (connection.h). Without a watchdog, it gives up the core if such a thread exists.
 */
#ifndef KVFS_FS_BASE_CRASH_GUARD_H
#define KVFS_FS_BASE_CRASH_GUARD_H

#include <signal.h>

#define WATCHDOG_SIGNAL SIGRTMIN /* makes the watchdog abort the connection */

/* The handler runs on this after a stack overflow. Each thread needs its own. */
struct crash_stack {
    char bytes[64 * 1024];
};
/* For the calling thread, unless a sanitizer has given it one. */
void crash_stack_begin(struct crash_stack *stack);
void crash_stack_end(const struct crash_stack *stack);

/*
 * Handles each signal that dumps core and has no handler yet. Call it on the main thread.
 * watchdog: its pid; none if <= 0.
 */
void crash_guard_install(pid_t watchdog);
/* Call these around a notification, on any thread. The first never returns after a crash. */
void crash_guard_enter(void);
void crash_guard_leave(void);
/* Never returns after a crash. Call it before an aborted connection is taken for an unmount. */
void crash_guard_check(void);

#endif
