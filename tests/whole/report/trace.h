/* trace.h - the events of a run, in order. Tracing never changes what a seed does. */
#ifndef KVFS_TESTS_WHOLE_REPORT_TRACE_H
#define KVFS_TESTS_WHOLE_REPORT_TRACE_H

#include <stdio.h>

/* Each level includes those before it. */
enum trace_level { TRACE_NONE, TRACE_CALLS, TRACE_REQUESTS, TRACE_MESSAGES };

/* Prints events up to this level as they happen. Those of TRACE_CALLS are also kept. */
void trace_open(FILE *out, enum trace_level level);
/* Adds a line, with the time and the calling thread's machine. */
void trace(enum trace_level level, const char *fmt, ...) __attribute__((format(printf, 2, 3)));
/* Prints the latest events that were kept, unless they have been printed already. */
void trace_print_latest(void);

#endif
