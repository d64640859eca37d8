/* err.h - error messages for people. Each caller on the way out puts its own context in front. */
#ifndef KVFS_COMMON_BASE_ERR_H
#define KVFS_COMMON_BASE_ERR_H

struct err {
    char msg[512];
};

/*
 * Sets the message (truncated if too long) and returns `code`, so that callers can write `return
 * err_set(e, -EINVAL, ...)`. e may be NULL.
 */
int err_set(struct err *e, int code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));
/* Puts "text: " before the message and returns `code`. e may be NULL. */
int err_wrap(struct err *e, int code, const char *fmt, ...) __attribute__((format(printf, 3, 4)));

#endif
