/*
 * inherit.c - climbs from a key to the nearest marker, and looks for a symlink at each level that
 * has none. If that marker has inheritable rights, descends again and makes each directory that
 * does not exist yet.
 *
 * A marker that is missing may be on its way in a move. The check for that runs beside the next
 * read, so it costs no round.
 */
#include "common/client/names/inherit.h"

#include <errno.h>
#include <string.h>
#include <sys/stat.h>

#include "common/base/private_errors.h"
#include "common/client/names/known_dirs.h"
#include "common/client/names/move_check.h"
#include "common/client/register/hooks.h"
#include "common/client/round/job.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/rights.h"
#include "common/proto/key_class.h"

#define USUAL_UMASK 022U
#define DIRS_PER_TIMEOUT 32U /* a key may have hundreds of parents */

enum phase {
    PHASE_CLIMB,
    PHASE_READ_NAME, /* of a directory without a marker */
    PHASE_ASCEND,    /* that is no symlink */
    PHASE_LIST_LINK, /* that is a symlink, which other keys may hide already */
    PHASE_LIST,      /* a directory without a marker exists if it has a key */
    PHASE_REREAD,    /* that key may be of a writer who has just stored the marker */
    PHASE_MAKE,
    PHASE_DONE,
};

struct search {
    struct job job;
    struct inheritance *in;
    struct record_copy *found; /* NULL: it only looks for a symlink */

    enum phase phase;
    uint64_t generation;
    struct span dir, last; /* in the job's key: the present directory, and the key's own */
    bool has_met_link;     /* which shows again once the keys below it are deleted */
    unsigned n_steps;
    struct buf attrs; /* of a new marker */

    enum { MOVES_UNKNOWN, MOVES_CHECKING, MOVES_CHECKED } moves_state;
    struct move_check moves;
    struct op *check; /* while MOVES_CHECKING */
    int check_err;
};

int inherit_apply(const struct record *dir, struct span key, const struct buf *ceilings,
                  unsigned level, struct record *rec, struct buf *attrs)
{
    const struct creation creation = {
        .dir = dir,
        .mode = key_is_marker(key) ? S_IFDIR | ACCESSPERMS : S_IFREG | DEFFILEMODE,
        .umask = USUAL_UMASK,
        .ceilings = ceilings != NULL ? buf_span(ceilings) : (struct span){0},
        .level = level,
    };
    int err = ceilings != NULL ? ceilings->err : 0;

    buf_clear(attrs);
    if (err == 0)
        err = rights_of_new_key(&creation, rec, attrs);
    buf_add_span(attrs, rec->attrs);
    if (err == -ENOSPC || attrs->len > ATTRS_LEN_MAX)
        return -E2BIG;
    rec->attrs = buf_span(attrs);
    return err < 0 ? err : attrs->err;
}

bool inherit_is_link(const struct record *rec)
{
    return record_is_live(rec) && S_ISLNK(rec->mode);
}

int inherit_refuse_link(struct span dir, struct err *why)
{
    return err_set(why, HIDES_SYMLINK,
                   "the key would hide a symlink. Write below the link's target, or first delete "
                   "the key '%.*s'",
                   (int)dir.len - 1, (const char *)dir.data);
}

/* True if the key is the marker of a directory that a mount can show. */
static bool is_directory(struct span key)
{
    return key_is_marker(key) && !key_is_internal(key);
}

bool inherit_is_needless(struct inheritance *in, struct span key)
{
    struct span dir = key_parent(key);

    return !is_directory(key) &&
           (dir.len == 0 || known_dirs_has(in->plain, dir, in->generation(in)));
}

bool inherit_is_unmarked(struct inheritance *in, struct span dir)
{
    return in->unmarked != NULL && known_dirs_has(in->unmarked, dir, in->generation(in));
}

/* --- results ---------------------------------------------------------------------------------- */

static void end_plain(struct search *s)
{
    if (s->found != NULL)
        record_copy_fini(s->found);
    s->phase = PHASE_DONE;
}

static void remember_plain(const struct search *s)
{
    if (s->has_met_link)
        return;
    for (struct span dir = s->last; dir.len > 0 && dir.len >= s->dir.len; dir = key_parent(dir))
        known_dirs_add(s->in->plain, dir, s->generation);
}

