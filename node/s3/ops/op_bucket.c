/* op_bucket.c - CreateBucket, HeadBucket, GetBucketLocation and DeleteBucket. */
#include <errno.h>
#include <time.h>

#include "common/base/text.h"
#include "common/client/keys/uploads.h"
#include "common/proto/attrs/marker.h"
#include "node/s3/core/bucket.h"
#include "node/s3/core/calls.h"
#include "node/s3/core/walk.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/xml_read.h"
#include "node/s3/protocol/xml_write.h"

/* --- CreateBucket ----------------------------------------------------------------------------- */

/* There are no regions, so any location will do. */
static enum s3_code take_configuration(void *arg, const char *path, struct span text,
                                       struct err *why)
{
    (void)arg, (void)text;
    if (text_lists("CreateBucketConfiguration CreateBucketConfiguration/LocationConstraint", ' ',
                   path))
        return S3_OK;
    return err_set(why, S3_NOT_IMPLEMENTED, "%s is not implemented by kvfs", path);
}

static void reply_created(struct s3_request *rq)
{
    struct response r = {.status = 200};
    struct buf location = {0};

    buf_u8(&location, '/');
    text_uri_encode(&location, rq->name.bucket, SLASHES_ENCODED);
    response_header_span(&r, "Location", buf_span(&location));
    buf_fini(&location);
    s3_reply(rq, &r);
}

static void store_marker(struct s3_request *rq)
{
    bucket_store_marker(rq, reply_created);
}

/* A mount may have removed an earlier bucket of this name, and left its rules. */
static void create_unless_file(struct s3_request *rq)
{
    if (record_is_live(&rq->read.rec.rec))
        s3_fail(rq, S3_BUCKET_ALREADY_EXISTS, "a file has this name, which a bucket would hide");
    else
        s3_replace_rules(rq, (struct span){0}, store_marker);
}

/* Clients create their bucket before they write, so that succeeds for any which they may use. */
static void create_unless_present(struct s3_request *rq)
{
    struct err why;
    enum s3_code code = s3_allow(rq, ROLE_READ_WRITE, rq->name.dir, &why);

    if (rq->walk->n > 0 || record_is_live(&rq->read.rec.rec))
        reply_created(rq);
    else if (code != S3_OK)
        s3_fail(rq, code, "%s", why.msg);
    else if (!bucket_name_is_valid(rq->name.bucket))
        s3_fail(rq, S3_INVALID_BUCKET_NAME,
                "a new bucket's name is a host name of 3 to 63 characters, in lower case");
    else
        s3_read(rq, rq->name.bucket, WANTS_RECORD, create_unless_file);
}

static void read_marker(struct s3_request *rq)
{
    s3_read(rq, rq->name.dir, WANTS_RECORD, create_unless_present);
}

static void create(struct s3_request *rq)
{
    enum s3_code code = S3_OK;
    struct err why;

    if (rq->document.len > 0)
        code = xml_parse(buf_span(&rq->document), take_configuration, NULL, &why);
    if (code != S3_OK)
        s3_fail(rq, code, "%s", why.msg);
    else
        walk_start(rq, &(struct walk_opts){.base = rq->name.dir, .limit = 1}, read_marker);
}

const struct s3_operation op_create_bucket = {
    .method = "PUT",
    .target = TARGET_BUCKET,
    .role = ROLE_READ_WRITE,
    .appending = APPENDING_ALLOWED,
    .body = BODY_XML,
    .run = create,
};

/* --- HeadBucket, GetBucketLocation ------------------------------------------------------------ */

static void reply_found(struct s3_request *rq)
{
    s3_reply_status(rq, 200);
}

const struct s3_operation op_head_bucket = {
    .method = "HEAD",
    .target = TARGET_BUCKET,
    .role = ROLE_READ_ONLY,
    .needs = NEEDS_BUCKET,
    .run = reply_found,
};

/* An empty location is us-east-1, every client's default. */
static void reply_location(struct s3_request *rq)
{
    struct response r = {0};

    xml_begin(&r.text, "LocationConstraint");
    s3_reply_xml(rq, &r, "LocationConstraint");
}

const struct s3_operation op_get_bucket_location = {
    .method = "GET",
    .target = TARGET_BUCKET,
    .param = "location",
    .role = ROLE_READ_ONLY,
    .needs = NEEDS_BUCKET,
    .run = reply_location,
};

/* --- DeleteBucket ----------------------------------------------------------------------------- */

struct deletion {
    struct s3_request *rq;
    struct loop_job job;
    struct timespec forgotten; /* when no process remembers the bucket any more */
    struct upload_sweep uploads;
};

static enum s3_code check_removal(struct s3_request *rq, struct err *why)
{
    return s3_allow(rq, ROLE_READ_WRITE, rq->name.dir, why);
}

static void reply_when_forgotten(struct loop_job *job)
{
    struct deletion *r = container_of(job, struct deletion, job);

    while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &r->forgotten, NULL) == EINTR)
        ;
    s3_reply_status(r->rq, 204);
}

static void outlast_caches(struct s3_request *rq)
{
    struct deletion *r = rq->state;

    r->rq = rq;
    r->job.fn = reply_when_forgotten;
    r->forgotten = clock_after_us(BUCKET_FRESH_US);
    workers_post(rq->s3->workers, &r->job);
}

static int edit_marker(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    struct s3_request *rq = ctx;

    (void)value;
    return marker_is_moving(rq->name.dir, cur) ? -EBUSY : s3_draft_deletion(rq, cur, next);
}

static void delete_marker(struct s3_request *rq)
{
    s3_write(rq, rq->name.dir, edit_marker, outlast_caches);
}

/* Or they would delete the objects of the name's next owner. */
static void drop_rules(struct s3_request *rq)
{
    s3_replace_rules(rq, (struct span){0}, delete_marker);
}

static struct op *abort_uploads(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    struct s3_request *rq = ctx;
    struct deletion *r = rq->state;

    r->uploads = (struct upload_sweep){rq->name.dir, UPLOADS_ABORT, .id_max = 0};
    return client_sweep_uploads(c, &r->uploads, done, arg);
}

static void remove_if_empty(struct s3_request *rq)
{
    struct span first = rq->walk->n > 0 ? walk_name(rq->walk, 0) : (struct span){0};

    if (first.len > 0)
        s3_fail(rq, S3_BUCKET_NOT_EMPTY, "the bucket still has keys, such as %.*s", (int)first.len,
                (const char *)first.data);
    else
        s3_run(rq, abort_uploads, drop_rules);
}

static void find_first_key(struct s3_request *rq)
{
    walk_start(rq, &(struct walk_opts){.base = rq->name.dir, .limit = 1}, remove_if_empty);
}

const struct s3_operation op_delete_bucket = {
    .method = "DELETE",
    .target = TARGET_BUCKET,
    .role = ROLE_READ_WRITE,
    .needs = NEEDS_BUCKET,
    .state_size = sizeof(struct deletion),
    .check = check_removal,
    .run = find_first_key,
};
