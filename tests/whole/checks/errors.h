/* errors.h - decides whether the faults explain an error, a slow call, or a line of a log. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_ERRORS_H
#define KVFS_TESTS_WHOLE_CHECKS_ERRORS_H

#include "tests/whole/world.h"

/* Stands for any error that the manual allows, given the faults. A change may still take effect. */
#define EXCUSED (-ECANCELED)

enum effect { LOOKS_UP, READS, DELETES, STORES };

struct attempt {
    const struct session *session; /* NULL: it went over HTTP */
    const struct node *gateway;    /* to this node */
    enum effect effect;
    uint64_t since_us; /* faults from then on may have affected it */
    const char *what;
};

/* True if the mount may have been unable to reach a quorum at some time since then. */
bool may_have_lacked_quorum(const struct seat *s, uint64_t since_us);
/* The same for long enough to lose a lock or a tree that it held then. */
bool may_have_lost_lease(const struct seat *s, uint64_t since_us);
/* True if every node has known since then that no key's quorum has any room. */
bool were_disks_known_full(uint64_t since_us);

/*
 * Returns EXCUSED for an error that a fault explains, and fails the run for such an error without a
 * fault. Returns all other results, such as -ENOENT, for the workload to check.
 */
int vet_error(const struct attempt *a, int err);
/* Checks how long the mount took to answer one request of the kernel. */
void vet_duration(const struct session *s, const char *request, uint64_t sent_us);
/* Checks a log event of the calling thread's process, and notes a mount's setbacks. */
void vet_event(const char *name, struct span details);

#endif
