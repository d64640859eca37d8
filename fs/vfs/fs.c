/* fs.c - the mounted file system: its lifetime, readlink and statfs. */
#include "fs/vfs/impl.h"

#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/host/budgets.h"
#include "fs/core/dirtime.h"
#include "fs/core/root.h"
#include "fs/cache/small_values.h"
#include "fs/file/spill.h"
#include "fs/vfs/place.h"

#define STATFS_JOIN_MS 2000u /* a new worker knows no disk yet, but df must not hang */

/* The feed may report the mount's first write before the result has shown its proposer. */
static void note_proposers(struct fs *fs)
{
    struct ballot own = {0};

    for (unsigned i = 0; (own.proposer = cluster_first_proposer(fs->cluster, i)) != 0; i++)
        cache_proposed(fs->inodes, own);
}

int fs_new(const struct fs_opts *opts, struct fs **out)
{
    struct meta root = meta_of_implicit_dir(&opts->defaults, attr_now_ns());
    struct fs *fs = malloc(sizeof(*fs));
    int err;

    if (fs == NULL)
        return -ENOMEM;
    *fs = (struct fs){.cluster = opts->cluster,
                      .defaults = opts->defaults,
                      .read_one = opts->read_one,
                      .read_only = opts->read_only,
                      .shows_snapshot = opts->shows_snapshot,
                      .policy = opts->policy,
                      .state = opts->state,
                      .hard_ms = opts->hard_ms,
                      .checks_permissions = opts->checks_permissions,
                      .max_value_size = cluster_config(opts->cluster)->max_value_size};
    pthread_mutex_init(&fs->root_lock, NULL);
    start_gate_init(&fs->gate, opts->writeback.timeout_ms);
    losses_init(&fs->losses);
    dir_moves_init(&fs->moves);
    pthread_mutex_init(&fs->open_lock, NULL);
    list_init(&fs->open_files);
    list_init(&fs->open_dirs);
    err = inode_table_new(opts->subdir, &root, &fs->inodes);
    if (err == 0)
        note_proposers(fs);
    if (err == 0 && opts->max_names != 0)
        budget_set_max(fs->inodes, opts->max_names);
    if (err == 0 && !fs->policy.trusts_cache)
        err = listings_new(fs->inodes, memory_budget(MEMORY_LISTINGS), &fs->listings);
    if (err == 0)
        err = dirtimes_new(fs, &fs->dirtimes);
    fs->walks = walks_new();
    fs->aliases = aliases_new(fs->inodes);
    fs->read_cache = read_cache_new(opts->cluster);
    fs->small_values = small_values_new();
    fs->spill = spill_new();
    fs->writeback = writeback_new(fs, &opts->writeback);
    if (err == 0)
        fs->space =
            space_new(opts->cluster, root_subtree(fs->inodes), fs->policy, files_commit_sparse, fs);
    if (fs->walks == NULL || fs->aliases == NULL || fs->read_cache == NULL ||
        fs->small_values == NULL || fs->spill == NULL || fs->writeback == NULL || fs->space == NULL)
        err = -ENOMEM;
    if (err < 0)
        fs_free(fs);
    else
        *out = fs;
    return err;
}

void fs_restrict_root(struct fs *fs)
{
    struct inode *root = inode_get(fs->inodes, INODE_ROOT);
    struct attr_change private = {
        .set = CHANGE_MODE | CHANGE_UID, .mode = 0700, .uid = geteuid(), .ctime_ns = attr_now_ns()};

    inode_change_locally(fs->inodes, root, &private);
    inode_put(fs->inodes, root);
}

/* The directory must exist only when the mount first sees it. */
static int find_subdir(struct fs *fs, struct caller *who)
{
    struct root_binding bond = root_binding(fs->inodes);
    struct found found;
    int err;

    if (!root_is_bound(bond)) {
        err = key_find_dir(fs, who, fs_subdir(fs), READ_MAJORITY, &found);
        if (err < 0)
            return err;
        (void)root_rebind(fs->inodes, bond, (struct root_binding){.state = ROOT_PATH});
    }
    return place_root(fs, who);
}

int fs_load_root(struct fs *fs, struct caller *who)
{
    int err = fs_subdir(fs).len > 0 ? find_subdir(fs, who) : 0;

    if (err == 0)
        err = root_load(fs, who, 0);
    err = caller_result(who, err);
    if (error_is_outage(err))
        fs_restrict_root(fs);
    return err;
}

void fs_free(struct fs *fs)
{
    if (fs == NULL)
        return;
    fs_close_files(fs);
    fs_close_dirs(fs);
    writeback_free(fs->writeback);
    read_cache_free(fs->read_cache);
    small_values_free(fs->small_values);
    spill_free(fs->spill);
    dirtimes_free(fs->dirtimes);
    listings_free(fs->listings);
    walks_free(fs->walks);
    aliases_free(fs->aliases);
    space_free(fs->space);
    inode_table_free(fs->inodes);
    buf_fini(&fs->root_forwards.newest);
    pthread_mutex_destroy(&fs->open_lock);
    pthread_mutex_destroy(&fs->root_lock);
    start_gate_fini(&fs->gate);
    losses_fini(&fs->losses);
    dir_moves_fini(&fs->moves);
    free(fs);
}

struct inode_table *fs_inodes(struct fs *fs)
{
    return fs->inodes;
}

int fs_readlink(struct fs *fs, struct caller *who, uint64_t id, struct buf *out)
{
    struct read_args args = {.want_value = true, .length = PATH_MAX, .from = fs_from(fs, READ_ONE)};
    struct inode *in = inode_get(fs->inodes, id);
    struct read_result res = {0};
    struct buf key = {0};
    int err;

    if (in == NULL)
        return -ESTALE;
    /* If the link was replaced since the lookup, the new one counts: it never was missing. */
    err = bound_check(fs, who, in, REACH_OPEN);
    if (err == 0)
        err = inode_last_key(fs->inodes, in, &key);
    args.key = buf_span(&key);
    args.at_least = inode_newest(fs->inodes, in);
    if (in->state == INODE_SHARED || in->state == INODE_MOVED)
        args.file = inode_attrs(fs->inodes, in).meta.ino;
    if (err == 0)
        err = core_read(fs, who, &args, &res);
    if (err == 0 && (!record_is_live(&res.rec.rec) || !S_ISLNK(res.rec.rec.mode))) {
        inode_set_state(fs->inodes, in, INODE_DISPLACED);
        err = core_refuse(fs, who, in);
    }
    if (err == 0 && res.value.len >= PATH_MAX)
        err = -ENAMETOOLONG;
    if (err == 0)
        buf_add_span(out, value_span(res.value));
    read_result_fini(&res);
    buf_fini(&key);
    inode_put(fs->inodes, in);
    return err < 0 ? err : out->err;
}

void fs_statfs(struct fs *fs, struct caller *who, uint64_t id, struct statvfs *out)
{
    struct inode *in = inode_get(fs->inodes, id); /* NULL within .kvfs */
    struct buf key = {0};
    bool has_key = in != NULL && inode_last_key(fs->inodes, in, &key) == 0;

    (void)start_gate_await(&fs->gate, who, STATFS_JOIN_MS);
    space_statfs(fs->space, who, has_key ? buf_span(&key) : fs_subdir(fs), out);
    out->f_namemax = FILE_NAME_LEN_MAX;
    inode_put(fs->inodes, in);
    buf_fini(&key);
}

void fs_expire_caches(struct fs *fs, const struct caller *who)
{
    if (health_feed_is_overdue(cluster_health(fs->cluster), who->begun_us))
        core_invalidate_caches(fs);
}
