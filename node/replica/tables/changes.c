/*
 * changes.c - the last changes, in a ring buffer.
 *
 * Positions in the ring grow from 0 for ever; the byte is at the position modulo the size. Each
 * change starts where the one before ends, and may wrap around. at[] maps a change's number to its
 * position.
 */
#include "node/replica/tables/changes.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/limits.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/audience.h"
#include "common/proto/keypath.h"

/* number, version, deleted, cause, group or audience, length of the key */
#define CHANGE_HEAD_LEN (8u + 20u + 1u + 1u + 8u + 2u)
#define CHANGE_LEN_MAX (CHANGE_HEAD_LEN + STORED_KEY_LEN_MAX)

_Static_assert(STORED_KEY_LEN_MAX <= UINT16_MAX, "the length of a key fits");
_Static_assert(CHANGES_BYTES_MAX >= 100 * CHANGE_LEN_MAX, "room for many of the longest");

struct changes {
    uint64_t life;
    unsigned n_max;
    size_t bytes_max;
    _Atomic uint32_t n_markers;
    _Atomic uint64_t departure, flushed;
    _Atomic uint64_t of_files, of_locks[1 + AUDIENCE_SLOTS];
    pthread_mutex_t lock;
    pthread_cond_t wake;
    /* lock, all below: */
    uint64_t latest, n; /* number of the last change; how many are kept */
    uint64_t end;       /* position after the last change */
    uint64_t *at;       /* position of a change, by number % n_max */
    uint8_t *ring;
    uint64_t awaited; /* a change above this number wakes the waiting thread; UINT64_MAX: none */
    const struct layout *layout;
    bool kicked;
    bool urgent; /* an internal key has changed, or a flush has come, since the last pause */
};

int changes_new(uint64_t life, unsigned n_max, size_t bytes_max, struct changes **out)
{
    struct changes *c = calloc(1, sizeof(*c));

    assert(n_max > 0 && bytes_max >= CHANGE_LEN_MAX);
    if (c == NULL)
        return -ENOMEM;
    *c = (struct changes){.life = life, .n_max = n_max, .bytes_max = bytes_max};
    c->awaited = UINT64_MAX;
    c->at = calloc(n_max, sizeof(*c->at));
    c->ring = calloc(1, bytes_max); /* not malloc(): only pages in use take memory */
    pthread_mutex_init(&c->lock, NULL);
    pthread_cond_init(&c->wake, NULL);
    if (c->at == NULL || c->ring == NULL) {
        changes_free(c);
        return -ENOMEM;
    }
    *out = c;
    return 0;
}

void changes_free(struct changes *c)
{
    if (c == NULL)
        return;
    pthread_cond_destroy(&c->wake);
    pthread_mutex_destroy(&c->lock);
    free(c->at);
    free(c->ring);
    free(c);
}

uint64_t changes_life(const struct changes *c)
{
    return c->life;
}

uint64_t changes_departure(const struct changes *c)
{
    return c->departure;
}

/* --- the ring --------------------------------------------------------------------------------- */

static void put_locked(struct changes *c, const void *data, size_t len)
{
    size_t at = (size_t)(c->end % c->bytes_max), first = c->bytes_max - at;

    if (first > len)
        first = len;
    memcpy(c->ring + at, data, first);
    if (len > first)
        memcpy(c->ring, (const uint8_t *)data + first, len - first);
    c->end += len;
}

static void copy_locked(const struct changes *c, uint64_t from, size_t len, uint8_t *out)
{
    size_t at = (size_t)(from % c->bytes_max), first = c->bytes_max - at;

    if (first > len)
        first = len;
    memcpy(out, c->ring + at, first);
    if (len > first)
        memcpy(out + first, c->ring, len - first);
}

static uint64_t place_locked(const struct changes *c, uint64_t number)
{
    return number > c->latest ? c->end : c->at[number % c->n_max];
}

static void make_room_locked(struct changes *c, size_t len)
{
    while (c->n == c->n_max ||
           (c->n > 0 && c->end + len - place_locked(c, c->latest - c->n + 1) > c->bytes_max))
        c->n--;
}

/* A new layout, which has no key, concerns all watchers. */
static void note_concerned_locked(struct changes *c, const struct change *change)
{
    enum key_class kind = key_class_of(change->key);

    if (key_rules(kind)->feed == KEY_FEED_BATCHED)
        c->of_files = c->latest;
    if (kind != KEY_LOCK && change->key.len > 0)
        return;
    for (unsigned slot = 0; slot <= AUDIENCE_SLOTS; slot++)
        if (slot == 0 || change->audience == AUDIENCE_UNKNOWN ||
            (change->audience & audience_of_slot(slot)))
            atomic_store_explicit(&c->of_locks[slot], c->latest, memory_order_release);
}

