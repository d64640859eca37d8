/*
 * retained.h - fills a breakdown with the keys of a snapshot whose contents no live file has.
 * A file that was only renamed is not among them; one that was changed in part counts in full.
 * Memory: a slot of an id_map for each live key, and for each that it counts.
 */
#ifndef KVFS_CTL_USAGE_RETAINED_H
#define KVFS_CTL_USAGE_RETAINED_H

#include "ctl/base/command.h"
#include "ctl/usage/breakdown.h"

/* As census_take(). -ENOENT: there is no such snapshot, or it lacks the path. */
int retained_take(struct ctl *ctl, const char *snapshot, struct breakdown *b, bool may_be_file,
                  struct err *err);

#endif
