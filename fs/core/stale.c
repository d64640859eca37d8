/* stale.c - invalidates what a quorum has contradicted, see stale.h. */
#include "fs/core/stale.h"

#include "common/base/limits.h"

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
    struct found found;
    bool cached;

    if (res->err < 0 || res->lone || !ballot_is_none(args->pin) || res->moved_to.len > 0 ||
        key_is_internal(key) || key_is_marker(key))
        return;
    cached = inode_recall_at(fs->inodes, key, INODE_FILE, &found);
    check_name(fs, key, cached, record_is_live(&res->rec.rec));
    if (args->peek && key.len < KEY_LEN_MAX && (res->has_child || !cached)) {
        memcpy(prefix, key.data, key.len);
        prefix[key.len] = '/';
        key = span_of(prefix, key.len + 1);
        check_name(fs, key, inode_recall_at(fs->inodes, key, INODE_DIR, &found), res->has_child);
    }
}
