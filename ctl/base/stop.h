/* stop.h - a request to end the command early, but cleanly. Any thread. */
#ifndef KVFS_CTL_BASE_STOP_H
#define KVFS_CTL_BASE_STOP_H

#include "common/base/err.h"

#define STOP_POLL_MS 50U

/* Makes SIGINT, SIGTERM and SIGHUP such a request. The same signal again ends the process. */
void stop_on_signals(void);
void stop_request(const char *reason); /* a static text */
/* 0, or -EINTR with the reason in err, which may be NULL. */
int stop_check(struct err *err);
/* The same after blocking for so long, or until a request. */
int stop_wait(unsigned ms, struct err *err);

#endif
