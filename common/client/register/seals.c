/* seals.c - a hash table that evicts the least recently used key. */
#include "common/client/register/seals.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"
#include "common/proto/key_class.h"
#include "common/proto/rename_note.h"

/* What the tree's previous holder may have left at a key. A finding only moves down this list. */
enum finding {
    FOUND_RECORD,
    FOUND_NOTHING,       /* the key was absent when it was sealed, or after a later write */
    FOUND_NOTHING_BELOW, /* the key and all keys below it were absent */
};

struct seal {
    struct hash_link by_key;
    struct list by_use;
    uint64_t since_us;
    struct ballot version; /* the key's version when it was sealed */
    enum finding finding;
    size_t key_len;
    uint8_t key[];
};

struct seals {
    pthread_mutex_t lock; /* guards the fields below */
    struct hash_table by_key;
    struct list by_use; /* least recently used first */
    size_t n_bytes, bytes_max;
};

struct seals *seals_new(size_t bytes_max)
{
    struct seals *s = calloc(1, sizeof(*s));

    if (s != NULL) {
        pthread_mutex_init(&s->lock, NULL);
        list_init(&s->by_use);
        s->bytes_max = bytes_max;
    }
    return s;
}

static void shrink_locked(struct seals *s, size_t n_bytes)
{
    for (struct list *l = s->by_use.next, *next; s->n_bytes > n_bytes; l = next) {
        struct seal *oldest = container_of(l, struct seal, by_use);

        next = l->next;
        list_remove(l);
        hash_table_remove(&s->by_key, &oldest->by_key);
        s->n_bytes -= sizeof(*oldest) + oldest->key_len;
        free(oldest);
    }
}

void seals_free(struct seals *s)
{
    if (s == NULL)
        return;
    shrink_locked(s, 0);
    pthread_mutex_destroy(&s->lock);
    free(s);
}

bool seals_apply_to(const struct seals *s, struct span key)
{
    return s != NULL && (key_class_of(key) == KEY_USER || key_class_of(key) == KEY_HOME);
}

static struct seal *use_locked(struct seals *s, struct span key)
{
    uint64_t hash = hash_xxh3(key);

    for (struct hash_link *l = NULL; (l = hash_table_find(&s->by_key, hash, l)) != NULL;) {
        struct seal *seal = container_of(l, struct seal, by_key);

        if (span_eq(span_of(seal->key, seal->key_len), key)) {
            list_move(&s->by_use, &seal->by_use);
            return seal;
        }
    }
    return NULL;
}

void seals_add(struct seals *s, struct span key, const struct record *rec, uint64_t now_us)
{
    struct note intent;
    struct seal *seal;

    if (!seals_apply_to(s, key) || record_intent(rec, &intent))
        return;
    pthread_mutex_lock(&s->lock);
    seal = use_locked(s, key);
    if (seal == NULL && (seal = malloc(sizeof(*seal) + key.len)) != NULL) {
        *seal = (struct seal){.since_us = now_us, .version = rec->version, .key_len = key.len};
        memcpy(seal->key, key.data, key.len);
        hash_table_add(&s->by_key, &seal->by_key, hash_xxh3(key));
        list_insert(&s->by_use, &seal->by_use);
        s->n_bytes += sizeof(*seal) + key.len;
    }
    if (seal != NULL && seal->finding == FOUND_RECORD && !record_is_live(rec))
        seal->finding = FOUND_NOTHING;
    shrink_locked(s, s->bytes_max);
    pthread_mutex_unlock(&s->lock);
}

/* A request that predates the seal is covered if it found the sealed version or a later one. */
static bool covers(struct seals *s, struct span key, uint64_t sent_us, const struct ballot *found)
{
    const struct seal *seal;
    bool is_covered;

    if (!seals_apply_to(s, key))
        return true;
    pthread_mutex_lock(&s->lock);
    seal = use_locked(s, key);
    is_covered = seal != NULL && (seal->since_us <= sent_us ||
                                  (found != NULL && ballot_cmp(*found, seal->version) >= 0));
    pthread_mutex_unlock(&s->lock);
    return is_covered;
}

bool seals_cover(struct seals *s, struct span key, uint64_t sent_us)
{
    return covers(s, key, sent_us, NULL);
}

bool seals_cover_entry(struct seals *s, const struct entry *e, uint64_t sent_us)
{
    if (e->home.len > 0)
        return seals_cover(s, e->key, sent_us) && seals_cover(s, e->home, sent_us);
    return covers(s, e->key, sent_us, &e->version);
}

/* --- absence --- */

void seals_add_new_directory(struct seals *s, struct span marker)
{
    struct seal *seal;

    if (s == NULL)
        return;
    pthread_mutex_lock(&s->lock);
    seal = use_locked(s, marker);
    if (seal != NULL)
        seal->finding = FOUND_NOTHING_BELOW;
    pthread_mutex_unlock(&s->lock);
}

static enum finding finding_of(struct seals *s, struct span key)
{
    const struct seal *seal;
    enum finding finding;

    if (!seals_apply_to(s, key))
        return FOUND_NOTHING_BELOW;
    pthread_mutex_lock(&s->lock);
    seal = use_locked(s, key);
    finding = seal != NULL ? seal->finding : FOUND_RECORD;
    pthread_mutex_unlock(&s->lock);
    return finding;
}

bool seals_is_in_new_directory(struct seals *s, struct span key)
{
    while ((key = key_parent(key)).len > 0)
        if (finding_of(s, key) == FOUND_NOTHING_BELOW)
            return true;
    return false;
}

bool seals_found_absent(struct seals *s, struct span key)
{
    return finding_of(s, key) != FOUND_RECORD || seals_is_in_new_directory(s, key);
}

bool seals_found_name_absent(struct seals *s, struct span key)
{
    uint8_t marker[KEY_LEN_MAX];

    if (key.len >= KEY_LEN_MAX) /* the name is too long for a directory's marker */
        return seals_found_absent(s, key);
    memcpy(marker, key.data, key.len);
    marker[key.len] = '/';
    return seals_found_absent(s, key) && seals_found_absent(s, span_of(marker, key.len + 1));
}
