/* turns.c - whose turn it is to write a key. */
#include "common/client/register/turns.h"

#include "common/base/hash.h"

static struct list *bucket_of(struct turns *ts, struct span key)
{
    return &ts->buckets[hash_fnv1a(key) % TURN_BUCKETS];
}

/* Returns the turn for this key that joined first, or NULL. */
static struct turn *first_of(struct turns *ts, struct span key)
{
    struct list *bucket = bucket_of(ts, key);

    for (struct list *at = bucket->next; at != bucket; at = at->next) {
        struct turn *t = container_of(at, struct turn, link);

        if (span_eq(t->key, key))
            return t;
    }
    return NULL;
}

void turns_init(struct turns *ts)
{
    for (unsigned i = 0; i < TURN_BUCKETS; i++)
        list_init(&ts->buckets[i]);
}

bool turns_has(struct turns *ts, struct span key)
{
    return first_of(ts, key) != NULL;
}

void turns_join(struct turns *ts, struct turn *t, struct span key, bool willing)
{
    t->key = key;
    t->waiting = willing && first_of(ts, key) != NULL;
    list_insert(bucket_of(ts, key), &t->link);
}

bool turns_is_first(struct turns *ts, const struct turn *t)
{
    return first_of(ts, t->key) == t;
}

void turns_note_progress(struct turns *ts, const struct turn *t, struct turn_progress p)
{
    struct turn *first = list_empty(&t->link) ? NULL : first_of(ts, t->key);

    if (first != NULL && first->progress.at_us < p.at_us)
        first->progress = p;
}

struct turn_progress turns_progress(struct turns *ts, const struct turn *t)
{
    return first_of(ts, t->key)->progress;
}

struct turn *turns_leave(struct turns *ts, struct turn *t)
{
    struct turn *next;

    if (list_empty(&t->link))
        return NULL;
    list_remove(&t->link);
    next = first_of(ts, t->key);
    if (next != NULL && next->progress.at_us < t->progress.at_us)
        next->progress = t->progress;
    return next != NULL && next->waiting ? next : NULL;
}
