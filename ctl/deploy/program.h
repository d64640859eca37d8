/* program.h - runs systemctl and other programs from the PATH. Functions block until they exit. */
#ifndef KVFS_CTL_DEPLOY_PROGRAM_H
#define KVFS_CTL_DEPLOY_PROGRAM_H

#include "common/base/buf.h"
#include "common/base/err.h"

/*
 * Appends to *out what the program writes to `fd`, which is its stdout or stderr. argv ends with
 * NULL. Returns the exit status, or -errno if it could not run or was killed.
 */
int program_run(const char *const *argv, int fd, struct buf *out, struct err *err);
/* Shows only its errors. unit may be NULL. True on success. */
bool systemctl(const char *verb, const char *unit);

#endif
