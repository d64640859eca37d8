/* unique.c - compares inodes that have one number, and merges them if they are of one file. */
#include "fs/file/unique.h"

#include <time.h>

#include "fs/cache/duplicates.h"
#include "fs/file/internal.h"

#define MERGE_STEP_NS 2000000

enum merge_need { MERGE_IF_POSSIBLE, MERGE_REQUIRED };

/* --- comparing --- */

/* Where a read has found a file. */
struct location {
    struct buf key;
    uint64_t group, arrival;
};

/* -ENOENT: the file is gone, not stored yet, or beyond the token's prefix. */
static int locate(struct fs *fs, struct caller *who, struct inode *in, struct location *out)
{
    struct read_result res = {0};
    struct found found;
    int err = bound_read(fs, who, in, REACH_HANDLE, (struct read_args){0}, &res, &found);

    read_result_fini(&res);
    if (err < 0)
        return err == -EACCES ? -ENOENT : err;
    out->group = found.group;
    out->arrival = found.arrival;
    return inode_key(fs->inodes, in, &out->key);
}

static bool is_same_location(const struct location *a, const struct location *b)
{
    return (a->group != 0 && a->group == b->group) || span_eq(buf_span(&a->key), buf_span(&b->key));
}

/*
 * A rename between two reads would make one file look like two. So they differ only if the first
 * has stayed in its place while the second was read. LOOK_AGAIN: it has not.
 */
static int compare(struct fs *fs, struct caller *who, struct inode *in, struct inode *other,
                   bool *is_same)
{
    struct location before = {0}, theirs = {0}, after = {0};
    int err = locate(fs, who, in, &before);

    if (err == 0)
        err = locate(fs, who, other, &theirs);
    *is_same = err == 0 && is_same_location(&before, &theirs);
    if (err == 0 && !*is_same)
        err = locate(fs, who, in, &after);
    if (err == 0 && !*is_same &&
        (!is_same_location(&before, &after) || before.arrival != after.arrival))
        err = LOOK_AGAIN;
    buf_fini(&before.key);
    buf_fini(&theirs.key);
    buf_fini(&after.key);
    return err == -ENOENT ? 0 : err;
}

/* --- merging --- */

/* Ends the duplicate's name, and the struct file that a lookup has kept. -ESTALE: refused. */
static int release_duplicate(struct fs *fs, struct caller *who, struct inode *in, enum reach reach)
{
    struct file *kept = inode_file(fs->inodes, in);

    file_unkeep(fs, kept);
    file_put(fs, kept);
    inode_set_state(fs->inodes, in, INODE_DISPLACED);
    if (!kernel_may_have_name(fs->inodes, NULL, in))
        return 0;
    if (bound_would_refuse(fs, who, in, reach))
        return core_refuse(fs, who, in);
    kernel_await_name_end(fs->inodes, in);
    return 0;
}

/* Takes the reference to `in`, so that calls which merge it at once do not wait for each other. */
static int merge(struct fs *fs, struct caller *who, struct inode *in, struct candidate c,
                 enum reach reach, enum merge_need need)
{
    uint64_t id = in->id;
    int err = release_duplicate(fs, who, in, reach);

    inode_put(fs->inodes, in);
    if (err < 0)
        return err;
    while (inode_merge(fs->inodes, id, c) > MERGE_OBSOLETE && !caller_stopped(who)) {
        if (need == MERGE_IF_POSSIBLE)
            return 0;
        (void)nanosleep(&(struct timespec){.tv_nsec = MERGE_STEP_NS}, NULL);
    }
    return LOOK_AGAIN;
}

/* Compares the inode with one candidate, and takes both references. LOOK_AGAIN: go on. */
static int settle(struct fs *fs, struct caller *who, struct inode *in, struct candidate c,
                  enum reach reach, enum merge_need need)
{
    bool is_same;
    int err = compare(fs, who, in, c.inode, &is_same);

    if (err == 0 && is_same) {
        err = merge(fs, who, in, c, reach, need);
    } else {
        if (err == 0)
            inode_differs_from(fs->inodes, in, c);
        inode_put(fs->inodes, in);
        if (err == 0)
            err = LOOK_AGAIN;
        else if (err != LOOK_AGAIN && need == MERGE_IF_POSSIBLE)
            err = 0; /* the caller's own read decides */
    }
    inode_put(fs->inodes, c.inode);
    return err;
}

static int get_settled(struct fs *fs, struct caller *who, uint64_t id, enum reach reach,
                       enum merge_need need, struct inode **out)
{
    int err = LOOK_AGAIN;

    for (;;) {
        struct inode *in = *out = inode_get_for(fs->inodes, who, id);
        struct candidate c;

        if (in == NULL)
            return -ESTALE;
        if (err != LOOK_AGAIN)
            return err;
        c = inode_next_candidate(fs->inodes, in);
        if (c.inode == NULL)
            return 0;
        err = settle(fs, who, in, c, reach, need);
        if (caller_stopped(who))
            err = -EINTR;
    }
}

int unique_inode(struct fs *fs, struct caller *who, uint64_t id, enum reach reach,
                 struct inode **out)
{
    return get_settled(fs, who, id, reach, MERGE_IF_POSSIBLE, out);
}

int unique_file(struct fs *fs, struct caller *who, uint64_t id, struct file **out)
{
    int err = LOOK_AGAIN;

    while (err == LOOK_AGAIN) {
        struct file *f = NULL;
        struct inode *in;

        err = get_settled(fs, who, id, REACH_OPEN, MERGE_REQUIRED, &in);
        if (err == 0)
            err = in->kind == INODE_DIR ? -EISDIR : file_get(fs, in, &f);
        if (err == 0 && !inode_activate(fs->inodes, in))
            err = LOOK_AGAIN;
        if (err == 0)
            *out = f;
        else
            file_put(fs, f);
        inode_put(fs->inodes, in);
    }
    return err;
}
