/* restore.c - judges the directories from the top, stores the missing ones, and then the key. */
#include "node/routes/trash/restore.h"

#include <errno.h>
#include <string.h>

#include "common/base/log.h"
#include "common/client/move/check.h"
#include "common/client/register/write.h"
#include "common/client/round/job.h"
#include "common/client/trash/dir_history.h"
#include "common/proto/attrs/ctime.h"
#include "common/proto/attrs/marker.h"

#define USE_UNDO "; download it, or use 'kvctl undo'"

/* Each names the step that comes next. */
enum phase {
    AWAIT_MOVES,
    FIND_VERSION,
    READ_TARGET,
    READ_MARKER,
    READ_HISTORY,
    JUDGE_DIR,
    PLAN_DIR,
    CHECK_SYMLINKS,
    READ_VALUE,
    WRITE_DIR,
    FINISH,
};

struct missing_dir {
    size_t len; /* of its marker, which begins the key */
    struct record_copy marker;
};

struct restoring {
    struct job job; /* has no deadline: each read and write has one */
    struct restore_args *args;
    enum phase phase;
    struct move_check moves;
    struct span dir; /* that is being judged */
    struct dir_history history;
    struct trash_walk walk;
    struct list_args list;
    bool dir_has_keys;
    struct buf missing; /* struct missing_dir, from the top */
    size_t n_made;
    struct read_result value;
    struct extent extent;
    struct patch patch;
};

static struct missing_dir *missing_of(const struct restoring *r)
{
    return (void *)r->missing.data;
}

static size_t n_missing(const struct restoring *r)
{
    return r->missing.len / sizeof(struct missing_dir);
}

static struct client *client_of(const struct restoring *r)
{
    return r->job.op.c;
}

/* --- the key ---------------------------------------------------------------------------------- */

/* A write would reach the file's other names, wherever they are. */
static int check_target(struct restoring *r, const struct record *present)
{
    int err = r->args->check(r->args, present);

    if (err == 0 && record_n_links(present) > 1)
        return err_set(&r->job.why, -EPERM, "the key is now one of several hard links" USE_UNDO);
    return err;
}

/* It is a new file, since the old one may live on under another name. */
static void draft_copy(struct restoring *r, const struct record *old, const struct record *cur,
                       struct draft *next)
{
    uint64_t now_us = client_time(client_of(r)).now_us;

    next->rec = (struct record){
        .mode = old->mode,
        .uid = old->uid,
        .gid = old->gid,
        .rdev = record_renumbered(old, now_us),
        .mtime_ns = old->mtime_ns,
        .ctime_ns = ctime_next_in_cluster(cur->ctime_ns, (int64_t)now_us * 1000),
        .atime_ns = old->atime_ns,
        .attrs = old->attrs,
    };
    next->replaces = true;
    next->by = r->args->by;
}

static int edit_key(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct restoring *r = ctx;
    const struct record *old = &r->args->version->rec.rec;

    (void)cur_value;
    draft_copy(r, old, cur, next);
    r->extent = (struct extent){0, old->size, r->value.pinned, 0};
    r->patch = (struct patch){0, old->size, &r->extent, old->size > 0};
    next->patch = &r->patch;
    return check_target(r, cur);
}

static void on_key_written(void *arg, struct write_result *res)
{
    struct restoring *r = arg;

    write_result_take(&r->args->result, res);
    if (r->args->result.err == -EPERM)
        r->args->result.why = r->job.why;
    job_resume(r, 0, NULL);
}

/* A request that is bound to fail must not leave directories behind. */
static void on_target(void *arg, struct read_result *res)
{
    struct restoring *r = arg;
    int err = res->err < 0 ? res->err : check_target(r, &res->rec.rec);

    if (err == -EPERM)
        res->why = r->job.why;
    job_resume(r, read_error_is_of_value(err) ? 0 : err, &res->why);
}

