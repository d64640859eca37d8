/* backups.h - the off-site backup jobs in kvctl status. */
#ifndef KVFS_CTL_STATUS_BACKUPS_H
#define KVFS_CTL_STATUS_BACKUPS_H

#include "common/status/diagnosis.h"
#include "ctl/status/survey.h"

struct backups;

/*
 * Reads the jobs from a quorum, or else takes the copy of a surveyed node. It is no error if they
 * stay unknown. Blocks. NULL: out of memory.
 */
struct backups *backups_fetch(struct ctl *ctl, const struct survey *s);
void backups_free(struct backups *b);

/* As backup_jobs_diagnose(). */
void backups_diagnose(const struct backups *b, struct diagnosis *d);
void backups_print(const struct backups *b);
/* Adds "backups", "backups_source" and any "unfinished_restores" to an open object. */
void backups_json(const struct backups *b, struct json *j);

#endif
