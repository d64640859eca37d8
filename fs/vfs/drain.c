/* drain.c - stores all that a mount has accepted before it ends, and names what it cannot. */
#include "fs/vfs/impl.h"

#include "fs/core/dirtime.h"

void fs_write_back_mappings(struct fs *fs, struct caller *who)
{
    struct file_list all;
    struct meta view;

    fs->is_stopping = true;
    all = file_list(fs, &(struct span){0});
    for (struct file *f; (f = file_next(&all)) != NULL;) {
        if (file_may_be_mapped(f))
            (void)file_sync_kernel(fs, who, f, SYNC_MAPPINGS, &view);
    }
}

/* Keeps the error after which another try is worthwhile, if either is one. */
static int worse(int err, int next)
{
    return next == 0 || failure_is_temporary(err) ? err : next;
}

static int flush_file(void *worst, struct caller *helper, struct file *f)
{
    int err = file_flush(helper, f), old = *(atomic_int *)worst;

    while (!atomic_compare_exchange_weak((atomic_int *)worst, &old, worse(old, err)))
        continue;
    return 0;
}

int fs_flush_all(struct fs *fs, struct caller *who)
{
    atomic_int worst = 0;
    int err;

    fs->is_stopping = true;
    err = files_run_parallel(who, file_list(fs, &(struct span){0}),
                             (struct file_job){file_is_unstored, flush_file, &worst});
    err = worse(err, worst);
    dirtimes_store_all(fs, who);
    return worse(err, cluster_barrier(fs->cluster, BARRIER_DRAINS, who->waiter, &who->why));
}

struct unstored {
    struct fs *fs;
    int err;
    const char *reason;
};

static void record_unstored(void *arg, struct span key)
{
    const struct unstored *u = arg;
    struct loss loss = {.key = key, .cause = LOSS_EXIT, .err = u->err, .reason = u->reason};

    losses_record(&u->fs->losses, &loss);
}

void fs_report_unstored(struct fs *fs, int err, const char *reason)
{
    struct keycache_status behind = cluster_cache_status(fs->cluster, NULL, NULL);
    struct file_list all = file_list(fs, NULL);

    if (all.err < 0)
        losses_record(&fs->losses,
                      &(struct loss){.cause = LOSS_EXIT,
                                     .err = all.err,
                                     .reason = "no memory for the list of open files"});
    for (struct file *f; (f = file_next(&all)) != NULL;)
        file_lose_at_exit(f, err, reason);
    if (behind.err < 0) {
        err = behind.err;
        reason = behind.why.msg;
    }
    if (behind.n_keys > 0)
        cluster_each_unstored(fs->cluster, record_unstored, &(struct unstored){fs, err, reason});
}