static void on_value(void *arg, struct read_result *res)
{
    struct restoring *r = arg;

    r->value = *res;
    *res = (struct read_result){0};
    if (r->value.err == -ESTALE)
        r->value.err = err_set(&r->value.why, -ENOENT, VERSION_UNKNOWN);
    job_resume(r, r->value.err, &r->value.why);
}

/* --- the directories above it ----------------------------------------------------------------- */

static void on_marker(void *arg, struct read_result *res)
{
    struct restoring *r = arg;

    dir_history_fini(&r->history);
    job_resume(r, res->err < 0 ? res->err : dir_history_begin(&r->history, &res->rec.rec),
               &res->why);
}

static int add_to_history(struct trash_walk *w, const struct trash_event *e)
{
    return dir_history_add(&container_of(w, struct restoring, walk)->history, e);
}

static void on_listed(void *arg, struct list_result *res)
{
    struct restoring *r = arg;

    r->dir_has_keys = res->entries.len > 0 || res->more;
    job_resume(r, res->err, &res->why);
}

static unsigned periods_then(const struct restoring *r, const struct dir_period *out[])
{
    return dir_history_at(&r->history, r->args->version->time_us, out);
}

/* True if the directory was removed with rights of its own, and the token may bring it back. */
static bool may_return(const struct restoring *r)
{
    const struct dir_period *then[PERIODS_AT_MAX];

    return r->history.present.kind == PERIOD_IMPLICIT && periods_then(r, then) > 0 &&
           then[0]->kind == PERIOD_REMOVED && then[0]->mode != 0 && r->dir.len > 0 &&
           scope_allows_key(r->args->scope, ROLE_READ_WRITE, r->dir);
}

static int plan_return(struct restoring *r)
{
    const struct dir_period *then[PERIODS_AT_MAX];
    struct missing_dir dir = {.len = r->dir.len};
    struct record marker;

    (void)periods_then(r, then);
    marker = dir_period_marker(then[0]);
    if (record_copy(&marker, &dir.marker) < 0)
        return -ENOMEM;
    buf_add(&r->missing, &dir, sizeof(dir));
    if (r->missing.err < 0)
        record_copy_fini(&dir.marker);
    return r->missing.err;
}

static int check_as_closed(struct restoring *r)
{
    const struct dir_period *then[PERIODS_AT_MAX];
    struct rights now = dir_period_rights(&r->history.present);
    unsigned n = periods_then(r, then);
    bool is_closed = n > 0;

    for (unsigned i = 0; i < n; i++) {
        struct rights old = dir_period_rights(then[i]);

        is_closed &= then[i] == &r->history.present || acl_is_as_closed(&now, &old);
    }
    if (is_closed)
        return 0;
    return err_set(&r->job.why, -EPERM,
                   "the directory %s may now let in users whom it kept from this version" USE_UNDO,
                   r->dir.len > 0 ? log_quote(r->dir.data, r->dir.len) : "/");
}

static void go_to_next_dir(struct restoring *r)
{
    struct span key = r->args->key;
    const uint8_t *slash = memchr(key.data + r->dir.len, '/', key.len - r->dir.len);

    r->phase = slash != NULL ? READ_MARKER : CHECK_SYMLINKS;
    r->dir = span_of(key.data, slash != NULL ? (size_t)(slash - key.data) + 1 : 0);
}

/* The old rights would also apply to keys that have come since. */
static int plan_dir(struct restoring *r)
{
    int err = may_return(r) && !r->dir_has_keys ? plan_return(r) : check_as_closed(r);

    go_to_next_dir(r);
    return err;
}

static int edit_dir(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct restoring *r = ctx;
    const struct record *old = &missing_of(r)[r->n_made].marker.rec;
    struct rights now = acl_rights_of(cur), then = acl_rights_of(old);

    (void)cur_value;
    if (record_is_live(cur))
        return cur->mode != 0 && acl_is_as_closed(&now, &then) ? -EALREADY : -ESTALE;
    draft_copy(r, old, cur, next);
    next->rec.mtime_ns = next->rec.ctime_ns;
    return 0;
}

