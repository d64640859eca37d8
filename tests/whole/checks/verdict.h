/* verdict.h - the guarantees that a run checks, and the bugs that are known to break them. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_VERDICT_H
#define KVFS_TESTS_WHOLE_CHECKS_VERDICT_H

#include <stdbool.h>

enum guarantee {
    /* Those of the README: */
    DURABLE,
    CONSISTENT,
    AVAILABLE,
    ATOMIC,
    SAFE_TO_SHARE,
    SELF_REPAIRING,
    RESIZABLE,
    /* Those of the manual: */
    FAILOVER,
    SNAPSHOTS,
    BACKUPS,
    QUOTAS,
    EXPIRY,
    DOCUMENTED_ERRORS,
    PROGRESS,
    NO_LEFTOVERS,
    N_GUARANTEES,
};

/* A run that meets one of these goes on. Fixing one means deleting it here. */
enum known_bug {
    BUG_WRONG_CLOCK_EVICTS_SNAPSHOT,
    BUG_NEW_NAME_HIDES_KEPT_DATA,
    N_KNOWN_BUGS,
};

extern const char *const guarantee_names[N_GUARANTEES];
extern const char *const known_bug_names[N_KNOWN_BUGS];

/* Counts a check, and fails the run with this message unless it holds. */
#define REQUIRE(guarantee, holds, ...)                                                             \
    (verdict_count(guarantee), (holds) ? (void)0 : violate(guarantee, __VA_ARGS__))

void verdict_count(enum guarantee g);
_Noreturn void violate(enum guarantee g, const char *fmt, ...)
    __attribute__((format(printf, 2, 3)));
/* Counts the bug. Fails the run instead if the environment has KVFS_SIM_STRICT. */
void meet_known_bug(enum known_bug bug);

#endif
