/*
 * move_format1.c - moves in a cluster of format 1, whose records cannot hold intents. A key is
 * copied, and then deleted unless it has changed meanwhile. If this stops half way, the key has
 * both names; and two mounts may both succeed in moving it.
 */
#include "fs/vfs/move.h"

#include <errno.h>

#include "fs/vfs/dir_claim.h"
#include "fs/vfs/move_mark.h"

#define TRIES_LIMIT_US 10000000u /* for one key that others keep writing */

struct copy {
    const struct record *rec; /* the record to be copied */
    struct patch patch;       /* its value */
    const struct move *move;
    const struct record *mine; /* the copy that an earlier try stored; version none: none did */
    bool replaced;             /* the last try replaced something that is not mine */
};

/* What the tries so far have come to. */
struct tries {
    struct record_copy copied; /* the record that was read */
    struct record_copy mine;   /* the copy that was stored */
    struct snapshot *snapshot; /* of that */
    bool replaced;             /* that replaced something else */
};

static int copy_edit(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    struct copy *c = (struct copy *)ctx;

    (void)cur_value;
    c->replaced = record_is_live(cur) && !record_same_write(c->mine, cur);
    if (c->replaced && !move_may_replace(c->move, c->rec, cur))
        return -EEXIST;
    next->rec = *c->rec;
    next->rec.generation = record_generation(c->rec);
    move_set_times(c->move, cur, &next->rec);
    /* A copy that is already there is stored anew, too. That makes it ours, and whoever made it
     * will not take it back, see give_up(). */
    next->patch = &c->patch;
    return 0;
}

/* Reads the key that is to be moved. again: the caller's knowledge of it is out of date. */
static int read_source(struct fs *fs, struct caller *who, const struct move *m, bool again,
                       struct read_result *out)
{
    struct read_args args = {.key = m->from,
                             .want_value = true,
                             .length = m->size <= INLINE_VALUE_MAX ? INLINE_VALUE_MAX : 0,
                             .pin = again ? BALLOT_NONE : m->version};
    int err;

    if (!again && m->read != NULL && !ballot_is_none(m->read->rec.rec.version)) {
        *out = *m->read;
        *m->read = (struct read_result){0};
        return 0;
    }
    err = core_read(fs, who, &args, out);
    if (err == -ESTALE && !ballot_is_none(args.pin)) {
        read_result_fini(out);
        *out = (struct read_result){0};
        args.pin = BALLOT_NONE;
        err = core_read(fs, who, &args, out);
    }
    return err == 0 && !record_is_live(&out->rec.rec) ? -ENOENT : err;
}

/* Copies the key, then deletes the old one unless it has changed meanwhile: -ECANCELED. */
static int try_move(struct fs *fs, struct caller *who, const struct move *m, bool again,
                    struct tries *t)
{
    struct read_result got = {0};
    struct write_result res[2] = {{0}};
    int err = read_source(fs, who, m, again, &got);

    if (err == 0 && !again && got.rec.rec.rdev != 0 && !move_may_take(m, &got.rec.rec)) {
        read_result_fini(&got);
        return -ESTALE;
    }
    if (err == 0) {
        struct extent all = {.length = got.rec.rec.size, .source = got.snapshot};
        struct copy c = {.rec = &got.rec.rec,
                         .patch = {0, all.length, &all, all.length > 0},
                         .move = m,
                         .mine = &t->mine.rec};
        struct deletion d = {.only = &got.rec.rec};
        struct write_args writes[2] = {
            {.key = m->to, .edit = copy_edit, .ctx = &c},
            {.key = m->from, .edit = deletion_edit, .ctx = &d},
        };

        err = core_write_then(fs, who, writes, res);
        if (res[0].err == 0) {
            t->replaced = t->replaced || c.replaced;
            snapshot_unref(t->snapshot);
            t->snapshot = snapshot_ref(res[0].snapshot);
            record_copy_fini(&t->copied);
            record_copy_fini(&t->mine);
            t->copied = got.rec;
            got.rec = (struct record_copy){0};
            if (res[0].rec_is != WRITE_SUPERSEDED) { /* else others have replaced it already */
                t->mine = res[0].rec;
                res[0].rec = (struct record_copy){0};
            }
        }
    }
    write_result_fini(&res[0]);
    write_result_fini(&res[1]);
    read_result_fini(&got);
    return err == -ESTALE ? -ECANCELED : err; /* the value was replaced before it was copied */
}

/*
 * Somebody else moved or deleted the key while we copied it, so it is not ours to move. Deletes our
 * copy if it still is ours. But if it replaced something, that cannot be brought back: then it
 * stays, and both movers have the file.
 */
static int give_up(struct fs *fs, struct caller *who, struct span to, const struct record *mine,
                   bool replaced)
{
    int err = replaced ? -ECANCELED : key_delete(fs, who, to, mine);

    if (err == -ECANCELED) /* the copy stays, or others have gone on with it */
        return 0;
    return err == 0 ? -ENOENT : err;
}

int format1_key_move(struct fs *fs, struct caller *who, const struct move *m, struct moved *out)
{
    uint64_t until_us = core_now_us() + TRIES_LIMIT_US;
    struct cache_mark mark = cache_mark(fs->inodes, m->to, m->to);
    struct tries t = {0};
    bool again = false;
    int err;

    do {
        err = try_move(fs, who, m, again, &t);
        if (err == -ENOENT && !ballot_is_none(t.mine.rec.version))
            err = give_up(fs, who, m->to, &t.mine.rec, t.replaced);
        again = true;
    } while (err == -ECANCELED && core_now_us() < until_us); /* written meanwhile: try again */
    if (err == 0)
        *out = (struct moved){
            .file = {.from_value_id = record_value_id(&t.copied.rec),
                     .to = found_of_record(&fs->defaults, &t.mine.rec, INODE_FILE, SOURCE_WRITE),
                     .mark = mark,
                     .snapshot = snapshot_ref(t.snapshot)},
            .replaced = t.replaced};
    snapshot_unref(t.snapshot);
    record_copy_fini(&t.copied);
    record_copy_fini(&t.mine);
    return err == -ECANCELED ? -EBUSY : err;
}

int format1_tree_move(struct fs *fs, struct caller *who, struct span from, struct span to,
                      bool noreplace)
{
    struct record_copy source = {0};
    int err = move_mark_source(fs, who, from, &source);

    if (err == 0)
        err = move_mark_target(fs, who, from, to, &source.rec, noreplace);
    if (err == 0)
        err = move_keys(fs, who, &(struct tree_move){.from = from, .to = to});
    if (err == 0) {
        err = key_delete(fs, who, from, NULL);
        err = err == -ENOENT ? 0 : err;
    }
    if (err == 0) /* a mark that stays is ignored, because the old marker is gone */
        (void)move_mark_done(fs, who, to, &source.rec, true);
    record_copy_fini(&source);
    return err;
}

bool format1_moves(struct fs *fs)
{
    return health_format(cluster_health(fs->cluster)) < 2;
}
