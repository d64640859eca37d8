/* uploads.c - a listing of the uploads' records, and for each a listing of its parts. */
#include "common/client/keys/uploads.h"

#include <errno.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/client/keys/each.h"
#include "common/client/round/job.h"
#include "common/proto/upload_key.h"

enum phase { PHASE_LIST_UPLOADS, PHASE_NEXT_UPLOAD, PHASE_LIST_PARTS, PHASE_DELETE };

struct sweeping {
    struct job job;
    struct upload_sweep *s;
    enum phase phase;
    struct buf prefix;
    struct list_result uploads, parts; /* the present pages */
    struct cursor left;                /* in `uploads` */
    struct span object;                /* of the present upload; likewise */
    struct buf first_part;             /* the key that its part 0 would have */
    struct buf doomed;                 /* keys, as for write_each() */
    int err;                           /* of a deletion */
};

static void take_page(struct list_result *page, struct list_result *res)
{
    list_result_fini(page);
    *page = *res;
    *res = (struct list_result){0};
}

static void on_uploads_listed(void *arg, struct list_result *res)
{
    struct sweeping *sw = arg;

    take_page(&sw->uploads, res);
    sw->left = cursor_of(buf_span(&sw->uploads.entries));
    sw->phase = PHASE_NEXT_UPLOAD;
    job_resume(sw, sw->uploads.err, &sw->uploads.why);
}

/* Another key's upload may have begun in the same microsecond. */
static void on_parts_listed(void *arg, struct list_result *res)
{
    struct sweeping *sw = arg;
    struct entry e;

    take_page(&sw->parts, res);
    for (struct cursor c = cursor_of(buf_span(&sw->parts.entries)); entry_next(&c, &e) == 1;) {
        if (span_eq(key_placed_as(e.key), sw->object)) {
            sw->s->n_bytes += e.size;
            buf_bytes16(&sw->doomed, e.key);
        }
    }
    if (sw->parts.err == -EACCES)
        err_set(&sw->parts.why, -EACCES,
                "%.200s has an unfinished upload; abort it over S3, or use an admin's token",
                log_quote(sw->object.data, sw->object.len));
    sw->phase = sw->parts.more ? PHASE_LIST_PARTS : PHASE_DELETE;
    job_resume(sw, sw->parts.err, &sw->parts.why);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur_value;
    next->rec = (struct record){.flags = RECORD_TOMBSTONE,
                                .mtime_ns = (int64_t)client_time(ctx).now_us * 1000};
    return record_is_live(cur) ? 0 : -ENOENT;
}

static struct op *start_deletion(struct client *c, void *ctx, struct span key, write_done_fn *done,
                                 void *arg)
{
    (void)ctx;
    return client_write(c, &(struct write_args){.key = key, .edit = edit, .ctx = c}, done, arg);
}

static bool on_deleted(struct client *c, void *ctx, struct span key, const struct write_result *res)
{
    struct sweeping *sw = ctx;

    (void)c, (void)key;
    if (res->err < 0 && res->err != -ENOENT && sw->err == 0)
        sw->err = err_set(&sw->job.why, res->err, "cannot abort an upload: %s", res->why.msg);
    return sw->err == 0;
}

/* Makes the upload with this record the present one. False: it is left out. */
static bool take_upload(struct sweeping *sw, struct span key)
{
    struct span name = key_placed_as(key);
    uint64_t id = 0;

    if (name.len > UPLOAD_SUFFIX_LEN)
        id = upload_id_of(text_from(name, name.len - UPLOAD_ID_LEN));
    if (id == 0 || (sw->s->id_max != 0 && id > sw->s->id_max))
        return false;
    sw->object = span_of(name.data, name.len - UPLOAD_SUFFIX_LEN);
    sw->s->n_uploads++;
    sw->s->last_id = max_u64(sw->s->last_id, id);
    buf_clear(&sw->first_part);
    key_derive(&sw->first_part, KEY_PART, id << PART_BITS, sw->object);
    buf_clear(&sw->doomed);
    buf_bytes16(&sw->doomed, key);
    buf_clear(&sw->parts.next);
    return true;
}

static void list(struct sweeping *sw, struct span prefix, const struct list_result *last,
                 list_done_fn *done)
{
    const struct list_args args = {.prefix = prefix,
                                   .start_after = buf_span(&last->next),
                                   .may_pause = true,
                                   .limit = LIST_LIMIT_DEFAULT};

    job_await(&sw->job, client_list(sw->job.op.c, &args, done, sw));
}

static void find_next_upload(struct sweeping *sw)
{
    struct entry e;

    while (sw->phase == PHASE_NEXT_UPLOAD && entry_next(&sw->left, &e) == 1)
        sw->phase = take_upload(sw, e.key) ? PHASE_LIST_PARTS : PHASE_NEXT_UPLOAD;
    if (sw->phase == PHASE_NEXT_UPLOAD && sw->uploads.more)
        sw->phase = PHASE_LIST_UPLOADS;
}

static void sweeping_step(struct job *job)
{
    struct sweeping *sw = container_of(job, struct sweeping, job);
    const struct each_args each = {buf_span(&sw->doomed), start_deletion, on_deleted, sw};

    if (sw->phase == PHASE_DELETE && sw->s->action == UPLOADS_COUNT)
        sw->phase = PHASE_NEXT_UPLOAD;
    find_next_upload(sw);
    if (sw->prefix.err < 0 || sw->first_part.err < 0 || sw->doomed.err < 0) {
        job_finish(job, -ENOMEM);
    } else if (sw->err < 0 || sw->phase == PHASE_NEXT_UPLOAD) {
        job_finish(job, sw->err);
    } else if (sw->phase == PHASE_LIST_UPLOADS) {
        list(sw, buf_span(&sw->prefix), &sw->uploads, on_uploads_listed);
    } else if (sw->phase == PHASE_LIST_PARTS) {
        list(sw, upload_parts_prefix(buf_span(&sw->first_part)), &sw->parts, on_parts_listed);
    } else {
        sw->phase = PHASE_NEXT_UPLOAD;
        job_await(job, write_each(job->op.c, &each, job_resume, sw));
    }
}

static void sweeping_finish(struct job *job, int err)
{
    struct sweeping *sw = container_of(job, struct sweeping, job);

    (void)err;
    buf_fini(&sw->prefix);
    buf_fini(&sw->first_part);
    buf_fini(&sw->doomed);
    list_result_fini(&sw->uploads);
    list_result_fini(&sw->parts);
}

struct op *client_sweep_uploads(struct client *c, struct upload_sweep *s, op_done_fn *done,
                                void *arg)
{
    static const struct job_type type = {sizeof(struct sweeping), OP_OF_NODE, sweeping_step,
                                         sweeping_finish};
    struct sweeping *sw = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (sw == NULL)
        return NULL;
    sw->s = s;
    upload_add_prefix(&sw->prefix, s->dir);
    return &sw->job.op;
}
