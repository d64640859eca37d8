/* log_line.c - looks an event's name up in the table from which common/base/log.c writes it. */
#include "csi/plugin/log_line.h"

#include <string.h>

#include "common/base/log.h"
#include "common/base/text.h"

#define EXIT_PREFIX "kvfs: "
#define PROGRAM_FIELD " kvfs "

static enum log_event find_event(struct span name)
{
    static const enum log_event events[] = {LOG_EVENTS(LOG_EVENT_ID)};

    for (size_t i = 0; i < sizeof(events) / sizeof(events[0]); i++) {
        if (span_eq(name, span_str(log_event_name(events[i]))))
            return events[i];
    }
    return EVENT_NONE;
}

struct log_line log_line_parse(const char *text)
{
    /* A library may have left an unfinished line before the time. */
    const char *program = strstr(text, PROGRAM_FIELD);
    struct log_line line = {.event = EVENT_NONE, .message = text};

    if (span_has_prefix(span_str(text), span_str(EXIT_PREFIX))) {
        line.is_error = true;
        line.message = text + strlen(EXIT_PREFIX);
    } else if (program != NULL) {
        struct span rest = span_str(program + strlen(PROGRAM_FIELD));

        line.is_error = text_is(text_until(&rest, ' '), "error");
        line.message = text + strlen(text) - rest.len;
        line.event = find_event(text_until(&rest, ' '));
    }
    return line;
}
