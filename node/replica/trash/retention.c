/*
 * retention.c - nodes never write the policy's key. They learn of its changes, and of each other's
 * horizons, from HELLO. So a full node needs no quorum to evict, and a new cluster stays empty.
 */
#include "node/replica/trash/retention.h"

#include <errno.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "common/proto/release.h"
#include "common/proto/trash/stating.h"
#include "node/store/feature.h"

/* u8 shortage, u64 its time, and the policy with this node's horizon. */
#define STATE_TRASH "trash"
/* A tombstone outlasts its entry by this, since ballots, stamps and the nodes' horizons differ. */
#define TOMBSTONE_MARGIN_US UINT64_C(120000000)

struct state {
    struct trash_policy policy;
    enum shortage shortage;
    uint64_t shortened_us;
};

struct retention {
    struct store *store;
    _Atomic uint64_t n_failures, size_max;
    /* Copies from `state`, which spare most questions the lock: */
    _Atomic uint64_t serial, keep_us, horizon_us;
    _Atomic(enum trash_mode) mode;
    _Atomic bool has_rules;

    pthread_mutex_t change_lock; /* held for a change, and while that is stored */
    bool knows_old_peer;         /* change_lock: the cluster is not new */

    pthread_mutex_t lock; /* innermost; a change also holds the one above, which lets it read */
    struct state state;
    struct buf rules; /* owns those of `state` */
    struct retention_news news;
};

/* --- the state --- */

static int apply(struct retention *t, struct state next)
{
    struct buf rules = {0};

    buf_add_span(&rules, next.policy.rules);
    if (rules.err < 0)
        return -ENOMEM;
    next.policy.rules = buf_span(&rules);
    pthread_mutex_lock(&t->lock);
    buf_fini(&t->rules);
    t->rules = rules;
    t->state = next;
    t->has_rules = rules.len > 0;
    t->mode = next.policy.mode;
    t->keep_us = next.policy.keep_us;
    t->horizon_us = next.policy.horizon_us;
    t->serial = next.policy.serial;
    pthread_mutex_unlock(&t->lock);
    return 0;
}

/* It is stored first, so that a restart brings back no entry that was erased. */
static int change_locked(struct retention *t, struct state next)
{
    struct buf bytes = {0};
    int err;

    buf_u8(&bytes, next.shortage);
    buf_u64(&bytes, next.shortened_us);
    if (next.policy.mode != TRASH_UNDECIDED)
        trash_policy_encode(&bytes, &next.policy);
    err = bytes.err < 0 ? bytes.err
                        : t->store->ops->state_put(t->store, STATE_TRASH, buf_span(&bytes));
    buf_fini(&bytes);
    return apply(t, next) < 0 ? -ENOMEM : err;
}

static int load(struct retention *t)
{
    struct buf bytes = {0};
    int err = t->store->ops->state_get(t->store, STATE_TRASH, &bytes);
    struct cursor c = cursor_of(buf_span(&bytes));
    struct state state = {0};

    state.shortage = cursor_u8(&c);
    state.shortened_us = cursor_u64(&c);
    if (err == 0 && (c.err != 0 || state.shortage >= N_SHORTAGES))
        err = -EBADMSG;
    if (err == 0)
        err = trash_policy_decode(cursor_bytes(&c, cursor_left(&c)), &state.policy);
    if (err == -ENOENT && feature_is_used(t->store, FEATURE_TRASH)) { /* it was salvaged */
        state = (struct state){.policy = TRASH_POLICY_OF_NEW};
        err = 0;
    }
    if (err == 0)
        err = apply(t, state);
    buf_fini(&bytes);
    return err == -ENOENT ? 0 : err;
}

int retention_open(struct store *s, struct retention **out)
{
    struct retention *t = calloc(1, sizeof(*t));
    int err;

    if (t == NULL)
        return -ENOMEM;
    t->store = s;
    t->size_max = UINT64_MAX;
    pthread_mutex_init(&t->change_lock, NULL);
    pthread_mutex_init(&t->lock, NULL);
    err = load(t);
    if (err < 0)
        retention_close(t);
    else
        *out = t;
    return err;
}

