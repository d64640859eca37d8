/* reservations.c - a hash table whose oldest entries are evicted. */
#include "common/client/register/reservations.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"

struct key_entry {
    struct hash_link link;
    struct list by_age;
    uint64_t last_id, stored_us, contended_until_us, queued_until_us;
    struct reservation reservation;
    size_t key_len;
    uint8_t key[];
};

struct reservations {
    uint64_t contended_us;
    pthread_mutex_t lock; /* guards the rest */
    struct reservation_counts counts;
    size_t n_bytes;
    struct list by_age; /* oldest first */
    struct hash_table by_key;
};

void reservation_fini(struct reservation *r)
{
    record_copy_fini(&r->cur);
    value_fini(&r->value);
    *r = (struct reservation){0};
}

static size_t size_of(const struct reservation *r)
{
    return r->cur.own.cap + r->value.len;
}

static void exchange(struct reservations *t, struct key_entry *e, struct reservation *r)
{
    struct reservation old = e->reservation;

    t->n_bytes = t->n_bytes + size_of(r) - size_of(&old);
    e->reservation = *r;
    *r = old;
}

static void trim(struct reservations *t, size_t n_max)
{
    struct list *at = t->by_age.next;

    while (t->by_key.n > n_max || t->n_bytes > RESERVED_BYTES_MAX) {
        struct key_entry *e = container_of(at, struct key_entry, by_age);

        at = at->next;
        t->n_bytes -= e->key_len + size_of(&e->reservation);
        hash_table_remove(&t->by_key, &e->link);
        list_remove(&e->by_age);
        reservation_fini(&e->reservation);
        free(e);
    }
}

static struct key_entry *find(struct reservations *t, struct span key)
{
    uint64_t hash = hash_xxh3(key);

    for (struct hash_link *l = NULL; (l = hash_table_find(&t->by_key, hash, l)) != NULL;) {
        struct key_entry *e = container_of(l, struct key_entry, link);

        if (span_eq(span_of(e->key, e->key_len), key))
            return e;
    }
    return NULL;
}

/* Locks the table, and makes the key's entry the newest. NULL: out of memory. */
static struct key_entry *enter(struct reservations *t, struct span key)
{
    struct key_entry *e;

    pthread_mutex_lock(&t->lock);
    e = find(t, key);
    if (e != NULL) {
        list_move(&t->by_age, &e->by_age);
        return e;
    }
    e = calloc(1, sizeof(*e) + key.len);
    if (e == NULL)
        return NULL;
    memcpy(e->key, key.data, key.len);
    e->key_len = key.len;
    hash_table_add(&t->by_key, &e->link, hash_xxh3(key));
    list_insert(&t->by_age, &e->by_age);
    t->n_bytes += key.len;
    return e;
}

static void leave(struct reservations *t)
{
    trim(t, RESERVATIONS_MAX);
    pthread_mutex_unlock(&t->lock);
}

struct reservations *reservations_new(uint64_t contended_us)
{
    struct reservations *t = calloc(1, sizeof(*t));

    if (t == NULL)
        return NULL;
    t->contended_us = contended_us;
    pthread_mutex_init(&t->lock, NULL);
    list_init(&t->by_age);
    return t;
}

void reservations_free(struct reservations *t)
{
    if (t == NULL)
        return;
    trim(t, 0);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

void reservations_put(struct reservations *t, struct span key, const struct reservation *r,
                      uint64_t now_us)
{
    struct reservation copy = {.ballot = r->ballot, .prepared_us = r->prepared_us};

    /* A reference could keep a far larger buffer alive. */
    if (record_copy(&r->cur.rec, &copy.cur) == 0 &&
        (r->value.len == 0 || value_copy(value_span(r->value), &copy.value) == 0)) {
        struct key_entry *e = enter(t, key);

        if (e != NULL && now_us >= e->contended_until_us &&
            ballot_cmp(r->ballot, e->reservation.ballot) > 0)
            exchange(t, e, &copy);
        leave(t);
    }
    reservation_fini(&copy);
}

struct key_history reservations_take(struct reservations *t, struct span key, uint64_t now_us,
                                     struct reservation *out)
{
    struct key_entry *e = enter(t, key);
    struct key_history history = {0};

    *out = (struct reservation){0};
    if (e != NULL) {
        history.last_id = e->last_id;
        history.repeated = e->last_id != 0 && now_us < e->stored_us + RESERVATION_US;
        history.contended = now_us < e->contended_until_us;
        exchange(t, e, out);
    }
    leave(t);
    if (history.contended || now_us >= out->prepared_us + RESERVATION_US)
        reservation_fini(out);
    return history;
}

struct ballot reservations_peek(struct reservations *t, struct span key, uint64_t now_us)
{
    struct ballot ballot = BALLOT_NONE;
    const struct key_entry *e;

    pthread_mutex_lock(&t->lock);
    e = find(t, key);
    if (e != NULL && now_us < e->reservation.prepared_us + RESERVATION_US)
        ballot = e->reservation.ballot;
    pthread_mutex_unlock(&t->lock);
    return ballot;
}

void reservations_note_read(struct reservations *t, struct span key, struct ballot version)
{
    struct reservation overtaken = {0};
    struct key_entry *e;

    pthread_mutex_lock(&t->lock);
    e = find(t, key);
    if (e != NULL && ballot_cmp(version, e->reservation.ballot) > 0)
        exchange(t, e, &overtaken);
    pthread_mutex_unlock(&t->lock);
    reservation_fini(&overtaken);
}

void reservations_note_stored(struct reservations *t, struct span key, uint64_t id, uint64_t now_us)
{
    struct key_entry *e = enter(t, key);

    if (e != NULL) {
        e->last_id = id;
        e->stored_us = now_us;
    }
    leave(t);
}

void reservations_note_conflict(struct reservations *t, struct span key, uint64_t now_us)
{
    struct key_entry *e = enter(t, key);

    if (e != NULL)
        e->contended_until_us = now_us + t->contended_us;
    leave(t);
}

void reservations_note_queue(struct reservations *t, struct span key, bool has_queue,
                             uint64_t now_us)
{
    struct key_entry *e = enter(t, key);

    if (e != NULL && has_queue)
        e->queued_until_us = e->contended_until_us = now_us + t->contended_us;
    else if (e != NULL)
        e->queued_until_us = 0;
    leave(t);
}

bool reservations_has_queue(struct reservations *t, struct span key, uint64_t now_us)
{
    const struct key_entry *e;
    bool has_queue;

    pthread_mutex_lock(&t->lock);
    e = find(t, key);
    has_queue = e != NULL && now_us < e->queued_until_us;
    pthread_mutex_unlock(&t->lock);
    return has_queue;
}

struct reservation_counts reservations_count(struct reservations *t, struct reservation_counts add)
{
    struct reservation_counts total;

    pthread_mutex_lock(&t->lock);
    t->counts.n_stepped += add.n_stepped;
    t->counts.n_prepared += add.n_prepared;
    t->counts.n_refused += add.n_refused;
    total = t->counts;
    pthread_mutex_unlock(&t->lock);
    return total;
}
