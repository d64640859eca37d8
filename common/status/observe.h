/* observe.h - surveys the nodes until it is known whether they hold the same keys. */
#ifndef KVFS_COMMON_STATUS_OBSERVE_H
#define KVFS_COMMON_STATUS_OBSERVE_H

#include "common/status/report.h"

/* Fills *s, in which only `repeats` is set. 0 or -errno. */
typedef int survey_fn(void *arg, struct survey *s, struct err *err);

/*
 * Repeats the survey while the nodes' digests differ. Blocks. *out is the last, and needs
 * survey_fini() even after an error.
 */
int observe(survey_fn *take, void *arg, struct survey *out, struct err *err);

#endif
