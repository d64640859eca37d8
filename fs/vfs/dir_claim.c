/* dir_claim.c - claims a directory for a move, and completes or revokes the claims of others. */
#include "fs/vfs/dir_claim.h"

#include <errno.h>
#include <sys/random.h>
#include <time.h>

#include "fs/vfs/move_mark.h"

#define ATTEMPTS_MAX 32u
#define DEPTH_MAX 8u
#define COMMIT_WAIT_US 2000000u
#define POLL_US 5000u

/* A claim as read from the cluster. */
struct claimed {
    struct buf from;
    struct record_copy marker;
    struct dir_claim claim;
};

static void claimed_fini(struct claimed *c)
{
    buf_fini(&c->from);
    record_copy_fini(&c->marker);
}

static void pause_us(uint64_t us)
{
    (void)nanosleep(&(struct timespec){.tv_nsec = (long)(us * 1000)}, NULL);
}

/* --- the attribute ---------------------------------------------------------------------------- */

struct dir_claim dir_claim_of(struct span from, const struct record *marker)
{
    struct dir_claim claim;
    struct span value;
    struct cursor c;

    if (attr_find(marker->attrs, ATTR_XATTR, span_str(CLAIM_ATTR), &value) < 0)
        return (struct dir_claim){0};
    c = cursor_of(value);
    claim.id = cursor_u64(&c);
    claim.committed = cursor_u8(&c) != 0;
    claim.to = cursor_bytes(&c, cursor_left(&c));
    if (c.err != 0 || claim.id == 0 || !prefix_is_marker(claim.to) || claim.to.len > KEY_LEN_MAX ||
        memchr(claim.to.data, 0, claim.to.len) != NULL || span_has_prefix(claim.to, from))
        return (struct dir_claim){0};
    return claim;
}

struct claim_swap {
    const struct claimed *old;
    const struct dir_claim *new;
    struct buf value, attrs;
};

static int swap_edit(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    struct claim_swap *s = ctx;
    struct dir_claim now = dir_claim_of(buf_span(&s->old->from), cur);
    int err;

    (void)cur_value;
    if (!record_is_live(cur) || cur->rdev != s->old->marker.rec.rdev ||
        now.id != s->old->claim.id || now.committed != s->old->claim.committed)
        return -ECANCELED;
    if (s->new == NULL) {
        next->rec = (struct record){.flags = RECORD_TOMBSTONE};
        return 0;
    }
    err = marker_set_attr(cur->attrs, CLAIM_ATTR, buf_span(&s->value), &s->attrs);
    next->rec.attrs = buf_span(&s->attrs);
    next->same_value = true;
    return err;
}

/* Replaces c->claim; new NULL: deletes the marker. -ECANCELED: it has changed. */
static int swap_claim(struct fs *fs, struct caller *who, struct claimed *c,
                      const struct dir_claim *new)
{
    struct claim_swap s = {.old = c, .new = new};
    struct write_args args = {.key = buf_span(&c->from), .edit = swap_edit, .ctx = &s};
    struct write_result res = {0};
    int err;

    if (new != NULL &&new->id != 0) {
        buf_u64(&s.value, new->id);
        buf_u8(&s.value, new->committed);
        buf_add_span(&s.value, new->to);
    }
    err = s.value.err < 0 ? s.value.err : core_write(fs, who, &args, &res);
    if (err == 0 && new != NULL)
        c->claim = *new;
    write_result_fini(&res);
    buf_fini(&s.value);
    buf_fini(&s.attrs);
    return err;
}

static int revoke_claim(struct fs *fs, struct caller *who, struct claimed *c)
{
    int err = swap_claim(fs, who, c, &(struct dir_claim){0});

    return err == -ECANCELED ? 0 : err;
}

/* `from` may borrow from out->marker. */
static int read_claim(struct fs *fs, struct caller *who, struct span from, struct claimed *out)
{
    int err;

    buf_clear(&out->from);
    buf_add_span(&out->from, from);
    from = buf_span(&out->from);
    err = out->from.err < 0 ? out->from.err : marker_read(fs, who, from, &out->marker);
    out->claim = err == 0 ? dir_claim_of(from, &out->marker.rec) : (struct dir_claim){0};
    return err;
}

