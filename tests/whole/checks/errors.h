/* errors.h - decides whether the faults explain an error, a slow call, or a line of a log. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_ERRORS_H
#define KVFS_TESTS_WHOLE_CHECKS_ERRORS_H

#include "tests/whole/checks/identities.h"
#include "tests/whole/checks/leases.h"
#include "tests/whole/checks/reach.h"

#define CONTENTION_TIMEOUTS 12U /* after which a writer gets EBUSY */

/* Stands for any error that the manual allows, given the faults. A change may still take effect. */
#define EXCUSED (-ECANCELED)

enum effect { LOOKS_UP, READS, DELETES, STORES };

struct attempt {
    struct session *session;    /* NULL: it went over HTTP */
    const struct node *gateway; /* to this node */
    enum effect effect;
    uint64_t since_us; /* faults from then on may have affected it */
    const char *what;
    struct file_ref file;
    uint64_t locked_us; /* when its program first asked for a lock; 0: never */
};

/*
 * Returns EXCUSED for an error that a fault explains, and fails the run for such an error without a
 * fault. Returns all other results, such as -ENOENT, for the workload to check.
 */
int vet_error(const struct attempt *a, int err);
/* Checks how long the mount took to answer one request of the kernel. */
void vet_duration(const struct session *s, struct file_ref file, const char *request,
                  uint64_t sent_us);
/* The same for a READ that needs no node. Writers wait for its pages, so no outage may hold it. */
void vet_local_read(const struct session *s, uint64_t sent_us);
/* Checks a log event of the calling thread's process, and notes a mount's setbacks. */
void vet_event(const char *name, struct span details);

#endif
