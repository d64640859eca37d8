/* transition.c - reports a step that a protocol's table lacks. */
#include "common/base/transition.h"

#include <stdlib.h>

#include "common/base/log.h"

unsigned transition_check(const unsigned *table, unsigned from, unsigned to, const char *file)
{
    if (from != to && !(table[from] & TO(to))) {
        log_event(EVENT_UNEXPECTED_TRANSITION, "file=%s from=%u to=%u", file, from, to);
        if (getenv("KVFS_FATAL_TRANSITIONS") != NULL)
            abort();
    }
    return to;
}
