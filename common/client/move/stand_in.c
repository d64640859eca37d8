/*
 * stand_in.c - before a move is withdrawn, gives markers back to the keys that stay under the old
 * name. Their own have moved ahead, and a directory without a marker is open to all.
 *
 * A stand-in has the rights of the marker that has moved, and a number of its own. As in drain.c,
 * its write is conditional on a version that was read before the claim was last checked.
 */
#include "common/base/hash.h"
#include "common/base/private_errors.h"
#include "common/client/move/steps.h"
#include "common/proto/rename_note.h"

enum phase { PHASE_FIND, PHASE_READ_OLD, PHASE_READ_NEW, PHASE_CHECK_CLAIM, PHASE_WRITE };

struct placing {
    struct job job;
    const struct move_args *args;
    uint64_t claim_id;
    enum phase phase;

    bool has_listed;
    struct list_result page;
    struct cursor entries; /* those of the page that follow `key` */
    struct buf key;        /* that stays */
    size_t dir_len;        /* the directories of `key` up to this length have had their turn */

    struct buf new_key;
    struct ballot old_version;
    struct record_copy moved;
    struct buf attrs;
};

uint64_t stand_in_number(uint64_t claim_id, struct span key)
{
    return inode_number_from(claim_id ^ hash_xxh3(key)) | 3;
}

bool is_stand_in_for(const struct record *source, const struct record *target)
{
    struct buf rights = {0};
    bool is_same;

    marker_add_rights(&rights, target->attrs);
    is_same = rights.err == 0 && span_eq(source->attrs, buf_span(&rights));
    buf_fini(&rights);
    return is_same && source->mode == target->mode && source->uid == target->uid &&
           source->gid == target->gid && source->size == 0 && target->size == 0;
}

static struct span old_key(const struct placing *p)
{
    return span_of(p->key.data, p->dir_len);
}

/* --- one directory ---------------------------------------------------------------------------- */

static bool has_moved_to(const struct record *old, struct span new_key)
{
    struct note n;

    for (struct cursor c = cursor_of(old->notes); !record_is_live(old) && note_next(&c, &n);) {
        if (n.kind == NOTE_FORWARD && span_eq(n.key, new_key))
            return true;
    }
    return false;
}

static void on_read(void *arg, struct read_result *res)
{
    struct placing *p = arg;
    const struct record *rec = &res->rec.rec;
    int err = res->err;

    if (p->phase == PHASE_READ_OLD) {
        p->old_version = rec->version;
        p->phase = has_moved_to(rec, buf_span(&p->new_key)) ? PHASE_READ_NEW : PHASE_FIND;
    } else if (p->phase == PHASE_READ_NEW) {
        p->phase = record_is_live(rec) ? PHASE_CHECK_CLAIM : PHASE_FIND;
        record_copy_fini(&p->moved);
        p->moved = res->rec;
        res->rec = (struct record_copy){0};
    } else {
        if (err == 0 && marker_claim(p->args->from, rec).id != p->claim_id)
            err = CLAIM_LOST;
        p->phase = PHASE_WRITE;
    }
    job_resume(p, err, &res->why);
}

static int stand_in_edit(void *ctx, const struct record *cur, struct value cur_value,
                         struct draft *next)
{
    struct placing *p = ctx;
    const struct record *moved = &p->moved.rec;

    (void)cur_value;
    if (ballot_cmp(cur->version, p->old_version) != 0)
        return KEY_CHANGED;
    buf_clear(&p->attrs);
    marker_add_rights(&p->attrs, moved->attrs);
    next->rec = (struct record){.mode = moved->mode,
                                .uid = moved->uid,
                                .gid = moved->gid,
                                .rdev = stand_in_number(p->claim_id, next->key),
                                .mtime_ns = moved->mtime_ns,
                                .ctime_ns = moved->ctime_ns,
                                .atime_ns = moved->atime_ns,
                                .attrs = buf_span(&p->attrs)};
    return p->attrs.err;
}

