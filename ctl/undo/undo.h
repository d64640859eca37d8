/*
 * undo.h - the state of one kvctl undo, and its two large steps (docs/internals/tree-writer.md).
 * Calls block, and return 0 or -errno with a text in past->err.
 */
#ifndef KVFS_CTL_UNDO_UNDO_H
#define KVFS_CTL_UNDO_UNDO_H

#include "common/base/hash.h"
#include "ctl/snapshot/vacancy.h"
#include "ctl/undo/report.h"
#include "ctl/write/restorer.h"

/* The tags of the plan's steps. */
enum step_role : uint8_t {
    ROLE_SELECTED,
    ROLE_PARENT, /* a directory that a selected name needs */
};

struct undo {
    struct past past;
    struct choice choice;
    struct id_map linked; /* the numbers of the files that have lost an alias within the path */
    struct id_map removed_dirs; /* by undo_name_id(), without the slash */
    struct span into;
    struct buf target; /* that, and the path */
    struct tree_writer *writer;
    struct link_table anchors;
    struct restorer restorer;
    struct vacancy vacancy;
    /* By the number of an overwritten file: the undo_name_id() of the entry that it is to get. */
    struct id_map last_overwrites;
    struct undo_report report;
    struct progress progress;
    bool has_written;
};

static inline uint64_t undo_name_id(struct span name)
{
    return hash_xxh3(name) | 1;
}

/* Begins a new pass of u->vacancy. */
void undo_renew_vacancy(struct undo *u);
/* Gives the writer a step for each selected name, and the report each one that has an obstacle. */
int undo_plan(struct undo *u);
/* Carries that out, and corrects the report. */
int undo_replay(struct undo *u);
/* Returns the obstacle that a vacancy's verdict means, if any. */
enum obstacle undo_obstacle_of(enum difference d);

#endif
