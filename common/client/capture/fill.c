/* fill.c - lists a page of the cut, and then keeps a window of copies under way. */
#include "common/client/capture/fill.h"

#include <sys/stat.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/client/capture/copy.h"
#include "common/client/round/job.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"

#define WINDOW 128u
#define WINDOW_BYTES (16u << 20)
#define COPY_BYTES_MAX (2 * BLOCK_LIST_LEN_MAX) /* that the copy of a large flat value holds */

struct filling {
    struct job job;
    struct cut *cut;
    struct capture_args *args;
    /* Of the prefix: less than all of it while a directory above it is copied; 0 for the root. */
    size_t listed_len;
    struct cut_page page;
    size_t n_started; /* rows */
    struct buf after;

    struct buf previous_prefix, previous_after;
    struct cut_page previous_page; /* `more` is set before the first one, too */
    size_t previous_at;

    struct window copies;
    int err; /* of the first copy that failed */
    struct err why;
};

/* --- the previous snapshot -------------------------------------------------------------------- */

static int compare_subject(struct span key, struct span name)
{
    return span_cmp(key_placed_as(key), name);
}

static bool previous_reaches(const struct filling *f, struct span name)
{
    const struct cut_page *p = &f->previous_page;

    return !p->more || (p->next.len > 0 && compare_subject(buf_span(&p->next), name) >= 0);
}

/* Names come in order. */
static struct block_ref find_shared(struct filling *f, const struct cut_row *row)
{
    const struct cut_page *p = &f->previous_page;

    for (; f->previous_at < p->n; f->previous_at++) {
        const struct cut_row *old = &p->rows[f->previous_at];
        int order = compare_subject(buf_span(&old->key), buf_span(&row->name));

        if (order >= 0)
            return order == 0 && copy_is_of(&old->rec.rec, &row->rec.rec) ? old->rec.rec.root
                                                                          : BLOCK_HOLE;
    }
    return BLOCK_HOLE;
}

static void on_previous_page(void *arg, int err, const struct err *why)
{
    struct filling *f = arg;

    f->previous_at = 0;
    if (err == -EBADMSG) /* the rest is copied anew */
        cut_page_fini(&f->previous_page);
    job_resume(&f->job, err == -EBADMSG ? 0 : err, why);
}

/* The cut has it even if it was deleted since. */
static struct op *scan_previous(struct filling *f)
{
    struct cut_range range = {.prefix = buf_span(&f->previous_prefix)};

    buf_fini(&f->previous_after);
    f->previous_after = f->previous_page.next;
    f->previous_page.next = (struct buf){0};
    range.start_after = buf_span(&f->previous_after);
    return cut_scan(f->cut, &range, &f->previous_page, on_previous_page, f);
}

/* --- copying ---------------------------------------------------------------------------------- */

static uint64_t bytes_held(const struct cut_row *row)
{
    return min_u64(record_flat_size(&row->rec.rec), COPY_BYTES_MAX);
}

static bool is_above(const struct filling *f)
{
    return f->listed_len < f->args->snap.prefix.len;
}

static struct span listed_prefix(const struct filling *f)
{
    return is_above(f) && f->listed_len == 0 ? span_str(ROOT_KEY)
                                             : span_of(f->args->snap.prefix.data, f->listed_len);
}

static bool is_directory(const struct cut_row *row)
{
    const struct record *rec = &row->rec.rec;

    if (span_eq(buf_span(&row->name), span_str(ROOT_KEY)))
        return cut_is_damaged(rec) || (S_ISDIR(rec->mode) && rec->size == 0);
    return key_is_marker(buf_span(&row->name));
}

/* The keys in a damaged directory must not end up in an open one, so it is copied as root's own. */
static int report_damaged(struct filling *f, struct cut_row *row)
{
    static const struct record closed = {.version = {.counter = 1, .proposer = 1},
                                         .mode = S_IFDIR | S_IRWXU};

    f->args->on_unreadable(f->args->ctx, buf_span(&row->name),
                           &(struct err){"too many of its copies are damaged"});
    return is_directory(row) ? record_replace(&row->rec, &closed) : 0;
}

