/* activity.c - passes what the replica and the doors report on to the counters and the logs. */
#include "node/activity/activity.h"

#include <errno.h>

#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/proto/key_class.h"
#include "node/activity/admin_changes.h"
#include "node/activity/removal.h"

#define THROTTLE_US 60000000U

bool log_throttle_admits(struct log_throttle *t, const char *addr)
{
    _Atomic uint64_t *slot = &t->due_us[hash_xxh3(span_str(addr)) % THROTTLE_SLOTS];
    uint64_t now_us = clock_now_us(), due_us = atomic_load(slot);

    return now_us >= due_us && atomic_compare_exchange_strong(slot, &due_us, now_us + THROTTLE_US);
}

int activity_init(struct activity *a, const char *dir, uint64_t log_len_max)
{
    a->traffic = traffic_new(clock_real());
    return a->traffic == NULL ? -ENOMEM : deletion_log_open(dir, log_len_max, &a->deletions);
}

void activity_fini(struct activity *a)
{
    deletion_log_close(a->deletions);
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
    struct deletion_entry e;

    if (actor == NULL)
        actor = actor_self();
    if (removal_find(actor, c->key, c->old, c->rec, &e))
        deletion_log_add(((struct activity *)arg)->deletions, e);
    else if (admin_key_is_logged(c->key) && may_be_author(actor, c))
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

static void note_write(struct activity *a, struct deletion_entry e, const struct write_result *res)
{
    if (key_is_internal(e.key) || (res->err < 0 && res->certain))
        return;
    e.source = res->err == 0 ? SOURCE_DOOR : SOURCE_DOOR_DOUBT;
    e.id = res->id;
    e.process = e.actor.peer->label.process;
    deletion_log_add(a->deletions, e);
}

void activity_note_deletion(struct activity *a, const struct actor *actor, struct span key,
                            const struct write_result *res)
{
    note_write(a, (struct deletion_entry){.kind = DELETION_DELETED, .actor = *actor, .key = key},
               res);
}

void activity_note_move(struct activity *a, const struct actor *actor, struct span from,
                        struct span to, const struct write_result *res)
{
    struct deletion_entry e = {.kind = DELETION_RENAMED, .actor = *actor, .key = from, .to = to};

    if (res->err < 0 || res->same_file)
        return;
    note_write(a, e, res);
    if (res->existed)
        note_write(
            a, (struct deletion_entry){.kind = DELETION_REPLACED, .actor = *actor, .key = to}, res);
}

void activity_note_refusal(struct activity *a, const char *addr, const char *door)
{
    if (log_throttle_admits(&a->refusals, addr))
        log_event(EVENT_TOKEN_REFUSED, "addr=%s via=%s", addr, door);
}