static void on_written(void *arg, struct write_result *res)
{
    struct placing *p = arg;

    if (p->args->wrote != NULL)
        p->args->wrote(p->args->ctx, old_key(p), res);
    p->phase = res->err == KEY_CHANGED ? PHASE_READ_OLD : PHASE_FIND;
    job_resume(p, res->err == KEY_CHANGED ? 0 : res->err, &res->why);
}

/* --- finding the directories ------------------------------------------------------------------ */

/* Steps to the next directory that the key lies in. */
static bool descend(struct placing *p)
{
    while (++p->dir_len < p->key.len) {
        if (key_is_marker(old_key(p)))
            return true;
    }
    return false;
}

/* Keys are sorted, so only the previous one can have shared a directory with this one. */
static int take_key(struct placing *p, struct span key)
{
    p->dir_len = p->args->from.len;
    while (p->dir_len < p->key.len && p->dir_len < key.len &&
           p->key.data[p->dir_len] == key.data[p->dir_len])
        p->dir_len++;
    return buf_set(&p->key, key);
}

static void on_listed(void *arg, struct list_result *res)
{
    struct placing *p = arg;

    list_result_fini(&p->page);
    p->page = *res;
    *res = (struct list_result){0};
    p->entries = cursor_of(buf_span(&p->page.entries));
    p->has_listed = true;
    job_resume(p, p->page.err, &p->page.why);
}

static void find_directory(struct placing *p)
{
    struct span from = p->args->from;
    struct list_args list = {.prefix = from,
                             .start_after = buf_span(&p->page.next),
                             .may_pause = true,
                             .limit = LIST_LIMIT_DEFAULT};
    struct entry e;
    int got = 1;

    while (got > 0 && !descend(p)) {
        got = entry_next(&p->entries, &e);
        if (got > 0 && take_key(p, e.key) < 0)
            got = -ENOMEM;
    }
    if (got > 0) {
        buf_set(&p->new_key, p->args->to);
        buf_add(&p->new_key, p->key.data + from.len, p->dir_len - from.len);
        p->phase = PHASE_READ_OLD;
        if (p->new_key.err < 0)
            job_finish(&p->job, -ENOMEM);
        else
            job_yield(&p->job);
    } else if (got == 0 && (p->page.more || !p->has_listed)) {
        job_await(&p->job, client_list(p->job.op.c, &list, on_listed, p));
    } else {
        job_finish(&p->job, got);
    }
}

/* --- the job ---------------------------------------------------------------------------------- */

static void read_key(struct placing *p, struct span key)
{
    job_await(&p->job, client_read(p->job.op.c, &(struct read_args){.key = key}, on_read, p));
}

static void write_stand_in(struct placing *p)
{
    struct write_args args = {.key = old_key(p), .edit = stand_in_edit, .ctx = p, .exempt = true};
    struct op *op = client_write(p->job.op.c, &args, on_written, p);

    if (op != NULL)
        op->reserve = op_reserve_claim(&p->job.op);
    job_await(&p->job, op);
}

static void placing_step(struct job *job)
{
    struct placing *p = (struct placing *)job;

    switch (p->phase) {
    case PHASE_FIND:
        find_directory(p);
        break;
    case PHASE_READ_OLD:
        read_key(p, old_key(p));
        break;
    case PHASE_READ_NEW:
        read_key(p, buf_span(&p->new_key));
        break;
    case PHASE_CHECK_CLAIM:
        read_key(p, p->args->from);
        break;
    case PHASE_WRITE:
        write_stand_in(p);
        break;
    }
}

static void placing_finish(struct job *job, int err)
{
    struct placing *p = (struct placing *)job;

    (void)err;
    list_result_fini(&p->page);
    record_copy_fini(&p->moved);
    buf_fini(&p->key);
    buf_fini(&p->new_key);
    buf_fini(&p->attrs);
}

struct op *place_stand_ins(struct client *c, const struct move_args *args, uint64_t claim_id,
                           op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct placing), OP_OF_RING, placing_step,
                                         placing_finish};
    struct placing *p = job_new_untimed(&type, c, args->from, done, arg);

    if (p == NULL)
        return NULL;
    p->args = args;
    p->claim_id = claim_id;
    return &p->job.op;
}
