/*
 * op_complete.c - CompleteMultipartUpload: stages a patch with an extent for each part, and stores
 * that as the object.
 *
 * The slow work, joining the parts, comes first, so that an abort can still win (claim.h). The
 * pinned parts keep their blocks, whatever else happens to the upload meanwhile. The object's
 * integrity attribute names the upload, so a client that missed the response can repeat the
 * request.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/text.h"
#include "node/s3/core/append_only.h"
#include "node/s3/core/claim.h"
#include "node/s3/core/each.h"
#include "node/s3/core/multipart.h"
#include "node/s3/core/store.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/documents.h"
#include "node/s3/protocol/metadata.h"
#include "node/s3/protocol/parts.h"
#include "node/s3/protocol/xml_write.h"

#define TRIES_MAX 64U /* each is lost to another write of the key */

struct stored_part {
    struct integrity integrity; /* {0}: there is no such part */
    struct pinned *value;
    struct buf source; /* PART_SOURCE_ATTR; empty: it was uploaded */
};

struct completion {
    struct part_list list;
    struct stored_part *parts; /* by position in the list */
    struct extent *extents;
    struct stage_args stage;
    struct extent joined;
    uint64_t copied_id; /* of the key's own value, if the parts are copies of it in order; or 0 */
    unsigned n_tries;
};

/* --- the parts -------------------------------------------------------------------------------- */

static void key_of_part(struct s3_request *rq, size_t i, struct buf *out)
{
    multipart_add_part_key(out, rq, ((struct completion *)rq->state)->list.parts[i].number);
}

static int take_part(struct s3_request *rq, size_t i, struct read_result *res)
{
    struct stored_part *part = &((struct completion *)rq->state)->parts[i];
    struct span source;

    if (res->err < 0 || !integrity_of_record(&res->rec.rec, &part->integrity))
        return res->err;
    part->value = pinned_ref(res->pinned);
    if (xattr_find(res->rec.rec.attrs, PART_SOURCE_ATTR, &source))
        buf_set(&part->source, source);
    return part->source.err;
}

static void take_sources(struct completion *c, struct buf *ceilings)
{
    struct span previous = {0};
    uint64_t offset = 0;

    for (size_t i = 0; i < c->list.n; offset += pinned_size(c->parts[i++].value)) {
        struct cursor at = cursor_of(buf_span(&c->parts[i].source));
        uint64_t id = cursor_u64(&at);
        bool is_in_place = cursor_u64(&at) == offset && (i == 0 || id == c->copied_id);
        struct span own = cursor_bytes(&at, cursor_left(&at));

        c->copied_id = is_in_place ? id : 0;
        if (!span_eq(own, previous))
            buf_add_span(ceilings, own);
        previous = own;
    }
}

static bool is_as_listed(const struct listed_part *listed, const struct integrity *integrity)
{
    return listed->md5.algorithm != ALGORITHM_NONE && digest_eq(&listed->md5, &integrity->md5) &&
           (listed->checksum.algorithm == ALGORITHM_NONE ||
            digest_eq(&listed->checksum, &integrity->checksum));
}

static enum s3_code make_patch(struct completion *c, struct patch *out, struct err *why)
{
    *out = (struct patch){.extents = c->extents};
    for (size_t i = 0; i < c->list.n; i++) {
        const struct listed_part *listed = &c->list.parts[i];
        uint64_t size = pinned_size(c->parts[i].value);

        if (!is_as_listed(listed, &c->parts[i].integrity))
            return err_set(why, S3_INVALID_PART,
                           "part %u is missing, or has another ETag or checksum", listed->number);
        if (size < PART_LEN_MIN && i + 1 < c->list.n)
            return err_set(why, S3_ENTITY_TOO_SMALL, "part %u has less than 5 MiB, and is not last",
                           listed->number);
        if (size > 0)
            c->extents[out->n_extents++] = (struct extent){out->size, size, c->parts[i].value, 0};
        out->size += size;
    }
    return S3_OK;
}

/* --- the integrity attribute ------------------------------------------------------------------ */

