/*
 * log_line.h - parses a line that kvfs has written to stderr. Pure.
 *
 * A reload can put any release of kvfs under any release of the keeper, and the log is the only
 * stream of events that all of them share. So the layout "TIME kvfs LEVEL EVENT FIELDS" and the
 * events that loss.c uses are an interface, which tests/compat/test_reload_csi.py checks.
 */
#ifndef KVFS_CSI_PLUGIN_LOG_LINE_H
#define KVFS_CSI_PLUGIN_LOG_LINE_H

#include "common/base/log_events.h"

struct log_line {
    enum log_event event; /* EVENT_NONE: the line has none, or one that this release lacks */
    bool is_error;        /* an event of that level, or the message with which kvfs exits */
    const char *message;  /* the line without time, program and level; only for people to read */
};

/* The result borrows from text, which has no newline. */
struct log_line log_line_parse(const char *text);

#endif
