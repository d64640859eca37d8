/* progress.h - counts keys and bytes, and shows a progress bar if stderr is a terminal. */
#ifndef KVFS_CTL_BASE_PROGRESS_H
#define KVFS_CTL_BASE_PROGRESS_H

#include <stdio.h>

#include "common/base/json.h"

struct progress {
    /* The caller updates these. */
    uint64_t n_keys, n_bytes;
    uint64_t done, total; /* in any unit; total 0: unknown, so only the counts are shown */

    bool visible;
    uint64_t started_us, drawn_us;
};

void progress_start(struct progress *p);
/* Redraws the bar, at most ten times a second. */
void progress_update(struct progress *p);
/* Erases the bar. */
void progress_end(struct progress *p);
/* Prints "VERB 3 keys, 1.5 MiB, in 0.2 s." */
void progress_print(const struct progress *p, FILE *to, const char *verb);
/* The same to stdout, with "KEY:" after the verb unless that is empty. */
void progress_print_of(const struct progress *p, const char *verb, struct span key);
/* Adds keys, bytes and seconds to an open object. */
void progress_json(const struct progress *p, struct json *j);

#endif