/* Returns the checksum in the request's headers, or NULL. */
static const char *find_promise(const struct fields *headers, enum algorithm *out)
{
    for (*out = ALGORITHM_NONE + 1; *out < ALGORITHM_MD5; ++*out)
        if (fields_get(headers, algorithm_info(*out)->header) != NULL)
            return fields_get(headers, algorithm_info(*out)->header);
    *out = ALGORITHM_NONE;
    return NULL;
}

/* *s has the algorithm and type of its checksum. */
static enum s3_code join_digests(const struct completion *c, struct integrity *attr,
                                 struct err *why)
{
    enum algorithm algorithm = attr->checksum.algorithm;
    struct hasher md5 = {0}, composite = {0};
    enum s3_code code = S3_OK;

    if (hasher_init(&md5, ALGORITHM_MD5) < 0 || hasher_init(&composite, algorithm) < 0)
        code = s3_no_memory(why);
    for (size_t i = 0; i < c->list.n && code == S3_OK; i++) {
        const struct integrity *part = &c->parts[i].integrity;

        hasher_add(&md5, digest_span(&part->md5));
        if (algorithm != ALGORITHM_NONE && part->checksum.algorithm != algorithm)
            code = err_set(why, S3_INVALID_REQUEST, "part %u has no %s", c->list.parts[i].number,
                           algorithm_info(algorithm)->name);
        else if (attr->composite)
            hasher_add(&composite, digest_span(&part->checksum));
        else if (algorithm != ALGORITHM_NONE)
            digest_join(&attr->checksum, &part->checksum, pinned_size(c->parts[i].value));
    }
    attr->md5 = hasher_take(&md5);
    if (attr->composite)
        attr->checksum = hasher_take(&composite);
    hasher_fini(&md5);
    hasher_fini(&composite);
    return code;
}

static enum s3_code make_integrity(const struct s3_request *rq, struct integrity *attr,
                                   struct err *why)
{
    const struct completion *c = rq->state;
    struct digest promised = {0};
    enum algorithm algorithm;
    const char *text = find_promise(&rq->headers, &algorithm);
    struct span rest = span_str(text != NULL ? text : "");
    enum s3_code code;

    *attr = rq->multipart.integrity;
    attr->n_parts = (uint16_t)c->list.n;
    attr->upload = rq->multipart.id;
    if (attr->checksum.algorithm == ALGORITHM_NONE && text != NULL) {
        attr->checksum.algorithm = algorithm;
        attr->composite = !algorithm_is_crc(algorithm) || strchr(text, '-') != NULL;
    }
    code = join_digests(c, attr, why);
    if (code == S3_OK && text != NULL &&
        !(digest_parse(algorithm, text_until(&rest, '-'), &promised) &&
          digest_eq(&promised, &attr->checksum)))
        return err_set(why, S3_BAD_DIGEST, "%s does not match the parts",
                       algorithm_info(algorithm)->header);
    return code;
}

static enum s3_code check_size(const struct s3_request *rq, uint64_t size, struct err *why)
{
    struct span text = fields_span(&rq->headers, "x-amz-mp-object-size");
    uint64_t promised, max = cluster_value_size_max(rq->service->cluster);
    int err = store_check_size(rq, size); /* older releases have stored such parts */

    if (err < 0)
        return s3_code_of_errno(err, why);
    if (text.len > 0 && (!text_number(text, UINT64_MAX, &promised) || promised != size))
        return err_set(why, S3_INVALID_REQUEST,
                       "x-amz-mp-object-size differs from the parts' %" PRIu64 " bytes", size);
    if (size > max)
        return err_set(why, S3_ENTITY_TOO_LARGE, "an object has at most %" PRIu64 " bytes", max);
    return S3_OK;
}

static enum s3_code make_table(struct s3_request *rq, struct err *why)
{
    const struct completion *c = rq->state;
    struct part *parts = calloc(c->list.n, sizeof(*parts));

    if (parts == NULL)
        return s3_no_memory(why);
    for (size_t i = 0; i < c->list.n; i++) {
        parts[i].size = pinned_size(c->parts[i].value);
        parts[i].checksum = c->parts[i].integrity.checksum;
    }
    part_table_encode(&rq->object.parts, &rq->object.integrity, parts);
    free(parts);
    return S3_OK;
}

/* --- the steps, last first -------------------------------------------------------------------- */

