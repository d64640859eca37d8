/* activity.c - passes what the replica and the doors report on to the counters and the logs. */
#include "node/activity/activity.h"

#include <errno.h>

#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/proto/key_class.h"
#include "node/activity/admin_changes.h"

#define THROTTLE_US 60000000U

bool log_throttle_admits(struct log_throttle *t, const char *addr)
{
    _Atomic uint64_t *slot = &t->due_us[hash_xxh3(span_str(addr)) % THROTTLE_SLOTS];
    uint64_t now_us = clock_now_us(), due_us = atomic_load(slot);

    return now_us >= due_us && atomic_compare_exchange_strong(slot, &due_us, now_us + THROTTLE_US);
}

int activity_init(struct activity *a)
{
    a->traffic = traffic_new(clock_real());
    return a->traffic == NULL ? -ENOMEM : 0;
}

void activity_fini(struct activity *a)
{
    traffic_free(a->traffic);
}

/* --- the replica ------------------------------------------------------------------------------ */

static void on_answered(void *arg, const struct actor *actor, const struct message *m,
                        uint64_t n_received, uint64_t n_sent)
{
    struct traffic_counts counts = {.n_requests = 1, .n_read = n_sent, .n_written = n_received};

    traffic_count(((struct activity *)arg)->traffic, actor != NULL ? actor : actor_self(), m->key,
                  m->kind == MSG_HELLO ? (struct traffic_counts){0} : counts);
}

/*
 * Nodes and mounts settle the tables that they read. And a replica that has missed a change cannot
 * tell it from this one. The quorums of both overlap, so another replica can.
 */
static bool may_be_author(const struct actor *actor, const struct stored_change *c)
{
    return actor->kind != CLIENT_NODE && actor->kind != CLIENT_MOUNT &&
           c->rec->seq == c->old->seq + 1;
}

static void on_stored(void *arg, const struct actor *actor, const struct stored_change *c)
{
    (void)arg;
    if (actor == NULL)
        actor = actor_self();
    if (admin_key_is_logged(c->key) && may_be_author(actor, c))
        admin_changes_log(actor, c->key, c->old_value, c->value);
}

static void on_recalled(void *arg, const struct actor *actor)
{
    traffic_count_recall(((struct activity *)arg)->traffic, actor != NULL ? actor : actor_self());
}

struct replica_observer activity_observer(struct activity *a)
{
    return (struct replica_observer){.answered = on_answered,
                                     .stored = on_stored,
                                     .wants_values = admin_key_is_logged,
                                     .recalled = on_recalled,
                                     .arg = a};
}

/* --- the doors -------------------------------------------------------------------------------- */

void activity_note_refusal(struct activity *a, const char *addr, const char *door)
{
    if (log_throttle_admits(&a->refusals, addr))
        log_event(EVENT_TOKEN_REFUSED, "addr=%s via=%s", addr, door);
}
