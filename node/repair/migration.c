/* migration.c - runs one bulk copy from a majority of the old replicas of the keys that move. */
#include "node/repair/migration.h"

#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/transition.h"
#include "common/ring/move.h"
#include "node/repair/bulk_copy.h"

#define RETRY_US 250000U

enum migration_state { MIGRATION_WAITING, MIGRATION_PAUSED, MIGRATION_COPYING, MIGRATION_DONE };

static const unsigned transitions[] = {
    [MIGRATION_WAITING] = TO(MIGRATION_COPYING),
    [MIGRATION_COPYING] = TO(MIGRATION_PAUSED) | TO(MIGRATION_DONE),
    [MIGRATION_PAUSED] = TO(MIGRATION_WAITING),
    [MIGRATION_DONE] = 0,
};

struct migration {
    const struct repair_part *part;
    const struct layout *layout;
    struct move *move;
    enum migration_state state;
    struct timer pause;
    struct bulk_copy *bulk_copy;
    struct bulk_copy_counts counts;
    struct err interruption; /* the last one */
    uint64_t interrupted_at; /* n_listed() then */
    bool *failed, *usable;   /* by node; both point into flags */
    bool flags[];
};

static uint64_t n_listed(const struct migration *m)
{
    return m->counts.n_kept + m->counts.copied.keys_found;
}

static bool is_source(void *arg, unsigned node)
{
    const struct migration *m = arg;

    return m->part->peers[node].whole && !m->failed[node] && move_needs(m->move, node);
}

/*
 * Only peers that were probed in this epoch count. Their responses have told this node of every
 * incarnation that was announced to the old ring alone.
 */
static bool sources_suffice(struct migration *m)
{
    for (unsigned i = 0; i < m->layout->n_nodes; i++)
        m->usable[i] = i == m->part->opts->self ||
                       (is_source(m, i) && m->part->peers[i].epoch == m->layout->epoch);
    return move_covered(m->move, m->usable);
}

void migration_poll(struct migration *m)
{
    if (m->state != MIGRATION_WAITING)
        return;
    if (!sources_suffice(m))
        memset(m->failed, 0, m->layout->n_nodes * sizeof(*m->failed));
    if (sources_suffice(m)) {
        TRANSITION(transitions, m->state, MIGRATION_COPYING);
        bulk_copy_from(m->bulk_copy, is_source);
    }
    for (unsigned i = 0; i < m->layout->n_nodes && m->state == MIGRATION_WAITING; i++)
        if (!m->usable[i] && move_needs(m->move, i))
            health_want_probe(client_health(m->part->opts->client), i, true);
    m->part->changed(m->part->arg);
}

static void on_paused(struct timer *t)
{
    struct migration *m = container_of(t, struct migration, pause);

    TRANSITION(transitions, m->state, MIGRATION_WAITING);
    migration_poll(m);
}

static void on_interrupted(void *arg, unsigned node, const struct err *why)
{
    struct migration *m = arg;

    if (strcmp(why->msg, m->interruption.msg) != 0 && repair_layout(m->part) == m->layout)
        log_event(EVENT_MIGRATION_INTERRUPTED, "error=%s", log_text(why->msg));
    m->interruption = *why;
    m->interrupted_at = n_listed(m);
    m->failed[node] = true;
    TRANSITION(transitions, m->state, MIGRATION_PAUSED);
    repair_timer_set(m->part, &m->pause, repair_now_us(m->part) + RETRY_US);
    m->part->changed(m->part->arg);
}

static void on_done(void *arg)
{
    struct migration *m = arg;
    struct phase_progress *copied = &m->counts.copied;

    TRANSITION(transitions, m->state, MIGRATION_DONE);
    copied->bytes_found = copied->bytes_done;
    log_event(EVENT_MIGRATED, "epoch=%" PRIu32 " keys=%" PRIu64 " bytes=%" PRIu64, m->layout->epoch,
              copied->keys_done, copied->bytes_done);
    m->part->changed(m->part->arg);
}

static void name_missing_nodes(const struct migration *m, char text[WAITS_FOR_LEN])
{
    int len = snprintf(text, WAITS_FOR_LEN, "a quorum of the old ring; unavailable:");

    for (unsigned i = 0; i < m->layout->n_nodes && len < WAITS_FOR_LEN; i++)
        if (!m->usable[i] && move_needs(m->move, i))
            len += snprintf(text + len, WAITS_FOR_LEN - len, " %s", m->layout->nodes[i].id);
}

void migration_report(const struct migration *m, struct repair_progress *out)
{
    replica_report(m->part->opts->replica, m->layout->epoch, m->state == MIGRATION_DONE,
                   &m->counts.copied);
    if (m->state == MIGRATION_WAITING) {
        name_missing_nodes(m, out->move_waits_for);
    } else if (m->state != MIGRATION_DONE) {
        if (m->interrupted_at == n_listed(m))
            (void)snprintf(out->move_waits_for, WAITS_FOR_LEN, "%.*s", WAITS_FOR_LEN - 1,
                           m->interruption.msg);
        bulk_copy_explain(m->bulk_copy, out->move_waits_for, out->key_failure);
    }
}

int migration_new(const struct repair_part *part, const struct layout *l, struct migration **out)
{
    struct migration *m = calloc(1, sizeof(*m) + sizeof(m->flags[0]) * l->n_nodes * 2);
    struct bulk_copy_opts bulk_copy = {.part = part,
                                       .layout = l,
                                       .purpose = COPY_MIGRATION,
                                       .on_done = on_done,
                                       .on_interrupted = on_interrupted,
                                       .arg = m};

    if (m == NULL)
        return -ENOMEM;
    bulk_copy.counts = &m->counts;
    m->move = move_new(l, part->opts->self);
    if (m->move == NULL || bulk_copy_new(&bulk_copy, &m->bulk_copy) < 0) {
        move_free(m->move);
        free(m);
        return -ENOMEM;
    }
    m->part = part;
    m->layout = l;
    m->pause.fire = on_paused;
    m->failed = m->flags;
    m->usable = m->flags + l->n_nodes;
    m->state = MIGRATION_DONE;
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (move_needs(m->move, i))
            m->state = MIGRATION_WAITING;
    *out = m;
    return 0;
}

void migration_close(struct migration *m)
{
    if (m == NULL)
        return;
    repair_timer_clear(m->part, &m->pause);
    bulk_copy_close(m->bulk_copy);
    move_free(m->move);
    free(m);
}
