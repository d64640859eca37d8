/* quota.c - quotas in statfs, and before a directory moves into one. */
#include "fs/vfs/quota.h"

#include "common/base/minmax.h"
#include "common/client/round/health.h"
#include "common/cluster/cluster_usage.h"

#define QUERY_TIMEOUT_MS 300U /* df must not hang with the cluster */
#define KEYS_LEFT_UNLIMITED 1000000000U

/* Returns the quotas on any key of the prefix. The caller finishes the table. */
static struct usage_table query(struct fs *fs, struct caller *who, struct span prefix)
{
    struct quota_query q = {prefix, MESSAGE_NODE_NONE, .timeout_ms = QUERY_TIMEOUT_MS};
    struct err why;

    (void)cluster_run(fs->cluster, cluster_query_quotas, &q, who->waiter, &why);
    return q.table;
}

static uint64_t left_of(int64_t limit, int64_t used)
{
    if (limit == QUOTA_NO_LIMIT)
        return UINT64_MAX;
    return used < limit ? (uint64_t)(limit - used) : 0;
}

void quota_apply_to_statfs(struct fs *fs, struct caller *who, struct span key, struct statvfs *st)
{
    uint64_t least_bytes = UINT64_MAX, least_keys = UINT64_MAX, on_disks = st->f_bavail;
    struct usage_table quotas = query(fs, who, key);
    const struct usage_row *row = usage_table_innermost(&quotas, key);

    if (row != NULL) { /* without a limit, df can still show the keys in use */
        st->f_ffree = st->f_favail = KEYS_LEFT_UNLIMITED;
        st->f_files = (uint64_t)row->used.keys + KEYS_LEFT_UNLIMITED;
    }
    for (; row != NULL; row = row->outer) {
        uint64_t bytes = left_of(row->limit.bytes, row->used.bytes);
        uint64_t keys = left_of(row->limit.keys, row->used.keys);

        if (bytes < least_bytes) {
            least_bytes = bytes;
            st->f_blocks = ((uint64_t)row->limit.bytes + st->f_frsize - 1) / st->f_frsize;
            st->f_bfree = bytes / st->f_frsize;
            st->f_bavail = min_u64(st->f_bfree, on_disks);
        }
        if (keys < least_keys) {
            least_keys = keys;
            st->f_files = (uint64_t)row->limit.keys;
            st->f_ffree = st->f_favail = keys;
        }
    }
    usage_table_fini(&quotas);
}

struct room {
    uint64_t bytes, keys;
};

/* The bytes of a linked file stay charged where they are. */
static int take_room(void *ctx, const struct entry *e)
{
    struct room *left = ctx;
    uint64_t bytes = e->group == 0 ? e->size - e->hole_len : 0;

    if (bytes > left->bytes || left->keys == 0)
        return -EDQUOT;
    left->bytes -= bytes;
    left->keys--;
    return 0;
}

/* Finds the least that is left of the quotas which have `to` but not `from`. False: none has. */
static bool find_room(const struct usage_table *quotas, struct span from, struct span to,
                      struct room *left)
{
    const struct usage_row *row = usage_table_innermost(quotas, to);

    *left = (struct room){UINT64_MAX, UINT64_MAX};
    for (; row != NULL && !span_has_prefix(from, row->prefix); row = row->outer) {
        left->bytes = min_u64(left->bytes, left_of(row->limit.bytes, row->used.bytes));
        left->keys = min_u64(left->keys, left_of(row->limit.keys, row->used.keys));
    }
    return left->bytes != UINT64_MAX || left->keys != UINT64_MAX;
}

int quota_check_move(struct fs *fs, struct caller *who, struct span from, struct span to)
{
    uint64_t serial = health_quotas(cluster_health(fs->cluster));
    struct usage_table quotas;
    struct room left;
    bool enters;

    pthread_mutex_lock(&fs->quotas_lock);
    enters = fs->quotas.serial < serial || find_room(&fs->quotas, from, to, &left);
    pthread_mutex_unlock(&fs->quotas_lock);
    if (!enters)
        return 0;
    quotas = query(fs, who, fs->subdir);
    enters = find_room(&quotas, from, to, &left);
    pthread_mutex_lock(&fs->quotas_lock);
    usage_table_fini(&fs->quotas);
    fs->quotas = quotas;
    pthread_mutex_unlock(&fs->quotas_lock);
    return enters ? core_each_key(fs, who, from, take_room, &left) : 0;
}
