/* eviction.c - the mount can store nothing more, so the process exits without waiting for calls. */
#include "fs/process/eviction.h"

#include <unistd.h>

#include "common/base/log.h"
#include "fs/process/options.h"

#define REPORT_LIMIT_US 1000000U /* a file may be locked by a thread that waits for the kernel */

static void *report_losses(void *fs)
{
    fs_report_unstored(fs, -ENOLCK, "another mount has taken over the tree");
    return NULL;
}

void evict(struct mount *m)
{
    struct timespec until = clock_after_us(REPORT_LIMIT_US);
    pthread_t reporter;

    log_event(EVENT_TREE_LOST, "mountpoint=%s effect=\"the mount ends\"", log_text(m->path));
    if (pthread_create(&reporter, NULL, report_losses, m->fs) == 0)
        (void)pthread_clockjoin_np(reporter, NULL, CLOCK_MONOTONIC, &until);
    _exit(EXIT_FAIL); /* the watchdog or the supervisor then aborts the connection */
}
