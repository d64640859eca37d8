/* trash_summary.h - combines what the nodes say about the trash, as text and as JSON. */
#ifndef KVFS_CTL_STATUS_TRASH_SUMMARY_H
#define KVFS_CTL_STATUS_TRASH_SUMMARY_H

#include "common/base/json.h"
#include "common/status/report.h"

struct trash_summary {
    const struct trash_report *newest; /* by its policy; NULL: no node has responded */
    uint64_t horizon_us;               /* the latest */
    uint64_t n_entries, held_bytes;    /* of all replicas */
};
struct trash_summary trash_summary_of(const struct survey *s); /* borrows from s */

/* Prints the state and reach, any shortage, and whether nothing protects against a mistake. */
void trash_summary_print(const struct survey *s);
void trash_summary_print_exclusions(const struct survey *s);
void trash_summary_json(const struct survey *s, struct json *j); /* adds an object */

#endif
