/* undo_command.h - the command line that brings back the keys of a run. Pure. */
#ifndef KVFS_COMMON_ACTIVITY_UNDO_COMMAND_H
#define KVFS_COMMON_ACTIVITY_UNDO_COMMAND_H

#include "common/activity/runs.h"

/* Appends a space and a word for the shell, in ASCII. Some bytes need the quotes of bash. */
void shell_add_word(struct buf *out, struct span word);
/*
 * Appends " undo" with the arguments that select this part of the run. False, and nothing is
 * appended: the trash has the contents of none of its keys. path: unless it is empty, names the
 * part's directory or file in place of its key.
 */
bool undo_command_add(struct buf *out, const struct run *run, enum removal_kind kind,
                      struct span path);

#endif