void retention_close(struct retention *t)
{
    if (t == NULL)
        return;
    buf_fini(&t->rules);
    pthread_mutex_destroy(&t->change_lock);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

/* --- questions --- */

/* Returns the time before which the name's entries are dead. */
static uint64_t horizon_of(struct retention *t, struct span name)
{
    uint64_t until_us = 0;

    if (t->has_rules) {
        pthread_mutex_lock(&t->lock);
        until_us = trash_rules_until_us(buf_span(&t->rules), name);
        pthread_mutex_unlock(&t->lock);
    }
    return max_u64(until_us, t->horizon_us);
}

bool retention_is_dead(struct retention *t, struct span name, uint64_t time_us)
{
    return time_us < horizon_of(t, name);
}

enum keeping retention_decide(struct retention *t, struct span name, uint64_t time_us,
                              uint64_t size)
{
    enum trash_mode mode = t->mode;

    if (mode == TRASH_UNDECIDED || retention_is_dead(t, name, time_us))
        return KEEP_NOTHING;
    return mode == TRASH_ON && size <= t->size_max ? KEEP_CONTENTS : KEEP_AUTHOR;
}

uint64_t retention_room(struct retention *t)
{
    return t->mode == TRASH_ON ? t->size_max : 0;
}

uint64_t retention_horizon_us(struct retention *t)
{
    return t->horizon_us;
}

uint64_t retention_keep_us(struct retention *t)
{
    return t->keep_us;
}

uint64_t retention_serial(struct retention *t)
{
    return t->serial;
}

void retention_note_failure(struct retention *t)
{
    t->n_failures++;
}

uint64_t retention_tombstones_before_us(struct retention *t, struct span key, uint64_t old_us)
{
    uint64_t horizon_us;

    if (t->mode != TRASH_ON || !key_has_removals(key))
        return old_us;
    horizon_us = horizon_of(t, key_placed_as(key));
    return min_u64(old_us, horizon_us - min_u64(horizon_us, TOMBSTONE_MARGIN_US));
}

int retention_report(struct retention *t, struct retention_report *out)
{
    pthread_mutex_lock(&t->lock);
    *out = (struct retention_report){.policy = t->state.policy,
                                     .shortage = t->state.shortage,
                                     .shortened_us = t->state.shortened_us,
                                     .omits_contents = t->mode == TRASH_ON && t->size_max == 0,
                                     .n_failures = t->n_failures};
    buf_add_span(&out->rules, buf_span(&t->rules));
    pthread_mutex_unlock(&t->lock);
    out->policy.rules = buf_span(&out->rules);
    return out->rules.err;
}

const char *shortage_name(enum shortage why)
{
    static const char *const names[N_SHORTAGES] = {"none", "disk", "memory", "entries"};

    return names[why];
}

/* --- changes --- */

static int install_locked(struct retention *t, const struct trash_policy *p)
{
    struct state next = t->state;

    if (p->serial <= t->serial)
        return 0;
    next.policy = *p;
    next.policy.horizon_us = max_u64(p->horizon_us, t->horizon_us);
    log_event(EVENT_TRASH_POLICY, "serial=%" PRIu64 " trash=%s keep_s=%" PRIu64, p->serial,
              trash_mode_name(p->mode), p->keep_us / 1000000);
    return change_locked(t, next);
}

int retention_install(struct retention *t, const struct trash_policy *p)
{
    int err;

    pthread_mutex_lock(&t->change_lock);
    err = install_locked(t, p);
    pthread_mutex_unlock(&t->change_lock);
    return err;
}

int retention_found(struct retention *t, uint64_t now_us)
{
    struct trash_policy p = TRASH_POLICY_OF_NEW;
    int err;

    p.horizon_us = trash_aged_horizon_us(p.keep_us, now_us);
    pthread_mutex_lock(&t->change_lock);
    err = t->knows_old_peer ? 0 : install_locked(t, &p);
    pthread_mutex_unlock(&t->change_lock);
    return err;
}

static int unfound_locked(struct retention *t)
{
    if (t->serial != TRASH_SERIAL_OF_NEW || feature_is_used(t->store, FEATURE_TRASH))
        return 0;
    return change_locked(t, (struct state){0});
}

int retention_unfound(struct retention *t)
{
    int err;

    pthread_mutex_lock(&t->change_lock);
    err = unfound_locked(t);
    pthread_mutex_unlock(&t->change_lock);
    return err;
}

static int raise_locked(struct retention *t, struct state next, uint64_t horizon_us,
                        bool is_durable)
{
    if (t->serial == 0 || horizon_us <= t->horizon_us)
        return 0;
    next.policy.horizon_us = horizon_us;
    return is_durable ? change_locked(t, next) : apply(t, next);
}

int retention_raise(struct retention *t, uint64_t horizon_us, bool is_durable)
{
    int err;

    pthread_mutex_lock(&t->change_lock);
    err = raise_locked(t, t->state, horizon_us, is_durable);
    pthread_mutex_unlock(&t->change_lock);
    return err;
}

int retention_shorten(struct retention *t, uint64_t horizon_us, enum shortage why, uint64_t now_us)
{
    int err;

    log_event(EVENT_TRASH_SHORTENED, "reason=%s reach_s=%" PRIu64, shortage_name(why),
              (now_us - min_u64(now_us, horizon_us)) / 1000000);
    pthread_mutex_lock(&t->change_lock);
    err = raise_locked(t, (struct state){t->state.policy, why, now_us}, horizon_us, true);
    pthread_mutex_unlock(&t->change_lock);
    return err;
}

int retention_bring_back(struct retention *t, uint64_t latest_us)
{
    struct state next;
    int err = 0;

    pthread_mutex_lock(&t->change_lock);
    next = t->state;
    if (next.policy.horizon_us > latest_us + TRASH_LEAD_MAX_US) {
        next.policy.horizon_us = max_u64(latest_us, 1);
        err = change_locked(t, next);
    }
    pthread_mutex_unlock(&t->change_lock);
    return err;
}

void retention_limit(struct retention *t, uint64_t size_max)
{
    t->size_max = size_max;
}

/* --- peers --- */

void retention_describe(struct retention *t, struct extensions *hello)
{
    uint64_t serial = t->serial;

    if (serial == 0)
        return;
    extension_set(hello, EXT_TRASH_SERIAL, serial);
    extension_set(hello, EXT_TRASH_HORIZON, t->horizon_us);
}

/* With one copy of each key, a node founds before it has heard of its peers. */
static bool is_of_old_cluster(const struct answer *hello)
{
    /* Only for 0.11.0: it cannot store entries. */
    if (!release_is_at_least(release_of_hello(hello), RELEASE(0, 12)))
        return true;
    return hello->recovering == NODE_WHOLE && hello->n_keys > 0;
}

int retention_hear(struct retention *t, const struct answer *hello, bool is_new)
{
    struct trash_policy of_new = TRASH_POLICY_OF_NEW;
    uint64_t serial = 0, horizon_us = 0;
    int err = 0;

    (void)extension_get(&hello->ext, EXT_TRASH_SERIAL, &serial);
    (void)extension_get(&hello->ext, EXT_TRASH_HORIZON, &horizon_us);
    pthread_mutex_lock(&t->lock);
    t->news.serial = max_u64(t->news.serial, serial);
    t->news.horizon_us = max_u64(t->news.horizon_us, horizon_us);
    pthread_mutex_unlock(&t->lock);
    if (!is_new || (serial != 0 && t->serial != 0))
        return 0;
    pthread_mutex_lock(&t->change_lock);
    if (serial == 0 && is_of_old_cluster(hello)) {
        t->knows_old_peer = true;
        err = unfound_locked(t);
    } else if (serial == TRASH_SERIAL_OF_NEW && !t->knows_old_peer) {
        /* A later raise may not be durable, and a restart would then claim all time. */
        of_new.horizon_us = max_u64(of_new.horizon_us, horizon_us);
        err = install_locked(t, &of_new);
    }
    pthread_mutex_unlock(&t->change_lock);
    return err;
}

struct retention_news retention_take_news(struct retention *t)
{
    struct retention_news news;

    pthread_mutex_lock(&t->lock);
    news = t->news;
    t->news = (struct retention_news){0};
    pthread_mutex_unlock(&t->lock);
    return news;
}
