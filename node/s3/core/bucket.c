/* bucket.c - finds and remembers buckets. */
#include "node/s3/core/bucket.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "node/s3/core/calls.h"
#include "node/s3/core/operation.h"

#define N_KNOWN 256u

struct known_buckets {
    pthread_mutex_t lock;
    struct known_bucket {
        uint64_t hash, until_us;
    } slots[N_KNOWN];
};

struct known_buckets *known_buckets_new(void)
{
    struct known_buckets *k = calloc(1, sizeof(*k));

    if (k != NULL)
        pthread_mutex_init(&k->lock, NULL);
    return k;
}

void known_buckets_free(struct known_buckets *k)
{
    if (k != NULL)
        pthread_mutex_destroy(&k->lock);
    free(k);
}

static uint64_t now_us(const struct s3_request *rq)
{
    return rq->service->clock->mono_us(rq->service->clock);
}

bool bucket_is_known(const struct s3_request *rq)
{
    struct known_buckets *k = rq->s3->buckets;
    uint64_t hash = hash_xxh3(rq->name.dir);
    struct known_bucket found;

    pthread_mutex_lock(&k->lock);
    found = k->slots[hash % N_KNOWN];
    pthread_mutex_unlock(&k->lock);
    return found.hash == hash && now_us(rq) < found.until_us;
}

static void remember(const struct s3_request *rq)
{
    struct known_buckets *k = rq->s3->buckets;
    uint64_t hash = hash_xxh3(rq->name.dir);

    pthread_mutex_lock(&k->lock);
    k->slots[hash % N_KNOWN] = (struct known_bucket){hash, rq->bucket_asked_us + BUCKET_FRESH_US};
    pthread_mutex_unlock(&k->lock);
}

static int edit_marker(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    int64_t now_ns = s3_now_ns(ctx);

    (void)value;
    next->rec = (struct record){.mtime_ns = now_ns, .ctime_ns = now_ns, .atime_ns = now_ns};
    return record_is_live(cur) ? -EALREADY : 0;
}

void bucket_store_marker(struct s3_request *rq, s3_step *then)
{
    s3_write(rq, rq->name.dir, edit_marker, then);
}

static void check_keys(struct s3_request *rq)
{
    struct list_args args = {
        .prefix = rq->name.dir, .start_after = buf_span(&rq->listed.next), .limit = 1};

    if (rq->listed.n == 0 && rq->listed.more)
        s3_list(rq, &args, check_keys);
    else if (rq->listed.n == 0)
        s3_fail(rq, S3_NO_SUCH_BUCKET, "there is no such bucket");
    else if (rq->op->role > ROLE_READ_ONLY)
        bucket_store_marker(rq, rq->with_bucket);
    else
        rq->with_bucket(rq);
}

static void check_marker(struct s3_request *rq)
{
    if (record_is_live(&rq->read.rec.rec)) {
        remember(rq);
        rq->with_bucket(rq);
    } else {
        s3_list(rq, &(struct list_args){.prefix = rq->name.dir, .limit = 1}, check_keys);
    }
}

void bucket_require(struct s3_request *rq, s3_step *then)
{
    rq->with_bucket = then;
    rq->bucket_asked_us = now_us(rq);
    if (bucket_is_known(rq))
        then(rq);
    else
        s3_read(rq, rq->name.dir, WANTS_RECORD, check_marker);
}

static void reply_no_such_key(struct s3_request *rq)
{
    s3_fail_errno(rq, -ENOENT, NULL);
}

void bucket_reply_absent(struct s3_request *rq)
{
    bucket_require(rq, reply_no_such_key);
}

struct span bucket_part_in_scope(struct span dir, const struct scope *scope)
{
    return span_has_prefix(scope_prefix(scope), dir) ? scope_prefix(scope) : dir;
}