/* Goes on below s->dir, whose marker this is. */
static int descend(struct search *s, const struct record *marker)
{
    const uint8_t *below = s->dir.data + s->dir.len;

    if (!marker_is_inheritable(marker)) {
        remember_plain(s);
        end_plain(s);
        return 0;
    }
    s->phase = s->found == NULL || s->dir.len == s->last.len ? PHASE_DONE : PHASE_LIST;
    if (s->phase == PHASE_LIST)
        s->dir.len += (size_t)((const uint8_t *)rawmemchr(below, '/') - below) + 1;
    return s->found != NULL ? record_replace(s->found, marker) : 0;
}

/* Call when no directory below s->dir has had a marker. */
static void remember_unmarked(const struct search *s)
{
    struct known_dirs *unmarked = s->in->unmarked;

    if (unmarked == NULL || (s->dir.len > 0 && !known_dirs_has(unmarked, s->dir, s->generation)))
        return;
    for (struct span dir = s->last; dir.len > s->dir.len; dir = key_parent(dir))
        known_dirs_add(unmarked, dir, s->generation);
}

static void climb(struct search *s)
{
    s->phase = PHASE_CLIMB;
    s->dir = key_parent(s->dir);
    if (s->dir.len == 0 || known_dirs_has(s->in->plain, s->dir, s->generation)) {
        remember_unmarked(s);
        remember_plain(s);
        end_plain(s);
    }
}

/* Goes on at s->dir, which has no marker. Only the directory "/" has no name to read. */
static void check_name(struct search *s)
{
    if (s->dir.len > 1)
        s->phase = PHASE_READ_NAME;
    else
        climb(s);
}

static struct span name_of(struct span dir)
{
    return span_of(dir.data, dir.len > 0 ? dir.len - 1 : 0);
}

static void resume(struct search *s, int err, struct err *why)
{
    if (err < 0)
        (void)err_wrap(why, err, "a directory above the key");
    else if (++s->n_steps % DIRS_PER_TIMEOUT == 0)
        op_progress(&s->job.op, CHUNK_SIZE);
    job_resume(s, err, why);
}

static void start_climb(struct search *s)
{
    s->generation = s->in->generation(s->in);
    s->moves_state = MOVES_UNKNOWN;
    s->moves = MOVE_CHECK_OF_KEYS;
    s->moves.patience_ms = op_left_ms(&s->job.op) / 4 * 3 + 1; /* the write needs the rest */
    s->dir = buf_span(&s->job.op.key);
    (is_directory(s->dir) ? check_name : climb)(s);
}

static void on_moves_checked(void *arg, int err, const struct err *why)
{
    struct search *s = arg;

    s->check = NULL;
    s->moves_state = MOVES_CHECKED;
    if (s->job.ending)
        return;
    s->check_err = err;
    if (err < 0)
        s->job.why = *why;
    if (s->job.child == NULL)
        job_yield(&s->job);
}

static void check_moves_once(struct search *s, struct span dir)
{
    if (s->moves_state != MOVES_UNKNOWN)
        return;
    s->moves_state = MOVES_CHECKED;
    if (dir.len == 0)
        return;
    move_check_path(&s->moves, dir);
    s->check = above(&s->job.op)->check_moves(s->job.op.c, &s->moves, on_moves_checked, s);
    s->moves_state = s->check != NULL ? MOVES_CHECKING : MOVES_CHECKED;
    s->check_err = s->check != NULL ? 0 : -ENOMEM;
}

/* If a directory that was plain loses its quorum, keys on other replicas stay writable. */
static void on_read(void *arg, struct read_result *res)
{
    struct search *s = arg;
    int err = res->err;

    if (err == -EHOSTDOWN && known_dirs_had(s->in->plain, s->dir)) {
        err = 0;
        remember_plain(s);
        end_plain(s);
    } else if (err == 0 && s->moves_state == MOVES_UNKNOWN &&
               marker_is_moving(s->dir, &res->rec.rec)) {
        check_moves_once(s, s->dir); /* and then reads it again */
    } else if (err == 0 && record_is_live(&res->rec.rec)) {
        err = descend(s, &res->rec.rec);
    } else if (err == 0) {
        (s->phase == PHASE_CLIMB ? check_name : end_plain)(s);
    }
    resume(s, err, &res->why);
}

static void on_name_read(void *arg, struct read_result *res)
{
    struct search *s = arg;
    int err = res->err == -EHOSTDOWN && known_dirs_had(s->in->plain, s->dir) ? 0 : res->err;

    if (res->err == 0 && inherit_is_link(&res->rec.rec))
        s->phase = PHASE_LIST_LINK;
    else if (err == 0)
        s->phase = PHASE_ASCEND;
    resume(s, err, &res->why);
}

