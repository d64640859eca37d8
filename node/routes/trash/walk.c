/* walk.c - a job that fetches a page whenever the scan needs one. */
#include "node/routes/trash/walk.h"

#include <errno.h>
#include <string.h>

#include "common/client/round/job.h"

struct walking {
    struct job job;
    struct trash_walk *walk;
    bool has_begun;
};

static int begin_scan(struct trash_walk *w)
{
    struct trash_query query = w->query;

    query.start_at = buf_span(&w->start_at);
    trash_scan_free(w->scan);
    w->scan = trash_scan_new(&query);
    return w->scan != NULL && w->start_at.err == 0 ? 0 : -ENOMEM;
}

static void walking_step(struct job *job)
{
    struct walking *walking = (struct walking *)job;
    struct trash_walk *w = walking->walk;
    int ret = walking->has_begun ? 0 : begin_scan(w);
    struct trash_event e;

    walking->has_begun = true;
    w->now = client_time(job->op.c);
    while (ret == WALK_GOES_ON && (ret = trash_scan_next(w->scan, &e)) > 0)
        if ((ret = w->visit(w, &e)) == WALK_JUMPS)
            ret = begin_scan(w);
    if (ret == -EAGAIN)
        job_await(job, client_scan_trash(job->op.c, w->scan, job_resume, job));
    else
        job_finish(job, ret < 0 ? ret : 0);
}

struct op *client_walk_trash(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct walking), OP_OF_NODE, walking_step, NULL};
    struct walking *walking = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (walking == NULL)
        return NULL;
    walking->walk = ctx;
    return &walking->job.op;
}

struct span trash_walk_folder(const struct trash_walk *w, struct span name)
{
    struct span prefix = w->query.prefix;
    const uint8_t *slash = NULL;

    if (name.len > prefix.len && span_has_prefix(name, prefix))
        slash = memchr(name.data + prefix.len, '/', name.len - prefix.len);
    return span_of(name.data, slash != NULL ? (size_t)(slash - name.data) + 1 : 0);
}

void trash_walk_fini(struct trash_walk *w)
{
    trash_scan_free(w->scan);
    w->scan = NULL;
    buf_fini(&w->start_at);
}
