/* sessions.c - extends the leases that a sleeping mount may depend on. */
#include "node/replica/tables/sessions.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/id_map.h"
#include "common/base/minmax.h"
#include "common/proto/session_tag.h"

#define SESSIONS_MAX 16384U
#define USES_MAX (1U << 20)
#define US_PER_S 1000000U
#define LEASE_S (BLOCK_LEASE_MS / 1000)
#define SILENCE_MIN_S 3U /* a mount probes a node at least every 2 s, unless the cluster is large */

/* Whole seconds of the monotonic clock, inclusive. Never 0. */
struct period {
    uint32_t from, to;
};

struct session {
    uint64_t tag; /* of its last HELLO */
    uint32_t heard_s;
    uint32_t interval_s; /* between its last two HELLOs */
    /*
     * When its latest ticks were first heard of, oldest first. It has used or renewed all that it
     * holds since the oldest. A sleep of any length counts as one tick.
     */
    uint32_t ticks_s[LEASE_TICKS];
    unsigned n_waking; /* ticks until the oldest is after its last sleep */
};

struct sessions {
    struct clock *clock;
    uint32_t silence_s; /* a session that is silent for longer is asleep */

    pthread_mutex_t lock; /* protects all below; innermost */
    struct session *all;  /* SESSIONS_MAX at most */
    size_t n, cap;
    struct id_map places; /* session id to index + 1 */
    struct id_map uses;   /* value id to the period from its first use to its last */

    struct period *guarded; /* from the last review: the uses that sleepers may have made */
    size_t n_guarded;
    unsigned n_asleep;
};

static uint32_t now_s(const struct sessions *s)
{
    return (uint32_t)(s->clock->mono_us(s->clock) / US_PER_S) + 1 + LEASE_S;
}

int sessions_new(struct clock *clock, uint64_t lease_us, struct sessions **out)
{
    struct sessions *s = calloc(1, sizeof(*s));

    if (s == NULL)
        return -ENOMEM;
    s->clock = clock;
    s->silence_s = (uint32_t)max_u64(lease_us / 4 / US_PER_S, SILENCE_MIN_S);
    pthread_mutex_init(&s->lock, NULL);
    *out = s;
    return 0;
}

void sessions_free(struct sessions *s)
{
    if (s == NULL)
        return;
    id_map_fini(&s->places);
    id_map_fini(&s->uses);
    free(s->all);
    free(s->guarded);
    pthread_mutex_destroy(&s->lock);
    free(s);
}

/* --- sessions --------------------------------------------------------------------------------- */

static bool has_ended(const struct session *one)
{
    return session_tick(one->tag) == SESSION_ENDED;
}

static int grow_locked(struct sessions *s)
{
    size_t cap = max_u64(2 * s->cap, 16);
    struct session *all = cap <= SESSIONS_MAX ? reallocarray(s->all, cap, sizeof(*all)) : NULL;
    struct period *periods;

    if (all == NULL)
        return -ENOMEM;
    s->all = all;
    periods = reallocarray(s->guarded, cap, sizeof(*periods));
    if (periods == NULL)
        return -ENOMEM;
    s->guarded = periods;
    s->cap = cap;
    return 0;
}

static void add_locked(struct sessions *s, uint64_t tag, uint32_t now)
{
    if ((s->n == s->cap && grow_locked(s) < 0) ||
        id_map_set(&s->places, session_id(tag), s->n + 1) < 0)
        return;
    s->all[s->n] = (struct session){.tag = tag, .heard_s = now};
    for (unsigned i = 0; i < LEASE_TICKS; i++)
        s->all[s->n].ticks_s[i] = now - LEASE_S;
    s->n++;
}

static void remove_locked(struct sessions *s, size_t i)
{
    uint64_t id = session_id(s->all[i].tag);

    s->all[i] = s->all[--s->n];
    (void)id_map_set(&s->places, session_id(s->all[i].tag), i + 1);
    (void)id_map_set(&s->places, id, 0);
}

static void advance(struct session *one, uint64_t tag, uint32_t now, uint32_t silence_s)
{
    if (tag != one->tag) {
        memmove(one->ticks_s, one->ticks_s + 1, (LEASE_TICKS - 1) * sizeof(one->ticks_s[0]));
        one->ticks_s[LEASE_TICKS - 1] = now;
        one->n_waking -= one->n_waking > 0;
    }
    one->interval_s = now - one->heard_s;
    if (one->interval_s > silence_s)
        one->n_waking = LEASE_TICKS;
    one->heard_s = now;
    one->tag = tag;
}

