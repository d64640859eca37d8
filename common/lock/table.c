/* table.c - the locks of one file, and their encoding. */
#include "common/lock/table.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "common/proto/keypath.h"

#define TABLE_VERSION 1u
#define KNOWN_FLAGS ((unsigned)(LOCK_FLOCK | LOCK_ONE_MOUNT | LOCK_CLOSING))

static bool same_family(const struct lock *a, const struct lock *b)
{
    return ((a->flags ^ b->flags) & LOCK_FLOCK) == 0;
}

static bool overlap(const struct lock *a, const struct lock *b)
{
    return a->start <= b->end && b->start <= a->end;
}

bool lock_same_owner(const struct lock *a, const struct lock *b)
{
    return a->lease == b->lease && a->owner == b->owner && same_family(a, b);
}

static bool is_held_by(const struct lock *entry, const struct lock *l)
{
    return entry->wait_id == 0 && lock_same_owner(entry, l);
}

bool lock_conflicts(const struct lock *a, const struct lock *b)
{
    if (!same_family(a, b) || !overlap(a, b) || lock_same_owner(a, b))
        return false;
    return a->type == LOCK_EXCLUSIVE || b->type == LOCK_EXCLUSIVE ||
           (((a->flags | b->flags) & LOCK_ONE_MOUNT) && a->lease != b->lease);
}

size_t lock_table_n_waiters(const struct lock_table *t)
{
    size_t n = 0;

    for (size_t i = 0; i < t->n; i++)
        n += t->locks[i].wait_id != 0;
    return n;
}

bool lock_goes_first(const struct lock *earlier, const struct lock *l)
{
    return earlier->lease != l->lease && earlier->type == LOCK_EXCLUSIVE &&
           l->type == LOCK_EXCLUSIVE && earlier->start == l->start && earlier->end == l->end &&
           lock_conflicts(earlier, l);
}

/* --- changes --- */

void lock_table_fini(struct lock_table *t)
{
    free(t->locks);
    buf_fini(&t->key);
    *t = (struct lock_table){0};
}

int lock_table_reserve(struct lock_table *t, size_t n)
{
    size_t cap = max_u64(2 * t->cap, t->n + n);
    struct lock *locks;

    if (t->n + n <= t->cap)
        return 0;
    locks = reallocarray(t->locks, cap, sizeof(*locks));
    if (locks == NULL)
        return -ENOMEM;
    t->locks = locks;
    t->cap = cap;
    return 0;
}

int lock_table_append(struct lock_table *t, const struct lock *l)
{
    int err = lock_table_reserve(t, 1);

    if (err == 0)
        t->locks[t->n++] = *l;
    return err;
}

void lock_table_remove(struct lock_table *t, size_t index)
{
    t->n--;
    memmove(t->locks + index, t->locks + index + 1, (t->n - index) * sizeof(*t->locks));
}

int lock_table_set(struct lock_table *t, const struct lock *l)
{
    struct lock merged = *l;
    size_t growth = l->type != LOCK_NONE;

    for (size_t i = 0; i < t->n; i++)
        growth +=
            is_held_by(&t->locks[i], l) && t->locks[i].start < l->start && t->locks[i].end > l->end;
    if (lock_table_reserve(t, growth) < 0)
        return -ENOMEM;
    for (size_t i = t->n; i-- > 0;) {
        struct lock old = t->locks[i];

        if (!is_held_by(&old, l))
            continue;
        if (old.type == l->type && old.start <= l->end + 1 && l->start <= old.end + 1) {
            lock_table_remove(t, i);
            merged.start = min_u64(merged.start, old.start);
            merged.end = max_u64(merged.end, old.end);
        } else if (overlap(&old, l)) {
            lock_table_remove(t, i);
            if (old.start < l->start) {
                t->locks[t->n] = old;
                t->locks[t->n++].end = l->start - 1;
            }
            if (old.end > l->end) {
                t->locks[t->n] = old;
                t->locks[t->n++].start = l->end + 1;
            }
        }
    }
    merged.wait_id = 0;
    return l->type != LOCK_NONE ? lock_table_append(t, &merged) : 0;
}

/* --- queries --- */

bool lock_table_names(const struct lock_table *t, uint64_t lease)
{
    for (size_t i = 0; i < t->n; i++) {
        if (t->locks[i].lease == lease)
            return true;
    }
    return t->delegate == lease;
}

enum lock_type lock_table_strongest(const struct lock_table *t, const struct lock *l)
{
    enum lock_type type = LOCK_NONE;

    for (size_t i = 0; i < t->n; i++) {
        if (is_held_by(&t->locks[i], l) && overlap(&t->locks[i], l) && t->locks[i].type > type)
            type = t->locks[i].type;
    }
    return type;
}