int dir_claim_check(struct fs *fs, struct caller *who, const struct tree_move *m)
{
    struct claimed c = {0};
    int err = read_claim(fs, who, m->from, &c);

    if (err == 0 && c.claim.id != m->claim_id)
        err = -ECANCELED;
    claimed_fini(&c);
    return err;
}

/* --- anybody's move --------------------------------------------------------------------------- */

/* Finds the claim of a move from or to `prefix`. */
static int find_claim(struct fs *fs, struct caller *who, struct span prefix, struct claimed *out)
{
    int err = read_claim(fs, who, prefix, out);
    struct span from;
    uint64_t number;

    if (err == 0 && out->claim.id == 0 && move_mark_of(&out->marker.rec, &number, &from)) {
        err = read_claim(fs, who, from, out);
        if (!span_eq(out->claim.to, prefix))
            out->claim = (struct dir_claim){0};
    }
    return err == -EACCES ? 0 : err; /* outside of what this mount may touch */
}

/* The same, but waits for the claim to be committed, and revokes it if that takes too long. */
static int find_committed(struct fs *fs, struct caller *who, struct span prefix,
                          struct claimed *out)
{
    uint64_t awaited = 0, until_us = 0;
    int err = find_claim(fs, who, prefix, out);

    while (err == 0 && out->claim.id != 0 && !out->claim.committed) {
        if (out->claim.id != awaited) {
            awaited = out->claim.id;
            until_us = core_now_us() + COMMIT_WAIT_US;
        }
        if (core_now_us() < until_us)
            pause_us(POLL_US);
        else
            err = revoke_claim(fs, who, out);
        if (err == 0)
            err = find_claim(fs, who, prefix, out);
    }
    return err;
}

/* True if repeating the move would not help. Its claim must go, or it would block all others. */
static bool is_stuck(int err)
{
    return err == -ENOTEMPTY || err == -ENAMETOOLONG || err == -EBUSY || err == -ECANCELED;
}

/* Moves the keys of a committed claim, and deletes its marker. -ECANCELED: the claim is gone. */
static int complete(struct fs *fs, struct caller *who, struct claimed *c, unsigned depth)
{
    struct tree_move m = {buf_span(&c->from), c->claim.to, c->claim.id, depth};
    int err = depth < DEPTH_MAX ? move_mark_is_rest(fs, who, m.from, m.to) : -EBUSY;

    if (err >= 0)
        err = err > 0 ? move_keys(fs, who, &m) : -ECANCELED;
    if (err == 0)
        return swap_claim(fs, who, c, NULL);
    if (is_stuck(err))
        (void)revoke_claim(fs, who, c);
    return err;
}

int dir_claim_settle(struct fs *fs, struct caller *who, struct span prefix, unsigned depth)
{
    struct claimed c = {0};
    int err = find_committed(fs, who, prefix, &c);

    if (err == 0 && c.claim.id != 0) {
        err = complete(fs, who, &c, depth + 1);
        if (err == 0)
            (void)move_mark_done(fs, who, c.claim.to, &c.marker.rec, false);
    }
    claimed_fini(&c);
    return is_stuck(err) ? 0 : err;
}

/* --- this mount's move ------------------------------------------------------------------------ */

struct attempt {
    struct fs *fs;
    struct caller *who;
    struct span from, to;
    bool noreplace;
    uint64_t id;
    struct claimed source;
    struct span obstacle; /* a directory that is part of another move; empty: none was met */
};

/* -ECANCELED: `prefix` is an obstacle. patient: only a committed claim makes it one. */
static int check_unclaimed(struct attempt *a, struct span prefix, bool patient)
{
    struct claimed c = {0};
    int err = (patient ? find_committed : find_claim)(a->fs, a->who, prefix, &c);

    if (err == 0 && c.claim.id != 0 && c.claim.id != a->id) {
        a->obstacle = prefix;
        err = -ECANCELED;
    }
    claimed_fini(&c);
    return err;
}

