/* verdict.h - the guarantees that a run checks. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_VERDICT_H
#define KVFS_TESTS_WHOLE_CHECKS_VERDICT_H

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
    DATES,
    TRASH,
    DOCUMENTED_ERRORS,
    PROGRESS,
    NO_LEFTOVERS,
    N_GUARANTEES,
};

extern const char *const guarantee_names[N_GUARANTEES];

/* Counts a check, and fails the run with this message unless it holds. */
#define REQUIRE(guarantee, holds, ...)                                                             \
    (verdict_count(guarantee), (holds) ? (void)0 : violate(guarantee, __VA_ARGS__))

void verdict_count(enum guarantee g);
[[noreturn]] void violate(enum guarantee g, const char *fmt, ...)
    __attribute__((format(printf, 2, 3)));

#endif
