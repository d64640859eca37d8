/* stop.c - one flag for the process, which signal handlers may set. */
#include "ctl/base/stop.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stddef.h>

static const char *_Atomic requested;

static void on_signal(int signum)
{
    requested = "interrupted";
    signal(signum, SIG_DFL);
}

void stop_on_signals(void)
{
    static const int signals[] = {SIGINT, SIGTERM, SIGHUP};

    for (size_t i = 0; i < sizeof(signals) / sizeof(*signals); i++)
        if (signal(signals[i], on_signal) == SIG_IGN)
            signal(signals[i], SIG_IGN);
}

void stop_request(const char *reason)
{
    requested = reason;
}

int stop_check(struct err *err)
{
    const char *reason = requested;

    return reason != NULL ? err_set(err, -EINTR, "%s", reason) : 0;
}

int stop_wait(unsigned ms, struct err *err)
{
    for (unsigned waited = 0; waited < ms && requested == NULL; waited += STOP_POLL_MS)
        (void)poll(NULL, 0, STOP_POLL_MS);
    return stop_check(err);
}