/* Checks the directories above `prefix`, top down, and then that its parent still exists. */
static int check_ancestors(struct attempt *a, struct span prefix, bool patient)
{
    struct span above = span_of(prefix.data, 0);
    struct found found;
    int err = 0;

    for (size_t len = 1; err == 0 && len < prefix.len; len++) {
        if (prefix.data[len - 1] == '/') {
            above.len = len;
            err = check_unclaimed(a, above, patient);
        }
    }
    if (err == 0 && above.len > a->fs->subdir.len)
        err = key_find_dir(a->fs, a->who, above, READ_MAJORITY, &found);
    return err;
}

/* Marks the target. A move of one of its ancestors either lists that mark, or is noticed here. */
static int mark_target(struct attempt *a)
{
    struct record_copy before = {0};
    int err = marker_read(a->fs, a->who, a->to, &before);
    bool is_new = !record_is_live(&before.rec);

    record_copy_fini(&before);
    if (err == 0)
        err = move_mark_target(a->fs, a->who, a->from, a->to, &a->source.marker.rec, a->noreplace);
    if (err < 0)
        return err;
    err = check_ancestors(a, a->to, true);
    if (err < 0 && is_new && fs_check_empty(a->fs, a->who, a->to) == 0)
        (void)key_delete(a->fs, a->who, a->to, NULL);
    return err;
}

static int claim_source(struct attempt *a)
{
    struct dir_claim claim = {.id = a->id, .to = a->to};
    int err = move_mark_source(a->fs, a->who, a->from, &a->source.marker);

    buf_clear(&a->source.from);
    buf_add_span(&a->source.from, a->from);
    if (err == 0)
        err =
            dir_claim_of(a->from, &a->source.marker.rec).id != 0 ? -ECANCELED : a->source.from.err;
    if (err == 0)
        err = swap_claim(a->fs, a->who, &a->source, &claim);
    if (err < 0)
        return err;
    err = check_ancestors(a, a->from, false);
    if (err == 0)
        err = check_ancestors(a, a->to, false);
    if (err == 0)
        err = check_unclaimed(a, a->to, false);
    if (err == 0)
        err = mark_target(a);
    claim.committed = true;
    if (err == 0)
        err = swap_claim(a->fs, a->who, &a->source, &claim);
    else
        (void)revoke_claim(a->fs, a->who, &a->source);
    return err;
}

/* The claim is gone. 0: so is the directory. -ECANCELED: the claim was revoked. */
static int check_moved(struct attempt *a)
{
    struct record_copy now = {0};
    int err = marker_read(a->fs, a->who, a->from, &now);

    if (err == 0 && now.rec.rdev == a->source.marker.rec.rdev)
        err = -ECANCELED;
    record_copy_fini(&now);
    return err;
}

/* -ECANCELED: try again. */
static int try_move(struct attempt *a)
{
    int err = find_committed(a->fs, a->who, a->from, &a->source);
    bool joins = a->source.claim.id != 0; /* the same move, which may have been interrupted */

    if (err == 0 && joins && !span_eq(a->source.claim.to, a->to)) {
        a->obstacle = a->from;
        err = -ECANCELED;
    }
    if (err == 0 && !joins)
        err = claim_source(a);
    if (err < 0)
        return err;
    err = complete(a->fs, a->who, &a->source, 0);
    if (err == -ECANCELED)
        err = check_moved(a);
    if (err < 0)
        return err;
    /* Removing the mark picks the winner. If the target is gone already, the claim does. */
    err = move_mark_done(a->fs, a->who, a->to, &a->source.marker.rec, true);
    return err == -EALREADY || (err == -ENOENT && joins) ? -ENOENT : 0;
}

int dir_claim_and_move(struct fs *fs, struct caller *who, struct span from, struct span to,
                       bool noreplace)
{
    for (uint64_t n = 1; n <= ATTEMPTS_MAX; n++) {
        struct attempt a = {.fs = fs, .who = who, .from = from, .to = to, .noreplace = noreplace};
        int err = getrandom(&a.id, sizeof(a.id), 0) == sizeof(a.id) ? 0 : -EIO;

        a.id |= 1;
        if (err == 0)
            err = try_move(&a);
        claimed_fini(&a.source);
        if (err != -ECANCELED)
            return err;
        pause_us(a.id % (n * POLL_US)); /* two moves may be each other's obstacle */
        err = a.obstacle.len > 0 ? dir_claim_settle(fs, who, a.obstacle, 0) : 0;
        if (err < 0)
            return err;
    }
    return -EBUSY;
}