static void on_dir_written(void *arg, struct write_result *res)
{
    struct restoring *r = arg;

    if (res->err == -ESTALE)
        err_set(&res->why, -ESTALE, "somebody has made a directory above the key meanwhile");
    r->n_made++;
    job_resume(r, res->err == -EALREADY ? 0 : res->err, &res->why);
}

/* --- the job ---------------------------------------------------------------------------------- */

static struct op *start_write(struct restoring *r)
{
    struct write_args args = {r->args->key, edit_key, r, .scope = r->args->scope, .as_keys = true};

    if (r->n_made == n_missing(r)) {
        r->phase = FINISH;
        return client_write(client_of(r), &args, on_key_written, r);
    }
    args = (struct write_args){
        .key = span_of(args.key.data, missing_of(r)[r->n_made].len), .edit = edit_dir, .ctx = r};
    return client_write(client_of(r), &args, on_dir_written, r);
}

static struct op *start_step(struct restoring *r)
{
    const struct restore_args *a = r->args;
    struct read_args read = {.key = dir_history_key(r->dir)};
    struct client *c = client_of(r);

    switch (r->phase == WRITE_DIR ? r->phase : r->phase++) {
    case AWAIT_MOVES:
        r->moves = MOVE_CHECK_OF_KEYS;
        move_check_path(&r->moves, a->key);
        return client_check_moves(c, &r->moves, job_resume, r);
    case FIND_VERSION:
        kept_version_seek(a->version, a->key, a->scope);
        return client_walk_trash(c, &a->version->walk, job_resume, r);
    case READ_TARGET:
        read = (struct read_args){.key = a->key, .scope = a->scope};
        return client_read(c, &read, on_target, r);
    case READ_MARKER:
        return client_read(c, &read, on_marker, r);
    case READ_HISTORY:
        r->walk.query = (struct trash_query){read.key, .extent = TRASH_OF_NAME};
        return client_walk_trash(c, &r->walk, job_resume, r);
    case JUDGE_DIR:
        r->list = (struct list_args){.prefix = r->dir, .limit = 1};
        return client_list(c, &r->list, on_listed, r);
    case CHECK_SYMLINKS:
        return inherit_check(c, a->inheritance, a->key, job_resume, r);
    case READ_VALUE: /* no lease keeps a small value, so its bytes come along */
        read = trash_entry_read_args(buf_span(&a->version->entry_key), &a->version->rec.rec,
                                     a->version->rec.rec.size <= INLINE_VALUE_MAX ? READ_ALL : 0);
        return client_read(c, &read, on_value, r);
    default:
        return start_write(r);
    }
}

static int check_version(struct restoring *r)
{
    const struct kept_version *v = r->args->version;

    if (v->entry_key.len == 0)
        return err_set(&r->job.why, -ENOENT, VERSION_UNKNOWN);
    if (v->is_of_link)
        return err_set(&r->job.why, -EPERM, "this version had several hard links" USE_UNDO);
    return 0;
}

static void restoring_step(struct job *job)
{
    struct restoring *r = (struct restoring *)job;
    int err = r->phase == READ_TARGET ? check_version(r) : 0;

    if (r->phase == PLAN_DIR || (r->phase == JUDGE_DIR && !may_return(r)))
        err = plan_dir(r);
    if (err < 0 || r->phase == FINISH)
        job_finish(job, err);
    else
        job_await(job, start_step(r));
}

static void restoring_finish(struct job *job, int err)
{
    struct restoring *r = (struct restoring *)job;

    (void)err;
    for (size_t i = 0; i < n_missing(r); i++)
        record_copy_fini(&missing_of(r)[i].marker);
    buf_fini(&r->missing);
    read_result_fini(&r->value);
    trash_walk_fini(&r->walk);
    dir_history_fini(&r->history);
    move_check_fini(&r->moves);
}

struct op *client_restore_version(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct restoring), OP_OF_KEY, restoring_step,
                                         restoring_finish};
    struct restoring *r = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (r == NULL)
        return NULL;
    r->args = ctx;
    r->walk.visit = add_to_history;
    return &r->job.op;
}
