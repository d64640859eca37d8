/*
 * choice.h - which removals an undo selects: those of some runs, within a time, and of some kinds.
 * Nothing here blocks. Memory grows with the number of runs.
 *
 *     choice_note() for each removal;  choice_find_runs();  choice_keep_only(), perhaps;
 *     choice_match() for each removal of a second scan
 */
#ifndef KVFS_CTL_UNDO_CHOICE_H
#define KVFS_CTL_UNDO_CHOICE_H

#include "ctl/undo/filter.h"

/* The caller sets the first two, and zeroes the others. */
struct choice {
    struct filter filter;
    const struct trash_reach *reach; /* borrowed; of the scans so far */
    bool has_overwritten;            /* by the filter, or because the path names one file */
    struct runs runs;
    bool *is_chosen; /* by the index of a run */
    size_t n_chosen;
    uint64_t n_unstated; /* removals within the time that belong to no run */
};

enum match {
    MATCH_NO,
    MATCH_PERHAPS, /* too little is known of the removal to tell */
    MATCH_YES,
};

int choice_note(struct choice *c, const struct trash_event *e); /* 0 or -ENOMEM */
/* Chooses all runs that match. is_one_file: nothing below the path has a removal. 0 or -ENOMEM. */
int choice_find_runs(struct choice *c, bool is_one_file);
/* True if the user has to say which of the chosen runs is meant. */
bool choice_is_ambiguous(const struct choice *c);
void choice_keep_only(struct choice *c, size_t index);
bool choice_has_kind(const struct choice *c, enum removal_kind kind);
enum match choice_match(const struct choice *c, const struct trash_event *e);
/* Returns the program that this undo's removals name. A repeated command does not select those. */
const char *choice_own_program(const struct choice *c);
void choice_fini(struct choice *c);

#endif
