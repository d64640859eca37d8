/* trace.c - prints events, and keeps the latest in a ring. */
#include "tests/whole/report/trace.h"

#include <stdarg.h>

#include "tests/whole/sched/vt.h"

#define KEPT_MAX 60U
#define LINE_CAP 400U

static FILE *output;
static enum trace_level shown;
static char kept[KEPT_MAX][LINE_CAP];
static uint64_t n_kept;

void trace_open(FILE *out, enum trace_level level)
{
    output = out;
    shown = level;
}

void trace(enum trace_level level, const char *fmt, ...)
{
    char *line = kept[n_kept % KEPT_MAX];
    va_list ap;
    int len;

    if (level > shown && level > TRACE_CALLS)
        return;
    len = snprintf(line, LINE_CAP, "%4llu.%06llu %-8s", (unsigned long long)(vt_now() / VT_S),
                   (unsigned long long)(vt_now() % VT_S), vt_process()->machine->name);
    va_start(ap, fmt);
    (void)vsnprintf(line + len, LINE_CAP - (size_t)len, fmt, ap);
    va_end(ap);
    n_kept++;
    if (level <= shown)
        (void)fprintf(output, "%s\n", line);
}

void trace_print_latest(void)
{
    for (uint64_t i = n_kept > KEPT_MAX ? n_kept - KEPT_MAX : 0; shown == TRACE_NONE && i < n_kept;
         i++)
        (void)fprintf(output, "%s\n", kept[i % KEPT_MAX]);
}