bool lock_table_covers(const struct lock_table *t, const struct lock *l)
{
    uint64_t next = l->start, before;

    do {
        before = next;
        for (size_t i = 0; i < t->n; i++) {
            const struct lock *e = &t->locks[i];

            if (is_held_by(e, l) && e->type >= l->type && e->start <= next && next <= e->end)
                next = e->end + 1;
        }
    } while (next != before && next <= l->end);
    return l->type == LOCK_NONE || next > l->end;
}

static const struct lock *find_holder(const struct lock_table *t, const struct lock *l)
{
    for (size_t i = 0; i < t->n; i++) {
        if (t->locks[i].wait_id == 0 && lock_conflicts(&t->locks[i], l))
            return &t->locks[i];
    }
    return NULL;
}

const struct lock *lock_table_blocker(const struct lock_table *t, const struct lock *l)
{
    const struct lock *blocker = find_holder(t, l);

    for (size_t i = 0; blocker == NULL && i < t->n; i++) {
        const struct lock *e = &t->locks[i];

        if (e->wait_id == 0)
            continue;
        if (e->lease == l->lease && e->wait_id == l->wait_id)
            break;
        if (lock_conflicts(e, l) && find_holder(t, e) == NULL)
            blocker = e;
    }
    return blocker;
}

/* --- encoding --- */

static void encode_locks(struct buf *out, const struct lock_table *t)
{
    for (size_t i = 0; i < t->n; i++) {
        const struct lock *l = &t->locks[i];

        buf_u64(out, l->lease);
        buf_u64(out, l->owner);
        buf_u64(out, l->start);
        buf_u64(out, l->end);
        buf_u64(out, l->wait_id);
        buf_u8(out, (uint8_t)l->type);
        buf_u8(out, (uint8_t)l->flags);
        buf_u32(out, l->pid);
        buf_bytes16(out, span_str(l->host));
    }
}

void lock_table_encode(struct buf *out, const struct lock_table *t)
{
    buf_u8(out, TABLE_VERSION);
    buf_u64(out, t->delegate);
    buf_u64(out, t->delegation);
    buf_u8(out, t->recalled);
    buf_bytes16(out, buf_span(&t->key));
    encode_locks(out, t);
}

void lock_list_encode(struct buf *out, const struct lock_table *t)
{
    buf_u32(out, (uint32_t)t->n);
    encode_locks(out, t);
}

static int decode_lock(struct cursor *c, struct lock_table *t)
{
    struct lock l = {0};
    struct span host;

    l.lease = cursor_u64(c);
    l.owner = cursor_u64(c);
    l.start = cursor_u64(c);
    l.end = cursor_u64(c);
    l.wait_id = cursor_u64(c);
    l.type = cursor_u8(c);
    l.flags = cursor_u8(c);
    l.pid = cursor_u32(c);
    host = cursor_bytes16(c);
    if (c->err < 0 || l.start > l.end || l.end > LOCK_EOF ||
        (l.type != LOCK_SHARED && l.type != LOCK_EXCLUSIVE) || (l.flags & ~KNOWN_FLAGS) ||
        host.len > LOCK_HOST_LEN_MAX)
        return -EBADMSG;
    if (host.len > 0)
        memcpy(l.host, host.data, host.len);
    return strlen(l.host) == host.len ? lock_table_append(t, &l) : -EBADMSG;
}

int lock_list_decode(struct cursor *c, struct lock_table *t)
{
    int err = 0;

    for (uint32_t n = cursor_u32(c); err == 0 && n > 0; n--)
        err = decode_lock(c, t);
    return err < 0 ? err : c->err;
}

static int decode_head(struct cursor *c, struct lock_table *t)
{
    struct span key;
    uint8_t recalled;

    if (cursor_u8(c) != TABLE_VERSION)
        return -EPROTO;
    t->delegate = cursor_u64(c);
    t->delegation = cursor_u64(c);
    recalled = cursor_u8(c);
    key = cursor_bytes16(c);
    if (c->err < 0 || recalled > 1 ||
        (key_class_of(key) == KEY_HOME ? key_check_stored(key) : key_check(key)) < 0)
        return -EBADMSG;
    t->recalled = recalled;
    buf_add_span(&t->key, key);
    return t->key.err;
}

int lock_table_decode(struct span bytes, struct lock_table *t)
{
    struct cursor c = cursor_of(bytes);
    struct lock_table decoded = {0};
    int err = bytes.len > 0 ? decode_head(&c, &decoded) : 0;

    while (err == 0 && cursor_left(&c) > 0) {
        err = decode_lock(&c, &decoded);
        if (err == 0 && decoded.locks[decoded.n - 1].lease == 0)
            err = -EBADMSG;
    }
    lock_table_fini(err == 0 ? t : &decoded);
    if (err == 0)
        *t = decoded;
    return err;
}