static void reply(struct s3_request *rq)
{
    const struct integrity *integrity = &rq->object.integrity;
    struct response r = {0};
    char etag[ETAG_SIZE];

    store_etag(rq, etag);
    store_add_expiry(rq, &r);
    xml_begin(&r.text, "CompleteMultipartUploadResult");
    xml_key(&r.text, "Location", rq->name.path, true);
    xml_text(&r.text, "Bucket", rq->name.bucket);
    xml_text(&r.text, "Key", rq->name.object);
    xml_text(&r.text, "ETag", span_str(etag));
    integrity_checksum_xml(integrity, &r.text);
    if (integrity->checksum.algorithm != ALGORITHM_NONE)
        xml_text(&r.text, "ChecksumType", span_str(integrity_checksum_type(integrity)));
    s3_reply_xml(rq, &r, "CompleteMultipartUploadResult");
}

static void discard(struct s3_request *rq)
{
    multipart_discard(rq, reply);
}

static void reply_if_completed(struct s3_request *rq)
{
    bool completed = claim_is_completed(rq, &rq->read.rec.rec, &rq->object.integrity);

    (completed ? discard : multipart_reply_unknown)(rq);
}

static void end_without_upload(struct s3_request *rq)
{
    s3_read(rq, rq->name.key, WANTS_RECORD, reply_if_completed);
}

static bool is_unchanged(const struct record *was, const struct record *cur)
{
    return was->n_recent == 0 ? cur->n_recent == 0 : record_same_write(was, cur);
}

static int edit(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    struct s3_request *rq = ctx;
    uint64_t copied_id = ((struct completion *)rq->state)->copied_id;

    if (!is_unchanged(&rq->read.rec.rec, cur))
        return -EALREADY;
    next->same_value = copied_id != 0 && record_is_live(cur) && copied_id == record_value_id(cur) &&
                       cur->size == rq->object.patch.size;
    return next->same_value ? store_draft(rq, cur, next) : store_edit(rq, cur, value, next);
}

/* True if the object is there: by this upload, or by an earlier try of append-only credentials. */
static bool is_stored(struct s3_request *rq, const struct record *object)
{
    return claim_is_completed(rq, object, &rq->object.integrity) ||
           (preconditions_write(&rq->object.conditions, object) == 0 &&
            append_only_check_store(rq, object) == -EALREADY);
}

static s3_step claim;

static void check_write(struct s3_request *rq)
{
    struct completion *c = rq->state;

    if (rq->written.err == 0 || is_stored(rq, &rq->written.rec.rec))
        discard(rq);
    else if (++c->n_tries == TRIES_MAX)
        s3_fail(rq, S3_SLOW_DOWN, "other writes of the key keep coming first");
    else if (record_replace(&rq->read.rec, &rq->written.rec.rec) < 0)
        s3_fail_errno(rq, -ENOMEM, NULL);
    else
        claim(rq);
}

static void write_if_claimed(struct s3_request *rq)
{
    if (record_is_live(&rq->written.rec.rec))
        s3_write(rq, rq->name.key, edit, check_write);
    else
        end_without_upload(rq);
}

static void claim(struct s3_request *rq)
{
    claim_upload(rq, write_if_claimed);
}

static void on_joined(void *arg, struct stage_result *res)
{
    struct s3_request *rq = arg;
    struct completion *c = rq->state;
    uint64_t size = rq->object.patch.size;

    if (res->err < 0) {
        s3_fail_errno(rq, res->err, &res->why);
        return;
    }
    c->joined = (struct extent){0, size, pinned_ref(res->pinned), 0};
    rq->object.patch = (struct patch){.size = size, .extents = &c->joined, .n_extents = 1};
    claim(rq);
}

static void join_parts(struct s3_request *rq)
{
    struct completion *c = rq->state;
    int err;

    c->stage = (struct stage_args){.key = rq->name.key, .patch = rq->object.patch, .exempt = true};
    err = cluster_stage_async(rq->service->cluster, &c->stage, on_joined, rq);
    if (err < 0)
        s3_fail_errno(rq, err, NULL);
}

static void begin_join(struct s3_request *rq)
{
    const struct patch *p = &rq->object.patch;
    bool shares_blocks = true;

    for (size_t i = 0; i < p->n_extents; i++)
        shares_blocks &= p->extents[i].offset % BLOCK_LEN_MAX == 0;
    buf_fini(&rq->document);
    s3_begin_work(rq, p->size, shares_blocks ? 0 : S3_REWRITE_LEN, join_parts);
}

