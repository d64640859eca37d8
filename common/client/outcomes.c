/* outcomes.c - a direct-mapped cache of facts about renames. */
#include "common/client/outcomes.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"

#define N_SLOTS 1024u

struct slot {
    struct ballot id;
    struct buf from, to;
    struct rename_facts facts;
};

struct outcomes {
    pthread_mutex_t lock;
    struct slot slots[N_SLOTS];
};

struct outcomes *outcomes_new(void)
{
    struct outcomes *o = calloc(1, sizeof(*o));

    if (o != NULL)
        pthread_mutex_init(&o->lock, NULL);
    return o;
}

static void slot_fini(struct slot *s)
{
    buf_fini(&s->from);
    buf_fini(&s->to);
}

void outcomes_free(struct outcomes *o)
{
    if (o == NULL)
        return;
    for (unsigned i = 0; i < N_SLOTS; i++)
        slot_fini(&o->slots[i]);
    pthread_mutex_destroy(&o->lock);
    free(o);
}

static struct slot *slot_of(struct outcomes *o, struct ballot id)
{
    return &o->slots[hash_fmix64(id.counter ^ id.proposer) % N_SLOTS];
}

static bool slot_has(const struct slot *s, struct rename_ref ref)
{
    return ballot_cmp(s->id, ref.id) == 0 && span_eq(buf_span(&s->from), ref.from) &&
           span_eq(buf_span(&s->to), ref.to);
}

struct rename_facts outcomes_get(struct outcomes *o, struct rename_ref ref)
{
    const struct slot *s = slot_of(o, ref.id);
    struct rename_facts facts = {0};

    pthread_mutex_lock(&o->lock);
    if (slot_has(s, ref))
        facts = s->facts;
    pthread_mutex_unlock(&o->lock);
    return facts;
}

struct rename_facts outcomes_add(struct outcomes *o, struct rename_ref ref,
                                 struct rename_facts facts)
{
    struct slot *s = slot_of(o, ref.id);

    pthread_mutex_lock(&o->lock);
    if (!slot_has(s, ref)) {
        slot_fini(s);
        *s = (struct slot){.id = ref.id};
        buf_add_span(&s->from, ref.from); /* if this fails, the slot matches nothing */
        buf_add_span(&s->to, ref.to);
    }
    if (s->facts.outcome == RENAME_PENDING)
        s->facts.outcome = facts.outcome;
    if (s->facts.met_us == 0)
        s->facts.met_us = facts.met_us;
    s->facts.cleared |= facts.cleared;
    facts = s->facts;
    pthread_mutex_unlock(&o->lock);
    return facts;
}
