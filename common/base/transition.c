/* transition.c - reports a step that a protocol's table lacks, and enables the costly checks. */
#include "common/base/transition.h"

#include <stdlib.h>

#include "common/base/log.h"

#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
#define IS_SANITIZED true
#elif defined(__has_feature)
#define IS_SANITIZED (__has_feature(address_sanitizer) | __has_feature(thread_sanitizer))
#else
#define IS_SANITIZED false
#endif

bool checks_invariants = IS_SANITIZED;

static bool is_under_test(void)
{
    return getenv("KVFS_FATAL_TRANSITIONS") != NULL;
}

/* Runs before main(), so before any thread reads the flag. */
__attribute__((constructor)) static void enable_checks_under_test(void)
{
    checks_invariants |= is_under_test();
}

unsigned transition_check(const unsigned *table, unsigned from, unsigned to, const char *file)
{
    if (from != to && !(table[from] & TO(to))) {
        log_event(EVENT_UNEXPECTED_TRANSITION, "file=%s from=%u to=%u", file, from, to);
        if (is_under_test())
            abort();
    }
    return to;
}
