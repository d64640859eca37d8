/*
 * log.h - writes one key=value line per event, to stderr or syslog. Thread-safe; blocks only as
 * stderr does.
 */
#ifndef KVFS_COMMON_BASE_LOG_H
#define KVFS_COMMON_BASE_LOG_H

#include "common/base/log_events.h"

enum log_level {
    LOG_LEVEL_ERROR,
    LOG_LEVEL_WARN,
    LOG_LEVEL_INFO,
    LOG_LEVEL_DEBUG,
};

/*
 * Opens /dev/null in place of closed standard descriptors. Otherwise something that is opened later
 * takes their numbers, and lines of the log are written to it. Call it first of all.
 */
void log_open_std(void);
/*
 * Sets the name in each line (program, not copied) and the most verbose level that is written. Call
 * it before the first thread starts.
 */
void log_open(const char *program, enum log_level most);
void log_to_syslog(void);
/*
 * log_event(EVENT_LISTENING, "addr=%s", addr) writes "2026-01-02T03:04:05.678Z kvnode
 * info listening addr=localhost:8081".
 */
void log_event(enum log_event event, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* The same for the handler of a fatal signal. It allocates nothing, and waits for no reader. */
void log_event_in_handler(enum log_event event, const char *fmt, ...)
    __attribute__((format(printf, 2, 3)));
const char *log_event_name(enum log_event event);
/*
 * Returns a key or text as a value for such a line, quoted and escaped where needed. Each thread
 * has four static buffers, used in turn.
 */
const char *log_quote(const void *data, unsigned long len);
const char *log_text(const char *text); /* the same for a C string */

#endif