static void on_link_listed(void *arg, struct list_result *res)
{
    struct search *s = arg;

    if (res->err == 0 && res->n == 0) {
        job_resume(s, inherit_refuse_link(s->dir, &res->why), &res->why);
        return;
    }
    s->has_met_link = true;
    climb(s);
    resume(s, res->err, &res->why);
}

static void on_listed(void *arg, struct list_result *res)
{
    struct search *s = arg;

    s->phase = res->n > 0 ? PHASE_REREAD : PHASE_MAKE;
    resume(s, res->err, &res->why);
}

static int edit_marker(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    struct search *s = ctx;
    int64_t now_ns = (int64_t)client_time(s->job.op.c).now_us * 1000;

    (void)value;
    if (record_is_live(cur))
        return -EEXIST;
    next->rec = (struct record){.mtime_ns = now_ns, .ctime_ns = now_ns, .atime_ns = now_ns};
    return inherit_apply(&s->found->rec, s->dir, NULL, 0, &next->rec, &s->attrs);
}

static void on_written(void *arg, struct write_result *res)
{
    struct search *s = arg;
    int err = res->err == -EEXIST ? 0 : res->err;

    if (err == 0 && record_is_live(&res->rec.rec))
        err = descend(s, &res->rec.rec);
    else
        s->phase = PHASE_LIST; /* superseded */
    resume(s, err, &res->why);
}

/* --- the job ---------------------------------------------------------------------------------- */

static void take_step(struct search *s)
{
    struct job *job = &s->job;
    struct client *c = job->op.c;
    uint32_t timeout_ms = op_left_ms(&job->op) / 2 + 1; /* the write needs the rest */
    const struct read_args read = {.key = s->dir, .relies = true, .timeout_ms = timeout_ms};
    const struct read_args name = {.key = name_of(s->dir), .timeout_ms = timeout_ms};
    const struct list_args list = {.prefix = s->dir, .limit = 1, .timeout_ms = timeout_ms};
    const struct write_args write = {
        .key = s->dir, .edit = edit_marker, .ctx = s, .inherited = true, .timeout_ms = timeout_ms};

    if (s->phase == PHASE_DONE)
        job_finish(job, 0);
    else if (s->phase == PHASE_READ_NAME)
        job_await(job, client_read(c, &name, on_name_read, s));
    else if (s->phase == PHASE_LIST_LINK)
        job_await(job, client_list(c, &list, on_link_listed, s));
    else if (s->phase == PHASE_LIST)
        job_await(job, client_list(c, &list, on_listed, s));
    else if (s->phase == PHASE_MAKE)
        job_await(job, client_write(c, &write, on_written, s));
    else
        job_await(job, client_read(c, &read, on_read, s));
}

static void search_step(struct job *job)
{
    struct search *s = container_of(job, struct search, job);

    if (s->moves_state == MOVES_CHECKING)
        return;
    if (s->moves.met && s->check_err == 0)
        start_climb(s);
    else if (s->phase == PHASE_ASCEND)
        climb(s);
    if (s->phase == PHASE_READ_NAME && !inherit_is_unmarked(s->in, key_parent(s->dir)))
        check_moves_once(s, key_parent(s->dir));
    if (s->check_err < 0)
        job_finish(job, s->check_err);
    else
        take_step(s);
}

static void search_finish(struct job *job, int err)
{
    struct search *s = container_of(job, struct search, job);

    (void)err;
    op_end_now(s->check);
    move_check_fini(&s->moves);
    buf_fini(&s->attrs);
}

static const struct job_type search_type = {sizeof(struct search), OP_OF_NODE, search_step,
                                            search_finish};

static struct op *begin(struct search *s, struct inheritance *in, op_done_fn *done, void *arg)
{
    s->job.done = done;
    s->job.arg = arg;
    s->in = in;
    s->last = key_parent(buf_span(&s->job.op.key));
    start_climb(s);
    return &s->job.op;
}

struct op *inherit_find(struct op *parent, struct inheritance *in, struct record_copy *dir,
                        op_done_fn *done, void *arg)
{
    struct search *s = job_new(&search_type, parent->c, buf_span(&parent->key), op_left_ms(parent));

    if (s == NULL)
        return NULL;
    s->job.op.parent = parent;
    s->found = dir;
    return begin(s, in, done, arg);
}

struct op *inherit_check(struct client *c, struct inheritance *in, struct span key,
                         op_done_fn *done, void *arg)
{
    struct search *s = job_new(&search_type, c, key, 0);

    return s != NULL ? begin(s, in, done, arg) : NULL;
}
