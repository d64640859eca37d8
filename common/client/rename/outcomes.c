/*
 * outcomes.c - a set-associative cache of facts about renames. Those in use together must not evict
 * each other, or the writes that wait for them would never see an intent grow old.
 */
#include "common/client/rename/outcomes.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"

#define N_SLOTS 4096u
#define N_WAYS 16u
#define N_AUTHORS 1024u

struct slot {
    struct ballot id;
    struct buf from, to;
    struct rename_facts facts;
    uint64_t added_at; /* n_added */
};

struct outcomes {
    pthread_mutex_t lock;
    uint64_t n_added;
    struct slot slots[N_SLOTS];
    uint64_t n_authors;
    uint64_t author_ids[N_AUTHORS]; /* a ring, so that no recent one is displaced */
    struct authorship authors[N_AUTHORS];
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

static bool slot_has(const struct slot *s, struct rename_ref ref)
{
    return ballot_cmp(s->id, ref.id) == 0 && span_eq(buf_span(&s->from), ref.from) &&
           span_eq(buf_span(&s->to), ref.to);
}

/* Returns the rename's slot, or else the least recently used one of its set. */
static struct slot *slot_locked(struct outcomes *o, struct rename_ref ref)
{
    size_t first = hash_fmix64(ref.id.counter ^ ref.id.proposer) % (N_SLOTS / N_WAYS) * N_WAYS;
    struct slot *oldest = &o->slots[first];

    for (size_t i = first; i < first + N_WAYS; i++) {
        if (slot_has(&o->slots[i], ref))
            return &o->slots[i];
        if (o->slots[i].added_at < oldest->added_at)
            oldest = &o->slots[i];
    }
    return oldest;
}

struct rename_facts outcomes_get(struct outcomes *o, struct rename_ref ref)
{
    const struct slot *s;
    struct rename_facts facts = {0};

    pthread_mutex_lock(&o->lock);
    s = slot_locked(o, ref);
    if (slot_has(s, ref))
        facts = s->facts;
    pthread_mutex_unlock(&o->lock);
    return facts;
}

struct rename_facts outcomes_add(struct outcomes *o, struct rename_ref ref,
                                 struct rename_facts facts)
{
    struct slot *s;

    pthread_mutex_lock(&o->lock);
    s = slot_locked(o, ref);
    if (!slot_has(s, ref)) {
        slot_fini(s);
        *s = (struct slot){.id = ref.id};
        buf_add_span(&s->from, ref.from); /* if this fails, the slot matches nothing */
        buf_add_span(&s->to, ref.to);
    }
    s->added_at = ++o->n_added;
    if (s->facts.outcome == RENAME_PENDING)
        s->facts.outcome = facts.outcome;
    if (s->facts.met_us == 0)
        s->facts.met_us = facts.met_us;
    s->facts.cleared |= facts.cleared;
    facts = s->facts;
    pthread_mutex_unlock(&o->lock);
    return facts;
}

void outcomes_add_author(struct outcomes *o, uint64_t id, const struct authorship *by)
{
    pthread_mutex_lock(&o->lock);
    o->author_ids[o->n_authors % N_AUTHORS] = id;
    o->authors[o->n_authors++ % N_AUTHORS] = *by;
    pthread_mutex_unlock(&o->lock);
}

struct authorship outcomes_get_author(struct outcomes *o, uint64_t id)
{
    struct authorship by = {.is_other = true};

    pthread_mutex_lock(&o->lock);
    for (uint64_t n = o->n_authors; n > 0 && n + N_AUTHORS > o->n_authors; n--) {
        if (o->author_ids[(n - 1) % N_AUTHORS] == id) {
            by = o->authors[(n - 1) % N_AUTHORS];
            break;
        }
    }
    pthread_mutex_unlock(&o->lock);
    return by;
}

uint64_t rename_author_id(struct ballot rename)
{
    return hash_fmix64(rename.counter) ^ rename.proposer;
}
