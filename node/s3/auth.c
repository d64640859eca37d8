/* auth.c - checks a signature against the token table. */
#include "node/s3/auth.h"

#include <string.h>

#include "node/http/visit.h"
#include "node/s3/ops/operations.h"

static int64_t now_s(const struct s3_request *rq)
{
    return (int64_t)(cluster_now(rq->service->cluster).now_us / 1000000);
}

static enum s3_code admit_anonymous(struct s3_request *rq, struct err *why)
{
    if (!access_admit_anonymous(rq->service))
        return err_set(why, S3_ACCESS_DENIED,
                       "the request must be signed: see kvctl token create --s3");
    rq->scope.role = ROLE_ADMIN;
    /* Rules let a page use their bucket, but not copy from others. */
    if (is_cross_origin_write(rq->x) && scope_init(&rq->scope, ROLE_READ_WRITE, rq->name.dir) < 0)
        return err_set(why, S3_ACCESS_DENIED, "the bucket's name is too long for CORS");
    return S3_OK;
}

static bool grant_public(struct s3_request *rq)
{
    return rq->service->n_public_scopes > 0 && operation_is_plain_read(rq) &&
           access_grant_public(rq->service, rq->x, rq->name.key, &rq->scope, &rq->public_use);
}

static enum s3_code admit_unsigned(struct s3_request *rq, struct err *why)
{
    rq->is_visitor = (operation_is_plain_read(rq) || operation_is_plain_bucket_read(rq)) &&
                     access_grant_visit(rq->service, rq->x, rq->name.key, &rq->scope);
    if (!rq->is_visitor && !grant_public(rq))
        return admit_anonymous(rq, why);
    buf_clear(&rq->suspect); /* checking the host name would tell anyone which buckets exist */
    if (rq->is_visitor && !rq->has_cors_rule)
        access_share_page_asset(rq->service, rq->x, rq->name.key);
    if (rq->name.target == TARGET_BUCKET) /* a visitor gets its index, never its listing */
        return name_set_object(&rq->name, span_str(VISIT_INDEX), why);
    return S3_OK;
}

static enum s3_code parse(const struct s3_request *rq, struct signature *out, struct err *why)
{
    if (rq->post != NULL)
        return signature_parse_form(&rq->headers, out, why);
    return signature_parse(&rq->headers, &rq->query, out, why);
}

/* Any key will do, but a presigned URL still ends when its maker meant it to. */
static enum s3_code admit_unchecked(struct s3_request *rq, struct err *why)
{
    struct signature s;

    if (rq->query.list.len > 0 && parse(rq, &s, why) == S3_OK && s.place == SIGNATURE_IN_QUERY &&
        signature_check_time(&s, now_s(rq), why) == S3_ACCESS_DENIED)
        return S3_ACCESS_DENIED;
    return admit_anonymous(rq, why);
}

/* Returns NULL if the request must name the hash of its body, and does not. */
static const char *payload_hash(const struct s3_request *rq, const struct signature *s)
{
    const char *hash = fields_get(&rq->headers, "x-amz-content-sha256");

    if (hash == NULL)
        hash = fields_get(&rq->query, "x-amz-content-sha256");
    if (hash != NULL)
        return hash;
    if (s->place == SIGNATURE_IN_QUERY)
        return SIGV4_UNSIGNED;
    return exchange_body_length(rq->x) == 0 ? SIGV4_EMPTY_SHA256 : NULL;
}

static enum s3_code verify_policy(const struct s3_request *rq, const struct signature *s,
                                  const char *secret, struct err *why)
{
    struct span policy = fields_span(&rq->headers, "policy");

    if ((s->version == SIGNATURE_V4 ? sigv4_signs : sigv2_signs)(s, policy, secret))
        return S3_OK;
    return err_set(why, S3_SIGNATURE_DOES_NOT_MATCH, "the signature is not that of the policy");
}

static enum s3_code verify(struct s3_request *rq, const struct signature *s, const char *secret,
                           struct err *why)
{
    const struct signed_request covered = {
        .method = exchange_method(rq->x),
        .path = rq->name.path,
        .query = &rq->query,
        .headers = &rq->headers,
        .payload_hash = payload_hash(rq, s),
        .raw_path = request_path(rq->x),
        .host_bucket = rq->name.host_bucket,
    };
    enum s3_code code = signature_check_time(s, now_s(rq), why);

    if (code != S3_OK)
        return code;
    if (s->place == SIGNATURE_IN_FORM)
        return verify_policy(rq, s, secret, why);
    if (s->version == SIGNATURE_V2)
        return sigv2_verify(s, &covered, secret, why);
    if (covered.payload_hash == NULL)
        return err_set(why, S3_INVALID_REQUEST, "a body needs the header x-amz-content-sha256");
    rq->chain = &rq->own_chain;
    return sigv4_verify(s, &covered, secret, rq->chain, why);
}

static enum s3_code admit_signed(struct s3_request *rq, const struct signature *s, bool *deferred,
                                 struct err *why)
{
    struct service *service = rq->service;
    char name[TOKEN_NAME_MAX + 1];
    enum s3_code code;
    uint8_t hash[TOKEN_HASH_LEN];
    enum admission admission;

    if (token_hash_access_key(s->access_key, hash) < 0)
        return s3_no_memory(why);
    rq->terms.secret[0] = '\0';
    admission = access_admit(
        service, rq->x, keyring_find(service->keyring, hash, &rq->first_scope, name, &rq->terms),
        rq->awaited_tokens);
    rq->awaited_tokens = true;
    *deferred = admission == ADMISSION_DEFERRED;
    if (admission == ADMISSION_GRANTED && rq->terms.secret[0] != '\0') {
        rq->scope = s3_terms_scope(&rq->terms, &rq->first_scope, rq->name.dir);
        (void)grant_public(rq); /* credentials never allow less than their absence */
        code = verify(rq, s, rq->terms.secret, why);
        if (code == S3_OK)
            memcpy(rq->actor.token, name, strlen(name) + 1);
        return code;
    }
    if (admission == ADMISSION_UNVERIFIABLE)
        return err_set(why, S3_SERVICE_UNAVAILABLE, "the token table cannot be read");
    return err_set(why, S3_INVALID_ACCESS_KEY_ID, "the access key is unknown or revoked");
}

bool s3_authenticate(struct s3_request *rq)
{
    bool deferred = false;
    enum s3_code code;
    struct err why;
    struct signature s;

    if (rq->service->keyring == NULL)
        code = admit_unchecked(rq, &why);
    else if ((code = parse(rq, &s, &why)) == S3_OK)
        code = s.place == SIGNATURE_ABSENT ? admit_unsigned(rq, &why)
                                           : admit_signed(rq, &s, &deferred, &why);
    if (!deferred && (code == S3_INVALID_ACCESS_KEY_ID || code == S3_SIGNATURE_DOES_NOT_MATCH))
        activity_note_refusal(&rq->service->activity, rq->actor.peer->addr, "S3");
    if (code != S3_OK && !deferred)
        s3_fail(rq, code, "%s", why.msg);
    return code == S3_OK;
}
