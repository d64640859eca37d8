/*
 * job.h - a job saves one prefix to one repository. This is its description, its entry in the
 * cluster's table of backups, and its snapshots. Unless noted, calls block, need an admin token,
 * and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_OFFSITE_JOB_JOB_H
#define KVFS_CTL_OFFSITE_JOB_JOB_H

#include "common/cluster/cluster_catalog.h"
#include "common/proto/snapshot/backup_table.h"
#include "ctl/offsite/repository.h"

/* Starts as {0}. Its owner finishes the repository, even after an error. */
struct offsite_job {
    struct repository repository;
    struct span prefix;
    struct cluster *cluster; /* borrowed */
};

/* Sets the prefix, and calls repository_locate(). Needs no cluster. */
int offsite_locate(struct offsite_job *job, struct ctl *ctl, struct err *err);
/* Sets job->cluster, and checks that it and the token allow backups. */
int offsite_connect(struct offsite_job *job, struct ctl *ctl, struct err *err);

/* "offsite-" and a hash of the location and prefix. Units and snapshots are named after it. */
struct offsite_name {
    char text[32];
};
struct offsite_name offsite_name(const struct offsite_job *job);

/*
 * Called like an edit_fn, with the job's entry, which is added if it is missing. What it puts there
 * must last until the change has returned.
 */
typedef int offsite_change_fn(void *ctx, struct backup_table *t, struct backup_job *entry);
/* Any thread. If `change` itself returns the error, *err is left unchanged. */
int offsite_change(const struct offsite_job *job, offsite_change_fn *change, void *ctx,
                   struct err *err);
/* Sets *out to the table's origin, or to 0 if the cluster never had a job. */
int offsite_read_origin(struct cluster *cluster, uint64_t *out, struct err *err);
/* Sets *out to the enabled_us of the job's entry, or to 0 if it has none. */
int offsite_read_enabled(const struct offsite_job *job, uint64_t *out, struct err *err);

/* Names a run's snapshot. The result is in *out, which has CATALOG_NAME_LEN_MAX bytes. */
struct span offsite_snapshot_name(const struct offsite_job *job, uint64_t run_id, char *out);
/* Deletes the job's snapshots with a number from `first` to `last`. Returns how many, or -errno. */
int offsite_delete_snapshots(const struct offsite_job *job, uint64_t first, uint64_t last,
                             struct err *err);

#endif
