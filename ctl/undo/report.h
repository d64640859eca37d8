/*
 * report.h - what kvctl undo counts and prints. Calls block only to print, and on a temporary file.
 * They return 0 or -errno.
 */
#ifndef KVFS_CTL_UNDO_REPORT_H
#define KVFS_CTL_UNDO_REPORT_H

#include "ctl/base/progress.h"
#include "ctl/snapshot/summary.h"
#include "ctl/undo/choice.h"
#include "ctl/undo/pick.h"

/* Starts as {0}. */
struct undo_report {
    struct summary summary; /* of the selected names that are back, or are to be */
    uint64_t n_bytes;
    uint64_t n_parents, n_substitutes; /* directories that are not selected, but needed */
    uint64_t n_moved_back;             /* files that return to their former names */
    struct buf moves;        /* the first of those: both names, each as by buf_bytes16() */
    uint64_t n_with_earlier; /* names of which the runs have destroyed several versions */
    uint64_t n_failed, n_by_obstacle[N_OBSTACLES];
    struct buf first_failed[N_OBSTACLES];
    struct tree_plan failures;
};

/* Counts a selected name that is back, or is to be. */
int undo_report_add(struct undo_report *r, const struct name_pair *p);
/* Notes a selected name that does not come back. */
int undo_report_fail(struct undo_report *r, struct span name, enum obstacle obstacle);
void undo_report_fini(struct undo_report *r);

struct local_time {
    char text[32];
};
struct local_time local_time_of(uint64_t time_us);

/* Prints a table of the chosen runs, perhaps numbered from 1. */
int undo_print_runs(const struct choice *c, bool is_numbered);
void undo_print_plan(const struct undo_report *r, const struct choice *c);
/* Names each failure with its reason, on stderr. */
int undo_print_failures(const struct undo_report *r);
/* Prints the document of --json. Without a report it has only the runs. */
int undo_print_json(const struct undo_report *r, const struct choice *c, struct span path,
                    bool applied);

#endif
