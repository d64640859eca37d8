/* crashes.c - keeps the mounts' handler of fatal signals out of the simulation's one process. */
#include "fs/base/crash_guard.h"

void __wrap_crash_guard_install(pid_t watchdog);

/* A simulated mount that is killed never ends its notifications, so a crash would be SIGKILL. */
void __wrap_crash_guard_install(pid_t watchdog)
{
    (void)watchdog;
}
