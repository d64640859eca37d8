/* stale.c - invalidates what a quorum has contradicted, see stale.h. */
#include "fs/core/stale.h"

#include "common/base/limits.h"

static bool has_cached_attributes(struct fs *fs, struct span key, enum inode_kind kind)
{
    struct inode *in = inode_find(fs->inodes, key, kind);
    struct found found;
    bool cached =
        in != NULL && inode_recall(fs->inodes, in, VALID_CACHED, 0, &found) == ATTRS_VALID;

    inode_put(fs->inodes, in);
    return cached;
}

static void check_name(struct fs *fs, struct span key, bool cached, bool exists)
{
    if (cached ? !exists : listings_contradict(fs->listings, key, exists))
        cache_invalidate(fs->inodes, key);
}

/* Cached attributes came from the listing or were checked against it, which saves scanning it. */
void stale_check_read(struct fs *fs, const struct read_args *args, const struct read_result *res)
{
    struct span key = args->key;
    uint8_t prefix[KEY_LEN_MAX];
    bool cached;

    if (res->err < 0 || res->lone || !ballot_is_none(args->pin) || res->moved_to.len > 0 ||
        key_is_internal(key) || key_is_marker(key))
        return;
    cached = has_cached_attributes(fs, key, INODE_FILE);
    check_name(fs, key, cached, record_is_live(&res->rec.rec));
    if (args->peek && key.len < KEY_LEN_MAX && (res->has_child || !cached)) {
        memcpy(prefix, key.data, key.len);
        prefix[key.len] = '/';
        key = span_of(prefix, key.len + 1);
        check_name(fs, key, has_cached_attributes(fs, key, INODE_DIR), res->has_child);
    }
}
