/* backup_table.c - encodes and decodes the table (docs/internals/formats.md). */
#include "common/proto/snapshot/backup_table.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#define VERSION 1U

static void decode_job(struct cursor *c, struct backup_job *job)
{
    job->location = cursor_bytes16(c);
    job->prefix = cursor_bytes16(c);
    job->enabled_us = cursor_u64(c);
    job->n_good_runs = cursor_u64(c);
    job->last_good.taken_us = cursor_u64(c);
    job->last_good.n_keys = cursor_u64(c);
    job->last_good.n_bytes = cursor_u64(c);
    job->failure = cursor_bytes16(c);
    job->run.id = cursor_u64(c);
    job->run.repository = cursor_u64(c);
    job->run.n_renewals = cursor_u64(c);
    job->run.renewed_us = cursor_u64(c);
    job->run.host = cursor_bytes16(c);
}

static void encode_job(struct buf *out, const struct backup_job *job)
{
    buf_bytes16(out, job->location);
    buf_bytes16(out, job->prefix);
    buf_u64(out, job->enabled_us);
    buf_u64(out, job->n_good_runs);
    buf_u64(out, job->last_good.taken_us);
    buf_u64(out, job->last_good.n_keys);
    buf_u64(out, job->last_good.n_bytes);
    buf_bytes16(out, job->failure);
    buf_u64(out, job->run.id);
    buf_u64(out, job->run.repository);
    buf_u64(out, job->run.n_renewals);
    buf_u64(out, job->run.renewed_us);
    buf_bytes16(out, job->run.host);
}

int backup_table_decode(struct span bytes, struct backup_table *out)
{
    struct cursor c = cursor_of(bytes);
    struct backup_table t = {0};

    if (bytes.len > 0) {
        if (cursor_u8(&c) != VERSION)
            return -EPROTO;
        t.origin = cursor_u64(&c);
        t.n = cursor_u8(&c);
        if (t.n > BACKUP_JOBS_MAX)
            return -EBADMSG;
        for (unsigned i = 0; i < t.n; i++)
            decode_job(&c, &t.jobs[i]);
        if (c.err != 0 || cursor_left(&c) > 0)
            return -EBADMSG;
    }
    *out = t;
    return 0;
}

void backup_table_encode(struct buf *out, const struct backup_table *t)
{
    assert(t->n <= BACKUP_JOBS_MAX);
    buf_u8(out, VERSION);
    buf_u64(out, t->origin);
    buf_u8(out, (uint8_t)t->n);
    for (unsigned i = 0; i < t->n; i++)
        encode_job(out, &t->jobs[i]);
}

struct backup_job *backup_table_find(struct backup_table *t, struct span location,
                                     struct span prefix)
{
    for (unsigned i = 0; i < t->n; i++) {
        if (span_eq(t->jobs[i].location, location) && span_eq(t->jobs[i].prefix, prefix))
            return &t->jobs[i];
    }
    return NULL;
}

void backup_table_remove(struct backup_table *t, struct backup_job *job)
{
    assert(job >= t->jobs && job < t->jobs + t->n);
    t->n--;
    memmove(job, job + 1, (size_t)(t->jobs + t->n - job) * sizeof(*job));
}
