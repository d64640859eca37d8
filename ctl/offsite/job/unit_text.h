/*
 * unit_text.h - the part of systemd's syntax that a job's files use. The readers undo the writers,
 * and accept any text. Pure; running out of memory shows in out->err.
 */
#ifndef KVFS_CTL_OFFSITE_JOB_UNIT_TEXT_H
#define KVFS_CTL_OFFSITE_JOB_UNIT_TEXT_H

#include "common/base/buf.h"

/* Appends the text as one word of a command line, or as a part of one. */
void unit_add_escaped(struct buf *out, struct span text);
/* Appends each word of a command line, with a NUL. */
void unit_split_words(struct buf *out, struct span command);
/* Returns the value of the first line "NAME=VALUE", which it borrows; empty if there is none. */
struct span unit_setting(struct span unit, const char *name);

/* Appends an assignment of an EnvironmentFile. */
void unit_add_variable(struct buf *out, struct span name, struct span value);
/* Appends the name and the value of each assignment, each with a NUL. */
void unit_split_variables(struct buf *out, struct span file);

#endif
