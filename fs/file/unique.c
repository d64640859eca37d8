/* unique.c - compares inodes that have one number, and merges them if they are of one file. */
#include "fs/file/unique.h"

#include <time.h>

#include "fs/cache/duplicates.h"
#include "fs/file/internal.h"

#define MERGE_STEP_NS 2000000

struct inode_request {
    struct fs *fs;
    struct caller *who;
    uint64_t id;
    enum reach reach;
    enum { MERGE_IF_POSSIBLE, MERGE_REQUIRED } need;
};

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

/*
 * Ends the duplicate's name, and the struct file that a lookup has kept. -ESTALE: the call may have
 * used that name. The refusal waits for its end, since a bind mount tries the same inode again.
 */
static int release_duplicate(const struct inode_request *rq, struct inode *in)
{
    struct fs *fs = rq->fs;
    struct file *kept = inode_file(fs->inodes, in);
    bool refuses;

    file_unkeep(fs, kept);
    file_put(fs, kept);
    inode_set_state(fs->inodes, in, INODE_DISPLACED);
    refuses = bound_would_refuse(fs, rq->who, in, rq->reach);
    kernel_await_name_end(fs->inodes, in);
    return refuses ? core_refuse(fs, rq->who, in) : 0;
}

/*
 * Holds no reference to the duplicate, or two calls that merge it would wait for each other.
 *
 * This polls, since a condition variable would miss two of the events that end the wait: the
 * kernel's name of the duplicate expires by the clock, and an interrupt only marks the caller.
 */
static int merge(const struct inode_request *rq, uint64_t duplicate, struct candidate c)
{
    while (inode_merge(rq->fs->inodes, duplicate, c) == MERGE_BUSY && !caller_stopped(rq->who)) {
        if (rq->need == MERGE_IF_POSSIBLE)
            return 0;
        (void)nanosleep(&(struct timespec){.tv_nsec = MERGE_STEP_NS}, NULL);
    }
    return LOOK_AGAIN;
}

/* Compares the inode with one candidate, and takes both references. LOOK_AGAIN: go on. */
static int resolve_candidate(const struct inode_request *rq, struct inode *in, struct candidate c)
{
    struct inode_table *t = rq->fs->inodes;
    uint64_t id = in->id;
    bool is_same;
    int err = compare(rq->fs, rq->who, in, c.inode, &is_same);

    if (err == 0 && is_same)
        err = release_duplicate(rq, in);
    else if (err == 0)
        inode_differs_from(t, in, c);
    inode_put(t, in);
    if (err == 0)
        err = is_same ? merge(rq, id, c) : LOOK_AGAIN;
    else if (err != LOOK_AGAIN && !is_same && rq->need == MERGE_IF_POSSIBLE)
        err = 0; /* the caller's own read decides */
    inode_put(t, c.inode);
    return caller_stopped(rq->who) ? -EINTR : err;
}

static int get_merged(const struct inode_request *rq, struct inode **out)
{
    struct caller *who = rq->who;
    struct inode *in = inode_get_for(rq->fs->inodes, who, rq->id);
    struct candidate c;
    int err = LOOK_AGAIN;

    /* The call may have come by a name that the proxy had before its merge. */
    if (who->proxy != NULL && bound_would_refuse(rq->fs, who, who->proxy, rq->reach))
        err = core_refuse(rq->fs, who, who->proxy);
    while (in != NULL && err == LOOK_AGAIN &&
           (c = inode_next_candidate(rq->fs->inodes, in)).inode != NULL) {
        err = resolve_candidate(rq, in, c);
        in = inode_get_for(rq->fs->inodes, who, rq->id);
    }
    *out = in;
    return in == NULL ? -ESTALE : err == LOOK_AGAIN ? 0 : err;
}

int unique_inode(struct fs *fs, struct caller *who, uint64_t id, enum reach reach,
                 struct inode **out)
{
    return get_merged(&(struct inode_request){fs, who, id, reach, MERGE_IF_POSSIBLE}, out);
}

int unique_file(struct fs *fs, struct caller *who, uint64_t id, struct file **out)
{
    int err = LOOK_AGAIN;

    while (err == LOOK_AGAIN) {
        struct file *f = NULL;
        struct inode *in;

        err = get_merged(&(struct inode_request){fs, who, id, REACH_OPEN, MERGE_REQUIRED}, &in);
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
