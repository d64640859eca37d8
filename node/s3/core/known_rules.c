/* known_rules.c - one read at a time renews the copy, and then lets the waiting requests go on. */
#include "node/s3/core/known_rules.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "common/proto/attrs/ctime.h"
#include "common/proto/attrs/marker.h"
#include "node/s3/core/operation.h"
#include "node/s3/protocol/lifecycle.h"

#define RENEW_US 1000000U
#define FRESH_US 2000000U
#define WAIT_MS 1000U
#define N_LISTS 64U

/* By the hash of their bucket, so that a request does not go through the whole cluster's rules. */
struct sorted_rules {
    struct buf lists[N_LISTS];
    struct corrections past;
    struct ballot version;
};

struct known_rules {
    struct service *service;

    pthread_mutex_t lock; /* guards all below; the read under way may read its own without it */
    enum { COPY_OUTDATED, COPY_READ, COPY_UNREADABLE } state;
    enum { READ_IDLE, READ_RUNNING, READ_OVERTAKEN } reading;
    uint64_t asked_us; /* when the last read began that has ended ... */
    uint64_t begun_us; /* ... and the one under way */
    struct read_args args;
    struct list waiting; /* of requests */
    struct sorted_rules rules;
};

/* --- the copy --- */

static size_t list_of(struct span key)
{
    return hash_xxh3(s3_bucket_of(key)) % N_LISTS;
}

static void sorted_rules_fini(struct sorted_rules *s)
{
    for (size_t i = 0; i < N_LISTS; i++)
        buf_fini(&s->lists[i]);
}

/* 0 or -errno, after which the copy is as it was. */
static int take_locked(struct known_rules *k, const struct read_result *res)
{
    struct sorted_rules next = {.version = res->rec.rec.version};
    struct expiry_rules found;
    struct expiry_rule rule;
    int err;

    if (res->err < 0 || ballot_cmp(next.version, k->rules.version) == 0)
        return res->err;
    err = expiry_rules_decode(value_span(res->value), &found);
    for (struct cursor c = cursor_of(found.list); err == 0 && expiry_rule_next(&c, &rule);) {
        struct buf *list = &next.lists[list_of(rule.prefix)];

        expiry_rule_add(list, &rule);
        err = list->err;
    }
    next.past = found.past;
    sorted_rules_fini(err == 0 ? &k->rules : &next);
    if (err == 0)
        k->rules = next;
    return err;
}

/* --- reading --- */

static uint64_t now_us(const struct known_rules *k)
{
    return k->service->clock->mono_us(k->service->clock);
}

/* A link that is too slow for WAIT_MS still gets the rules, by the read that follows. */
static void prepare_read_locked(struct known_rules *k)
{
    k->reading = READ_RUNNING;
    k->begun_us = now_us(k);
    k->args = expiry_read_args();
    k->args.timeout_ms = k->state == COPY_UNREADABLE ? 0 : WAIT_MS;
}

static void start_read(struct known_rules *k);

static void on_read(void *arg, struct read_result *res)
{
    struct known_rules *k = arg;
    struct list waiting;
    bool repeats;

    list_init(&waiting);
    pthread_mutex_lock(&k->lock);
    repeats = k->reading == READ_OVERTAKEN && res->err == 0;
    if (repeats) {
        prepare_read_locked(k);
    } else {
        k->state = take_locked(k, res) == 0 ? COPY_READ : COPY_UNREADABLE;
        k->asked_us = k->begun_us;
        k->reading = READ_IDLE;
        list_splice(&waiting, &k->waiting);
    }
    pthread_mutex_unlock(&k->lock);
    if (repeats)
        start_read(k);
    while (!list_empty(&waiting)) {
        struct s3_request *rq = container_of(waiting.next, struct s3_request, awaiting_rules);

        list_remove(&rq->awaiting_rules);
        rq->call.then(rq);
    }
}

static void start_read(struct known_rules *k)
{
    int err = cluster_read_async(k->service->cluster, &k->args, on_read, k);

    if (err < 0)
        on_read(k, &(struct read_result){.err = err});
}

/* --- requests --- */

/* A rule's ID is not for the public. */
static bool tells_expiry(const struct s3_request *rq)
{
    return rq->op->tells_expiry && !rq->is_visitor && rq->public_use != PUBLIC_ONLY &&
           !key_is_marker(rq->name.key);
}

void known_rules_require(struct s3_request *rq, s3_step *then)
{
    struct known_rules *k = rq->s3->rules;
    bool waits, starts;
    uint64_t age_us;

    if (!tells_expiry(rq)) {
        then(rq);
        return;
    }
    pthread_mutex_lock(&k->lock);
    age_us = k->state == COPY_OUTDATED ? UINT64_MAX : now_us(k) - k->asked_us;
    waits = age_us > FRESH_US && k->state != COPY_UNREADABLE;
    starts = age_us > RENEW_US && k->reading == READ_IDLE;
    if (waits) {
        rq->call = (struct s3_call){.then = then};
        list_insert(&k->waiting, &rq->awaiting_rules);
    }
    if (starts)
        prepare_read_locked(k);
    pthread_mutex_unlock(&k->lock);
    if (starts)
        start_read(k);
    if (!waits)
        then(rq);
}

void known_rules_outdate(struct known_rules *k)
{
    pthread_mutex_lock(&k->lock);
    k->state = COPY_OUTDATED;
    if (k->reading == READ_RUNNING)
        k->reading = READ_OVERTAKEN;
    pthread_mutex_unlock(&k->lock);
}

void known_rules_add_header(const struct s3_request *rq, const struct record *rec,
                            struct response *r)
{
    struct known_rules *k = rq->s3->rules;
    const struct buf *list;
    struct time_reading now;

    if (!tells_expiry(rq))
        return;
    list = &k->rules.lists[list_of(rq->name.key)];
    now = cluster_now(rq->service->cluster);
    pthread_mutex_lock(&k->lock);
    if (list->len > 0)
        lifecycle_header(&(struct expiry_rules){buf_span(list), k->rules.past}, rq->name.key,
                         record_last_change_s(rec), now, r);
    pthread_mutex_unlock(&k->lock);
}

struct known_rules *known_rules_new(struct service *service)
{
    struct known_rules *k = calloc(1, sizeof(*k));

    if (k == nullptr)
        return nullptr;
    k->service = service;
    pthread_mutex_init(&k->lock, nullptr);
    list_init(&k->waiting);
    return k;
}

void known_rules_free(struct known_rules *k)
{
    if (k == nullptr)
        return;
    sorted_rules_fini(&k->rules);
    pthread_mutex_destroy(&k->lock);
    free(k);
}
