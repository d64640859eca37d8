/* body.c - passes the content to an upload or a document. */
#include "node/s3/body.h"

#include <inttypes.h>
#include <string.h>

#include "common/base/minmax.h"
#include "node/routes/key_moves.h"
#include "node/s3/core/append_only.h"
#include "node/s3/core/calls.h"
#include "node/s3/core/known_rules.h"
#include "node/s3/core/operation.h"
#include "node/s3/core/store.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/xml_read.h"

#define UNWANTED_LEN_MAX (64u << 10)

/* Returns false if it has replied. */
static bool check_length(struct s3_request *rq, uint64_t length)
{
    enum s3_body body = rq->op->body;
    uint64_t max = body == BODY_NONE ? UNWANTED_LEN_MAX : XML_LEN_MAX;
    int err = 0;

    if (length == CONTENT_LENGTH_UNKNOWN)
        return true;
    if (body == BODY_DATA) {
        max = cluster_value_size_max(rq->service->cluster);
        err = store_check_size(rq, length);
    }
    if (err < 0) {
        s3_fail_errno(rq, err, NULL);
        return false;
    }
    if (length <= max)
        return true;
    s3_fail(rq, body == BODY_DATA ? S3_ENTITY_TOO_LARGE : S3_MAX_MESSAGE_LENGTH_EXCEEDED,
            "the body may have at most %" PRIu64 " bytes", max);
    return false;
}

static enum key_request request_of(const struct s3_operation *op)
{
    if (op == &op_get_object || op == &op_head_object)
        return REQUEST_DOWNLOAD;
    return strcmp(op->method, "DELETE") == 0 ? REQUEST_DELETION : REQUEST_OTHER;
}

static void check_moves(struct s3_request *rq)
{
    if (rq->name.target == TARGET_OBJECT)
        key_moves_collect(rq->service, request_of(rq->op), rq->name.key, &rq->moves.check);
    s3_await_moves(rq, append_only_run);
}

static void run(struct s3_request *rq)
{
    known_rules_require(rq, check_moves);
}

static void finish_upload(struct s3_request *rq)
{
    struct err why = {0};
    int r = upload_finish(rq->upload, &why);

    if (r == 0)
        run(rq);
    else if (r < 0)
        s3_fail_errno(rq, r, &why);
}

static void on_upload_wake(void *arg)
{
    struct s3_request *rq = arg;

    if (rq->phase == PHASE_RUNNING)
        finish_upload(rq);
    else
        exchange_go_on(rq->x);
}

/* A part is placed like its object, so both are staged under the object's key. */
static void begin_upload(struct s3_request *rq)
{
    const struct upload_opts opts = {
        .cluster = rq->service->cluster,
        .memory = rq->service->memory,
        .x = rq->x,
        .key = rq->name.key,
        .length = rq->content.length,
        .is_whole_value = fields_get(&rq->query, "partNumber") == NULL,
        .wake = on_upload_wake,
        .arg = rq,
    };
    struct err why = {0};
    int err = upload_check_capacity(&opts, &why);

    if (err == 0)
        err = upload_new(&opts, &rq->upload);
    if (err < 0)
        s3_fail_errno(rq, err, &why);
}

void body_begin(struct s3_request *rq)
{
    bool is_data = rq->op->body == BODY_DATA;
    const struct content_opts opts = {
        .headers = &rq->headers,
        .body_length = rq->post != NULL ? CONTENT_LENGTH_UNKNOWN : exchange_body_length(rq->x),
        .chain = rq->chain,
        .wants_md5 = is_data,
        .ignores_checksum = !is_data && rq->op->body != BODY_XML,
        .algorithm = is_data ? rq->multipart.integrity.checksum.algorithm : ALGORITHM_NONE,
    };
    struct err why;
    enum s3_code code = content_begin(&rq->content, &opts, &why);

    rq->phase = PHASE_RECEIVING;
    if (code != S3_OK)
        s3_fail(rq, code, "%s", why.msg);
    else if (is_data && !exchange_has_length(rq->x))
        s3_fail(rq, S3_MISSING_CONTENT_LENGTH, "Content-Length is missing");
    else if (check_length(rq, rq->content.length) && is_data)
        begin_upload(rq);
}

static void on_document_memory(struct budget_claim *c, int err)
{
    struct s3_request *rq = container_of(c, struct s3_request, memory);

    rq->document_err = err;
    exchange_go_on(rq->x);
}

/* Returns as upload_add(). Once a document is long, it reserves all that it may need. */
static int add_to_document(struct s3_request *rq, struct span piece, struct err *why)
{
    uint64_t len = min_u64(rq->content.length, XML_LEN_MAX);
    int r = rq->document_err;

    buf_add_span(&rq->document, piece);
    if (rq->document.err < 0)
        return rq->document.err;
    if (r == 0 && rq->document.len > BUDGET_FREE_LEN)
        r = budget_reserve(&rq->memory, len, on_document_memory);
    if (r < 0)
        return err_set(why, r, NO_ROOM_TEXT);
    return r == BUDGET_WAIT ? UPLOAD_WAIT : 0;
}

void body_add(struct s3_request *rq, struct span piece)
{
    struct err why = {0};
    enum s3_code code = content_add(&rq->content, &piece, &why);
    int r = 0;

    if (code != S3_OK) {
        s3_fail(rq, code, "%s", why.msg);
        return;
    }
    if (!check_length(rq, rq->content.received))
        return;
    if (rq->op->body == BODY_DATA)
        r = upload_add(rq->upload, piece, &why);
    else if (rq->op->body != BODY_NONE)
        r = add_to_document(rq, piece, &why);
    if (r == UPLOAD_WAIT)
        exchange_pause(rq->x);
    else if (r < 0)
        s3_fail_errno(rq, r, &why);
}

void body_end(struct s3_request *rq, struct span last)
{
    struct err why = {0};
    enum s3_code code = last.len > 0 ? content_add(&rq->content, &last, &why) : S3_OK;
    int r;

    if (code == S3_OK)
        code = content_end(&rq->content, &why);
    rq->phase = PHASE_RUNNING;
    if (code != S3_OK)
        s3_fail(rq, code, "%s", why.msg);
    else if (rq->upload == NULL)
        run(rq);
    else if (!check_length(rq, rq->content.received))
        return;
    else if ((r = last.len > 0 ? upload_add(rq->upload, last, &why) : 0) == 0)
        finish_upload(rq);
    else if (r < 0)
        s3_fail_errno(rq, r, &why);
}