static void on_copied(void *arg, int err, const struct err *why)
{
    struct window_slot *slot = arg;
    struct filling *f = slot->window->owner;
    const struct cut_row *row = slot->item;
    struct span name = buf_span(&row->name);

    if (err == 0 && !is_above(f)) {
        f->args->snap.n_keys++;
        f->args->snap.n_bytes += row->rec.rec.size;
    }
    if (err == -EBADMSG && f->args->on_unreadable != NULL)
        f->args->on_unreadable(f->args->ctx, name, why);
    else if (err < 0 && f->err == 0)
        f->err = err_set(&f->why, err, "%s: %s", log_quote(name.data, name.len), why->msg);
    job_slot_ended(slot);
}

static int start_copy(struct filling *f, struct cut_row *row)
{
    struct copy_args args = {f->args->snap.number, row, BLOCK_HOLE};
    struct window_slot *slot = window_enter(&f->copies, row, bytes_held(row));

    if (copy_needs_blocks(&row->rec.rec))
        args.shared = find_shared(f, row);
    return window_begun(slot, copy_start(f->job.op.c, &args, on_copied, slot));
}

/* --- listing ---------------------------------------------------------------------------------- */

static void on_page(void *arg, int err, const struct err *why)
{
    struct filling *f = arg;
    struct cut_page *page = &f->page;

    f->n_started = 0;
    if (err == 0 && is_above(f))
        page->more = false;
    job_resume(&f->job, err, why);
}

/* Lists the next page; that may be of the next longer prefix. NULL is out of memory. */
static struct op *list_next(struct filling *f)
{
    struct span prefix = f->args->snap.prefix;
    struct cut_range range;

    buf_fini(&f->after);
    if (f->page.more) {
        f->after = f->page.next;
        f->page.next = (struct buf){0};
    } else {
        do
            f->listed_len++;
        while (is_above(f) && prefix.data[f->listed_len - 1] != '/');
    }
    range = (struct cut_range){listed_prefix(f), buf_span(&f->after), is_above(f),
                               .lists_damaged = f->args->on_unreadable != NULL};
    return cut_list(f->cut, &range, &f->page, on_page, f);
}

static void filling_step(struct job *job)
{
    struct filling *f = container_of(job, struct filling, job);

    for (; f->err == 0 && f->n_started < f->page.n; f->n_started++) {
        struct cut_row *row = &f->page.rows[f->n_started];

        if (!window_has_room(&f->copies, 0))
            return;
        if (is_above(f) && (row->name.len != listed_prefix(f).len || !is_directory(row)))
            continue;
        if (cut_is_damaged(&row->rec.rec))
            f->err = report_damaged(f, row);
        if (!record_is_live(&row->rec.rec))
            continue;
        if (copy_needs_blocks(&row->rec.rec) && !previous_reaches(f, buf_span(&row->name))) {
            op_wake_at(&job->op, UINT64_MAX);
            job_await(job, scan_previous(f));
            return;
        }
        f->err = start_copy(f, row);
    }
    if (f->err < 0) {
        job->why = f->why;
        job_finish(job, f->err);
    } else if (f->copies.n == 0 && (f->page.more || is_above(f))) {
        op_wake_at(&job->op, UINT64_MAX);
        job_await(job, list_next(f));
    } else if (f->copies.n == 0) {
        job_finish(job, 0);
    }
}

static void filling_finish(struct job *job, int err)
{
    struct filling *f = container_of(job, struct filling, job);

    (void)err;
    cut_page_fini(&f->page);
    cut_page_fini(&f->previous_page);
    buf_fini(&f->after);
    buf_fini(&f->previous_prefix);
    buf_fini(&f->previous_after);
}

struct op *fill_start(struct client *c, struct cut *cut, struct capture_args *args,
                      uint64_t previous, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct filling), OP_OF_NODE, filling_step,
                                         filling_finish};
    struct filling *f = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (f == NULL)
        return NULL;
    f->job.window = &f->copies;
    window_init(&f->copies, f, WINDOW, WINDOW_BYTES);
    f->cut = cut;
    f->args = args;
    /* The first page is that of the root, unless the prefix includes its key. */
    if (span_has_prefix(span_str(ROOT_KEY), args->snap.prefix))
        f->listed_len = args->snap.prefix.len;
    f->page.more = true;
    f->previous_page.more = previous != 0;
    key_derive(&f->previous_prefix, KEY_SNAPSHOT, previous, args->snap.prefix);
    f->err = f->previous_prefix.err;
    return &f->job.op;
}