static void check_object(struct s3_request *rq)
{
    int err = preconditions_write(&rq->object.conditions, &rq->read.rec.rec);

    if (err == 0)
        err = append_only_check_store(rq, &rq->read.rec.rec);
    if (is_stored(rq, &rq->read.rec.rec))
        discard(rq);
    else if (err < 0)
        s3_fail_errno(rq, err, NULL);
    else
        (rq->object.patch.n_extents > 1 ? begin_join : claim)(rq);
}

static void check_parts(struct s3_request *rq)
{
    struct s3_object *o = &rq->object;
    struct err why = {0};
    enum s3_code code = make_patch(rq->state, &o->patch, &why);

    take_sources(rq->state, &o->ceilings);
    if (code == S3_OK)
        code = check_size(rq, o->patch.size, &why);
    if (code == S3_OK)
        code = make_integrity(rq, &o->integrity, &why);
    if (code == S3_OK)
        code = make_table(rq, &why);
    if (code == S3_OK)
        s3_read(rq, rq->name.key, WANTS_RECORD, check_object);
    else
        s3_fail(rq, code, "%s", why.msg);
}

static void check_parts_if_open(struct s3_request *rq)
{
    (record_is_live(&rq->read.rec.rec) ? check_parts : end_without_upload)(rq);
}

static bool has_all_parts(const struct completion *c)
{
    for (size_t i = 0; i < c->list.n; i++)
        if (c->parts[i].value == NULL)
            return false;
    return true;
}

/* A part is also missing if an abort or another completion has ended the upload meanwhile. */
static void on_parts_read(struct s3_request *rq)
{
    struct span key;

    if (has_all_parts(rq->state)) {
        check_parts(rq);
        return;
    }
    key = multipart_upload_key(rq);
    if (key.len > 0)
        s3_read(rq, key, WANTS_RECORD, check_parts_if_open);
}

static void read_parts(struct s3_request *rq)
{
    static const struct each_ops ops = {
        .key = key_of_part, .on_read = take_part, .wants = WANTS_SNAPSHOT};

    if (!multipart_note_record(rq)) {
        end_without_upload(rq);
        return;
    }
    metadata_of_record(&rq->read.rec.rec, &rq->object.metadata);
    s3_each(rq, &ops, ((struct completion *)rq->state)->list.n, on_parts_read);
}

static enum s3_code take_list(struct completion *c, struct span document, struct err *why)
{
    enum s3_code code = part_list_parse(document, &c->list, why);

    if (code != S3_OK)
        return code;
    c->parts = calloc(c->list.n, sizeof(*c->parts));
    c->extents = calloc(c->list.n, sizeof(*c->extents));
    return c->parts != NULL && c->extents != NULL ? S3_OK : s3_no_memory(why);
}

static void run(struct s3_request *rq)
{
    struct err why;
    enum s3_code code = take_list(rq->state, buf_span(&rq->document), &why);
    struct span key;

    if (code != S3_OK) {
        s3_fail(rq, code, "%s", why.msg);
        return;
    }
    rq->object.replaces_parts = true;
    rq->object.conditions = preconditions_of_target(&rq->headers);
    key = multipart_upload_key(rq);
    if (key.len > 0)
        s3_read(rq, key, WANTS_RECORD, read_parts);
}

static void fini(void *state)
{
    struct completion *c = state;

    for (size_t i = 0; c->parts != NULL && i < c->list.n; i++) {
        pinned_unref(c->parts[i].value);
        buf_fini(&c->parts[i].source);
    }
    pinned_unref(c->joined.source);
    free(c->parts);
    free(c->extents);
    part_list_fini(&c->list);
}

const struct s3_operation op_complete_upload = {
    .method = "POST",
    .target = TARGET_OBJECT,
    .param = "uploadId",
    .role = ROLE_READ_WRITE,
    .appending = APPENDING_STORES,
    .needs = NEEDS_BUCKET,
    .body = BODY_XML_OF_PARTS,
    .tells_expiry = true,
    .state_size = sizeof(struct completion),
    .check = multipart_take_id,
    .run = run,
    .fini = fini,
};
