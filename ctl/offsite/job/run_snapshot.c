/* run_snapshot.c - no older snapshot is deleted before a file is known to be live. */
#include "ctl/offsite/job/run_snapshot.h"

#include "common/cluster/cluster_cut.h"
#include "ctl/write/markers.h"
#include "ctl/base/stop.h"

static int on_tick(void *snapshot, const struct snap *so_far)
{
    struct run_snapshot *s = snapshot;

    s->progress->n_keys = so_far->n_keys;
    progress_update(s->progress);
    return stop_check(NULL);
}

static void on_unreadable(void *snapshot, struct span key, const struct err *why)
{
    omissions_add(((struct run_snapshot *)snapshot)->omissions, key, why->msg);
}

int run_snapshot_take(struct run_snapshot *s, struct err *err)
{
    struct capture_args args = {.tick = on_tick, .on_unreadable = on_unreadable, .ctx = s};
    int rc;

    *s->omissions = (struct omissions){0};
    args.snap.name = offsite_snapshot_name(s->job, s->lease->id, s->name);
    args.snap.prefix = s->job->prefix;
    rc = cluster_capture(s->job->cluster, &args, NULL, err);
    if (rc == -EINTR)
        (void)stop_check(err);
    if (rc == 0)
        s->snap = args.snap;
    return rc < 0 ? err_wrap(err, rc, "cannot take a snapshot") : 0;
}

/* False also if the keys cannot be listed. */
static bool has_live_file(const struct offsite_job *job)
{
    struct list_args args = {.prefix = job->prefix, .limit = LIST_LIMIT_DEFAULT};
    struct list_result page = {0};
    bool is_found = false;
    int rc;

    do {
        struct list_result last = page;
        struct cursor entries;
        struct entry e;

        args.start_after = buf_span(&last.next);
        rc = cluster_list(job->cluster, &args, NULL, &page);
        list_result_fini(&last);
        entries = cursor_of(buf_span(&page.entries));
        while (rc == 0 && !is_found && entry_next(&entries, &e) > 0)
            is_found = key_is_file(e.key, e.mode, e.size);
    } while (rc == 0 && !is_found && page.more);
    list_result_fini(&page);
    return is_found;
}

bool run_snapshot_make_room(const struct offsite_job *job, const struct saved_backup *saved)
{
    if (!has_live_file(job) || offsite_delete_snapshots(job, saved->run, saved->run, NULL) <= 0)
        return false;
    output_warn("the cluster is full, so the job has deleted its snapshot, which the backup %.*s "
                "holds; waiting for that room",
                BACKUP_SHORT_ID_LEN, saved->id);
    return true;
}

int run_snapshot_keep(struct run_snapshot *s, struct err *err)
{
    int rc = offsite_delete_snapshots(s->job, 0, s->snap.number - 1, err);

    s->is_kept = rc >= 0;
    return rc < 0 ? rc : 0;
}

void run_snapshot_end(const struct run_snapshot *s)
{
    bool stays = s->is_kept && s->lease->enabled_us != 0 && s->omissions->n == 0;
    struct err why = {0};

    if (s->snap.number != 0 && !stays &&
        offsite_delete_snapshots(s->job, s->snap.number, s->snap.number, &why) < 0)
        output_warn("cannot delete the snapshot %s: %s", s->name, why.msg);
}