static void add_locked(struct changes *c, struct change change)
{
    struct span key = change.key;
    uint8_t head[CHANGE_HEAD_LEN];
    struct buf b = {.data = head, .cap = sizeof(head)};
    bool at_once = key_rules(key_class_of(key))->feed == KEY_FEED_AT_ONCE;

    assert(key.len <= STORED_KEY_LEN_MAX);
    buf_u64(&b, c->latest + 1); /* fits into head: allocates nothing */
    buf_u64(&b, change.version.counter);
    buf_u64(&b, change.version.proposer);
    buf_u32(&b, change.version.epoch);
    buf_u8(&b, change.deleted);
    buf_u8(&b, (uint8_t)change.cause);
    buf_u64(&b, key_class_of(key) == KEY_LOCK ? change.audience : change.group);
    buf_u16(&b, (uint16_t)key.len);
    assert(b.data == head && b.len == sizeof(head));
    make_room_locked(c, sizeof(head) + key.len);
    c->latest++;
    c->n++;
    if (change.departs)
        c->departure = c->latest;
    c->at[c->latest % c->n_max] = c->end;
    put_locked(c, head, sizeof(head));
    put_locked(c, key.data, key.len);
    note_concerned_locked(c, &change);
    c->urgent |= at_once;
    if (c->latest > c->awaited || at_once) {
        c->awaited = UINT64_MAX;
        pthread_cond_signal(&c->wake);
    }
}

void changes_add(struct changes *c, struct change change)
{
    if (key_rules(key_class_of(change.key))->feed == KEY_FEED_NEVER)
        return;
    if (key_is_marker(change.key) && !change.keeps_rights)
        c->n_markers++;
    pthread_mutex_lock(&c->lock);
    add_locked(c, change);
    pthread_mutex_unlock(&c->lock);
}

uint32_t changes_n_markers(const struct changes *c)
{
    return c->n_markers;
}

void changes_gap(struct changes *c, const struct layout *installed)
{
    if (installed->epoch == 0)
        return;
    pthread_mutex_lock(&c->lock);
    c->layout = installed;
    add_locked(c, (struct change){.key = span_str(""), .version.epoch = installed->epoch});
    pthread_mutex_unlock(&c->lock);
}

const struct layout *changes_layout(struct changes *c, uint64_t *latest)
{
    const struct layout *l;

    pthread_mutex_lock(&c->lock);
    l = c->layout;
    *latest = c->latest;
    pthread_mutex_unlock(&c->lock);
    return l;
}

uint64_t changes_latest(struct changes *c)
{
    uint64_t latest;

    pthread_mutex_lock(&c->lock);
    latest = c->latest;
    pthread_mutex_unlock(&c->lock);
    return latest;
}

uint64_t changes_latest_of_files(const struct changes *c)
{
    return c->of_files;
}

uint64_t changes_latest_of_locks(const struct changes *c, unsigned slot)
{
    assert(slot <= AUDIENCE_SLOTS);
    return c->of_locks[slot];
}

int changes_read(struct changes *c, uint64_t after, size_t max, struct buf *out, uint64_t *upto)
{
    uint64_t from, to;
    uint8_t *room;
    int err = 0;

    pthread_mutex_lock(&c->lock);
    if (after > c->latest || after < c->latest - c->n) {
        err = -ENODATA;
        goto out;
    }
    from = place_locked(c, after + 1);
    to = after;
    while (to < c->latest && (to == after || place_locked(c, to + 2) - from <= max))
        to++;
    max = (size_t)(place_locked(c, to + 1) - from);
    room = buf_reserve(out, max);
    if (room == NULL) {
        err = -ENOMEM;
        goto out;
    }
    copy_locked(c, from, max, room);
    out->len += max;
    *upto = to;
out:
    pthread_mutex_unlock(&c->lock);
    return err;
}

bool changes_next(struct cursor *from, struct change *out)
{
    if (cursor_left(from) == 0)
        return false;
    out->number = cursor_u64(from);
    out->version.counter = cursor_u64(from);
    out->version.proposer = cursor_u64(from);
    out->version.epoch = cursor_u32(from);
    out->deleted = cursor_u8(from);
    out->cause = cursor_u8(from);
    out->group = cursor_u64(from);
    out->key = cursor_bytes16(from);
    out->audience = AUDIENCE_UNKNOWN;
    if (key_class_of(out->key) == KEY_LOCK) {
        out->audience = out->group;
        out->group = 0;
    }
    assert(from->err == 0);
    return true;
}

/* --- waiting ---------------------------------------------------------------------------------- */

void changes_await(struct changes *c, uint64_t seen, uint64_t for_us)
{
    struct timespec due = clock_after_us(for_us == UINT64_MAX ? 0 : for_us);
    int err = 0;

    pthread_mutex_lock(&c->lock);
    while (!c->kicked && !(c->urgent && seen == UINT64_MAX) && c->latest <= seen && err == 0) {
        c->awaited = seen;
        if (for_us == UINT64_MAX)
            err = pthread_cond_wait(&c->wake, &c->lock);
        else
            err = pthread_cond_clockwait(&c->wake, &c->lock, CLOCK_MONOTONIC, &due);
    }
    c->awaited = UINT64_MAX;
    c->kicked = false;
    c->urgent &= seen != UINT64_MAX;
    pthread_mutex_unlock(&c->lock);
}

uint64_t changes_flush(struct changes *c)
{
    uint64_t latest;

    pthread_mutex_lock(&c->lock);
    latest = c->latest;
    if (c->flushed < latest) {
        c->flushed = latest;
        c->kicked = c->urgent = true;
        pthread_cond_signal(&c->wake);
    }
    pthread_mutex_unlock(&c->lock);
    return latest;
}

uint64_t changes_flushed(const struct changes *c)
{
    return c->flushed;
}

void changes_kick(struct changes *c)
{
    pthread_mutex_lock(&c->lock);
    c->kicked = true;
    pthread_cond_signal(&c->wake);
    pthread_mutex_unlock(&c->lock);
}
