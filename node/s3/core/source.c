/* source.c - names and hashes the source of a copy. */
#include "node/s3/core/source.h"

#include <errno.h>

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "node/routes/key_moves.h"
#include "node/s3/core/calls.h"

static enum s3_code parse_allowed(const struct s3_request *rq, struct span path,
                                  struct s3_name *out, struct err *why)
{
    enum s3_code code = name_parse(path, out, why);

    if (code != S3_OK)
        return err_wrap(why, (int)code, "x-amz-copy-source");
    if (out->target != TARGET_OBJECT)
        return err_set(why, S3_INVALID_ARGUMENT, "x-amz-copy-source must be BUCKET/KEY");
    return s3_allow(rq, ROLE_READ_ONLY, out->key, why);
}

static void choose_literal(struct source *s, const struct s3_request *rq)
{
    s3_name_fini(&s->name);
    s->name = s->literal;
    s->literal = (struct s3_name){0};
    s->scope = s3_scope_at(rq, s->name.key);
}

enum s3_code source_take(struct source *s, const struct s3_request *rq, struct err *why)
{
    struct span query = fields_span(&rq->headers, "x-amz-copy-source");
    struct span path = text_until(&query, '?');
    struct buf spaced = {0};
    enum s3_code code;

    if (query.len > 0 && !span_eq(query, span_str("versionId=null")))
        return err_set(why, S3_NOT_IMPLEMENTED, "versions are not implemented by kvfs");
    s->conditions = preconditions_of_source(&rq->headers);
    if (path.len > 3 && text_is(span_of(path.data, 3), "%2F"))
        path = text_from(path, 3);
    for (size_t i = 0; i < path.len; i++)
        buf_u8(&spaced, path.data[i] == '+' ? ' ' : path.data[i]);
    code = spaced.err < 0 ? s3_no_memory(why) : parse_allowed(rq, buf_span(&spaced), &s->name, why);
    if (!span_eq(buf_span(&spaced), path) && parse_allowed(rq, path, &s->literal, NULL) != S3_OK)
        s->literal.target = TARGET_SERVICE;
    buf_fini(&spaced);
    s->scope = s3_scope_at(rq, s->name.key);
    if (code == S3_OK || s->literal.target != TARGET_OBJECT)
        return code;
    choose_literal(s, rq);
    return S3_OK;
}

void source_read(const struct source *s, struct s3_request *rq, enum s3_wants wants, s3_step *then)
{
    struct read_args args = s3_read_args(rq, s->name.key, wants);

    args.scope = &s->scope;
    s3_read_by(rq, &args, then);
}

static void choose_name(struct s3_request *rq)
{
    struct source *s = rq->state;

    if (!record_is_live(&rq->read.rec.rec))
        choose_literal(s, rq);
    s->then(rq);
}

static void resolve_at_rest(struct s3_request *rq)
{
    struct source *s = rq->state;

    if (s->literal.target == TARGET_OBJECT)
        source_read(s, rq, WANTS_RECORD, choose_name);
    else
        s->then(rq);
}

void source_resolve(struct source *s, struct s3_request *rq, s3_step *then)
{
    s->then = then;
    key_moves_collect(rq->service, REQUEST_OTHER, s->name.key, &rq->moves.check);
    if (s->literal.target == TARGET_OBJECT)
        key_moves_add(rq->service, REQUEST_OTHER, s->literal.key, &rq->moves.check);
    s3_await_moves(rq, resolve_at_rest);
}

int source_check(const struct source *s, const struct record *rec)
{
    if (!record_is_live(rec))
        return -ENOENT;
    return preconditions_read(&s->conditions, rec) == 0 ? 0 : -ECANCELED;
}

static void fetch_next(struct source *s);

static void hash_piece(struct loop_job *job)
{
    struct source *s = container_of(job, struct source, job);

    hasher_add(&s->md5, value_span(s->piece));
    hasher_add(&s->checksum, value_span(s->piece));
    s->fetch.offset += s->piece.len;
    value_fini(&s->piece);
    fetch_next(s);
}

static void on_fetched(void *arg, struct fetch_result *res)
{
    struct source *s = arg;

    if (res->err < 0) {
        s3_fail_errno(s->rq, res->err, &res->why);
        return;
    }
    s->piece = value_ref(res->value);
    s->job.fn = hash_piece;
    workers_post(s->rq->s3->workers, &s->job);
}

static void fetch_next(struct source *s)
{
    struct s3_request *rq = s->rq;
    int err;

    s->fetch.length = min_u64(CHUNK_SIZE - s->fetch.offset % CHUNK_SIZE, s->end - s->fetch.offset);
    if (s->fetch.length == 0) {
        rq->object.integrity =
            (struct integrity){.md5 = hasher_take(&s->md5), .checksum = hasher_take(&s->checksum)};
        s->then(rq);
        return;
    }
    err = cluster_fetch_async(rq->service->cluster, &s->fetch, on_fetched, s);
    if (err < 0)
        s3_fail_errno(rq, err, NULL);
}

static void begin_hashing(struct s3_request *rq)
{
    fetch_next(rq->state);
}

void source_hash(struct source *s, struct s3_request *rq, uint64_t offset, uint64_t length,
                 enum algorithm checksum, s3_step *then)
{
    /* The copy that follows cannot share the blocks of a range that begins inside one. */
    uint64_t memory_len = offset % BLOCK_LEN_MAX != 0 ? S3_REWRITE_LEN : CHUNK_SIZE;

    s->rq = rq;
    s->then = then;
    s->fetch = (struct fetch_args){.from = rq->read.pinned, .offset = offset};
    s->end = offset + length;
    if (hasher_init(&s->md5, ALGORITHM_MD5) < 0 || hasher_init(&s->checksum, checksum) < 0)
        s3_fail_errno(rq, -EIO, NULL);
    else
        s3_begin_work(rq, length, min_u64(length, memory_len), begin_hashing);
}

void source_fini(struct source *s)
{
    hasher_fini(&s->md5);
    hasher_fini(&s->checksum);
    s3_name_fini(&s->literal);
    s3_name_fini(&s->name);
}
