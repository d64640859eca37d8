/* polling.c - the pauses grow, so that they add about 5 % to a wait of any length. */
#include "ctl/base/polling.h"

#include <errno.h>
#include <time.h>

#include "common/base/clock.h"
#include "common/base/minmax.h"
#include "ctl/base/output.h"

#define PAUSE_MIN_MS 20U
#define PAUSE_MAX_MS 1000U

int polling_run(look_fn *look, void *arg, uint64_t deadline_us, struct err *err)
{
    bool is_shown = output_is_interactive();
    struct err why = {0};
    int rc;

    for (uint64_t ms = PAUSE_MIN_MS;; ms = min_u64(ms + ms / 20, PAUSE_MAX_MS)) {
        uint64_t now_us, pause_us;

        rc = look(arg, &why);
        now_us = clock_awake_us();
        if (rc != -EAGAIN || now_us >= deadline_us)
            break;
        if (is_shown)
            output_redraw(why.msg);
        pause_us = min_u64(ms * 1000, deadline_us - now_us);
        (void)nanosleep(
            &(struct timespec){(time_t)(pause_us / 1000000), (long)(pause_us % 1000000 * 1000)},
            NULL);
        why.msg[0] = '\0';
    }
    if (is_shown)
        output_redraw("");
    return rc < 0 ? err_set(err, rc, "%s", why.msg) : rc;
}