void sessions_hear(struct sessions *s, uint64_t tag)
{
    uint64_t place;

    if (session_id(tag) == 0)
        return;
    pthread_mutex_lock(&s->lock);
    place = id_map_get(&s->places, session_id(tag));
    if (place == 0)
        add_locked(s, tag, now_s(s));
    else if (!has_ended(&s->all[place - 1])) /* a probe may arrive after the farewell */
        advance(&s->all[place - 1], tag, now_s(s), s->silence_s);
    pthread_mutex_unlock(&s->lock);
}

/* --- uses ------------------------------------------------------------------------------------- */

static struct period period_of(uint64_t packed)
{
    return (struct period){(uint32_t)(packed >> 32), (uint32_t)packed};
}

void sessions_note_use(struct sessions *s, uint64_t value)
{
    uint32_t now = now_s(s);

    pthread_mutex_lock(&s->lock);
    if (s->n > 0) {
        uint64_t first = period_of(id_map_get(&s->uses, value)).from;

        if (first != 0 || s->uses.n_used < USES_MAX)
            (void)id_map_set(&s->uses, value, (first != 0 ? first : now) << 32 | now);
    }
    pthread_mutex_unlock(&s->lock);
}

static bool is_guarded_locked(const struct sessions *s, struct period use)
{
    for (size_t i = 0; i < s->n_guarded; i++) {
        if (use.from <= s->guarded[i].to && s->guarded[i].from <= use.to)
            return true;
    }
    return false;
}

bool sessions_may_hold(struct sessions *s, uint64_t value)
{
    bool may;

    pthread_mutex_lock(&s->lock);
    may = is_guarded_locked(s, period_of(id_map_get(&s->uses, value)));
    pthread_mutex_unlock(&s->lock);
    return may;
}

/* --- the review ------------------------------------------------------------------------------- */

/* It may have gone on working after its last HELLO, until the next was due or one more was lost. */
static struct period period_of_holdings(const struct session *one)
{
    uint32_t unheard_s = 2 * (uint32_t)min_u64(one->interval_s, LEASE_S) + SILENCE_MIN_S + 1;

    return (struct period){one->ticks_s[0], one->heard_s + unheard_s};
}

/* Returns since when the sessions that are awake have used all that they hold. */
static uint32_t review_sessions_locked(struct sessions *s, uint32_t now)
{
    uint32_t since_s = UINT32_MAX;

    s->n_guarded = s->n_asleep = 0;
    for (size_t i = s->n; i-- > 0;) {
        const struct session *one = &s->all[i];
        uint32_t silent_s = now - one->heard_s;

        if (silent_s > (has_ended(one) ? LEASE_S : SLEEP_MAX_S)) {
            remove_locked(s, i);
        } else if (has_ended(one)) {
            continue;
        } else if (silent_s > s->silence_s || one->n_waking > 0) {
            s->guarded[s->n_guarded++] = period_of_holdings(one);
            s->n_asleep += silent_s > s->silence_s;
        } else {
            since_s = (uint32_t)min_u64(since_s, one->ticks_s[0]);
        }
    }
    return since_s;
}

void sessions_review(struct sessions *s)
{
    uint32_t since_s;
    size_t n_uses = 0;

    pthread_mutex_lock(&s->lock);
    since_s = review_sessions_locked(s, now_s(s));
    for (size_t i = 0; i < s->uses.cap; i++) {
        struct id_slot *use = &s->uses.slots[i];

        if (use->value != 0 && period_of(use->value).to < since_s &&
            !is_guarded_locked(s, period_of(use->value)))
            use->value = 0;
        n_uses += use->value != 0;
    }
    if (n_uses < s->uses.n_used / 2)
        (void)id_map_rehash(&s->uses);
    pthread_mutex_unlock(&s->lock);
}

unsigned sessions_n_asleep(struct sessions *s)
{
    unsigned n;

    pthread_mutex_lock(&s->lock);
    n = s->n_asleep;
    pthread_mutex_unlock(&s->lock);
    return n;
}
