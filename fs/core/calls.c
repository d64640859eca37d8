/* calls.c - the core's calls of the cluster, which note the reason of a failure in who->why. */
#include "fs/core/core.h"

struct ballot write_version(const struct write_result *res)
{
    return res->rec_is == WRITE_SUPERSEDED ? BALLOT_NONE : res->rec.rec.version;
}

static int keep_reason(struct caller *who, int err, const struct err *why)
{
    if (err < 0)
        who->why = *why;
    return err;
}

int core_read(struct fs *fs, struct caller *who, const struct read_args *args,
              struct read_result *out)
{
    return keep_reason(who, cluster_read(fs->cluster, args, who->waiter, out), &out->why);
}

void core_wrote(struct fs *fs, struct span key, const struct write_result *res)
{
    if (res->err == 0)
        follow_wrote(fs->follow, key, write_version(res));
    else if (!res->certain)
        follow_wrote(fs->follow, key, BALLOT_NONE);
}

static int wrote(struct fs *fs, struct caller *who, const struct write_args *args,
                 const struct write_result *res)
{
    core_wrote(fs, args->key, res);
    return keep_reason(who, res->err, &res->why);
}

int core_write(struct fs *fs, struct caller *who, const struct write_args *args,
               struct write_result *out)
{
    (void)cluster_write(fs->cluster, args, who->waiter, out);
    return wrote(fs, who, args, out);
}

int core_write_then(struct fs *fs, struct caller *who, const struct write_args args[2],
                    struct write_result out[2])
{
    int err;

    (void)cluster_write_then(fs->cluster, args, who->waiter, out);
    err = wrote(fs, who, &args[0], &out[0]);
    return err < 0 ? err : wrote(fs, who, &args[1], &out[1]);
}

int core_rename(struct fs *fs, struct caller *who, const struct rename_args *args,
                struct write_result *out)
{
    (void)cluster_rename(fs->cluster, args, who->waiter, out);
    follow_wrote(fs->follow, args->from, BALLOT_NONE);
    core_wrote(fs, args->to, out);
    return keep_reason(who, out->err, &out->why);
}

int core_list(struct fs *fs, struct caller *who, const struct list_args *args,
              struct list_result *out)
{
    return keep_reason(who, cluster_list(fs->cluster, args, who->waiter, out), &out->why);
}

int core_list_dir(struct fs *fs, struct caller *who, const struct list_args *args,
                  struct list_result *out, struct follow_mark *mark)
{
    int err;

    if (listings_get(fs->listings, args, out, mark))
        return 0;
    *mark = follow_mark_dir(fs->follow, args->prefix);
    err = core_list(fs, who, args, out);
    if (err == 0 && out->followed)
        listings_put(fs->listings, args, out, mark);
    else
        mark->epoch = 0;
    return err;
}
