/* disk.c - wraps the changing calls of a memory store, by the rules of store_rocksdb.c. */
#include "tests/whole/machines/disk.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/limits.h"
#include "common/proto/key_class.h"
#include "common/proto/record.h"
#include "node/store/lending.h"
#include "tests/whole/invariants/changes.h"
#include "tests/whole/sched/replaces.h"

#define CANDIDATES_MAX 256U

/* A block as it was before a change that is not synced yet. */
struct undo {
    struct list link;
    struct block_ref ref;
    int len; /* -ENOENT: it was absent */
    uint8_t bytes[];
};

struct disk {
    struct store base;
    struct store_ops ops;
    struct store *inner;
    const struct vt_machine *machine;
    uint64_t sync_us, room, reserve_len;
    uint64_t filled_us;
    struct list unsynced; /* the newest last */
};

static struct disk *disks[VT_MACHINES_MAX];
static struct shortages shortages;

static struct disk *disk_of(struct store *s)
{
    return container_of(s, struct disk, base);
}

static struct store *inner(struct store *s)
{
    return disk_of(s)->inner;
}

/* --- syncing --- */

static void remember_block(struct disk *d, struct block_ref ref)
{
    static uint8_t bytes[BLOCK_LEN_MAX];
    struct undo *u;
    int len;

    (void)d->inner->ops->blocks_get(d->inner, &ref, 1, bytes, &len);
    u = malloc(sizeof(*u) + (len > 0 ? (size_t)len : 0));
    assert(u != NULL);
    *u = (struct undo){.ref = ref, .len = len};
    memcpy(u->bytes, bytes, len > 0 ? (size_t)len : 0);
    list_insert(&d->unsynced, &u->link);
}

static void forget_unsynced(struct disk *d)
{
    for (struct list *at = d->unsynced.next, *next; at != &d->unsynced; at = next) {
        next = at->next;
        free(container_of(at, struct undo, link));
    }
    list_init(&d->unsynced);
    observe_sync(d->machine);
}

static void spend_half_a_sync(const struct disk *d)
{
    vt_sleep(rng_between(&vt_rng, d->sync_us / 8, d->sync_us / 2));
}

/*
 * A change applies at one instant between these two, so a crash can lose it, or keep it
 * unacknowledged. As in RocksDB, nobody can read it before it is durable.
 */
static void begin_sync(struct disk *d)
{
    spend_half_a_sync(d);
    vt_forbid_preemption();
    forget_unsynced(d);
}

static int finish_sync(const struct disk *d, int err)
{
    vt_allow_preemption();
    spend_half_a_sync(d);
    return err;
}

void disk_lose_power(struct disk *d)
{
    struct store *s = d->inner;
    unsigned stop = rng_chance(&vt_rng, 500) ? 0 : 200; /* per mille, at each change */

    for (struct list *at = d->unsynced.prev; at != &d->unsynced && !rng_chance(&vt_rng, stop);
         at = at->prev) {
        const struct undo *u = container_of(at, struct undo, link);
        struct block old = {u->ref, .bytes = span_of(u->bytes, u->len > 0 ? (size_t)u->len : 0)};

        (void)(u->len < 0 ? s->ops->blocks_drop(s, &u->ref, 1)
                          : s->ops->blocks_put(s, &old, 1, false));
        observe_block_undo(d->machine, u->ref, u->len >= 0);
    }
    forget_unsynced(d);
}

/* --- room --- */

void disk_set_room(struct disk *d, uint64_t len, uint64_t reserve_len)
{
    d->room = len;
    d->reserve_len = reserve_len;
    d->filled_us = len == 0 ? vt_now() : VT_NEVER;
}

uint64_t disk_filled_us(const struct disk *d)
{
    return d->filled_us;
}

static bool disk_reserve_lends(struct store *s, uint64_t len, struct reserve_floor floor)
{
    return disk_of(s)->reserve_len >= len + DISK_RESERVE_LEN * floor.sixty_fourths / 64;
}

REPLACES(lending_allows);
bool __wrap_lending_allows(struct store *s, const struct message *m, uint64_t len)
{
    uint64_t reserve_len = disk_of(s)->reserve_len;

    if ((m->flags & MSG_FOR_ACCESS) && len > INLINE_VALUE_MAX)
        shortages.of_value_us = vt_now();
    else if (((m->flags & MSG_FOR_ACCESS) && reserve_len <= DISK_RESERVE_LEN / 4) ||
             ((m->flags & MSG_EXEMPT) && reserve_len <= DISK_RESERVE_LEN / 2))
        shortages.of_reserve_us = vt_now();
    return __real_lending_allows(s, m, len);
}

struct shortages disks_shortages(void)
{
    return shortages;
}

static bool take_room(struct disk *d, uint64_t len)
{
    if (len > d->room)
        return false;
    d->room -= len;
    return true;
}

static int disk_file_begin(struct store *s, uint64_t size, struct store_file **out)
{
    return disk_of(s)->inner->ops->file_begin(disk_of(s)->inner, size, out);
}

static int disk_stats(struct store *s, struct store_stats *out)
{
    struct disk *d = disk_of(s);

    (void)d->inner->ops->stats(d->inner, out);
    out->disk_total = 2 * DISK_ROOM_AMPLE;
    out->disk_room = d->room;
    out->disk_free = d->room + d->reserve_len;
    return 0;
}

/* --- changes --- */

static void apply_put(const struct disk *d, struct store_put *p)
{
    p->err = d->inner->ops->put(d->inner, p->key, p->record, p->value, p->file, p->keep);
    if (p->err == 0)
        observe_put(d->machine, p);
}

static void disk_put_many(struct store *s, struct store_put *const *puts, unsigned n)
{
    struct disk *d = disk_of(s);
    bool does_any_fit = false;

    for (unsigned i = 0; i < n; i++) {
        puts[i]->err = take_room(d, store_find_room_for(d->inner, puts[i])) ? 0 : -ENOSPC;
        does_any_fit |= puts[i]->err == 0;
    }
    if (!does_any_fit)
        return;
    begin_sync(d);
    for (unsigned i = 0; i < n; i++)
        if (puts[i]->err == 0)
            apply_put(d, puts[i]);
    (void)finish_sync(d, 0);
}

static int disk_put(struct store *s, struct span key, struct span record, struct span value,
                    struct store_file *file, bool keep)
{
    struct store_put p = {key, record, value, file, keep, 0};

    disk_put_many(s, (struct store_put *[]){&p}, 1);
    return p.err;
}

static void disk_put_essential(struct store *s, struct store_put *p)
{
    begin_sync(disk_of(s));
    apply_put(disk_of(s), p);
    (void)finish_sync(disk_of(s), 0);
}

static int disk_drop(struct store *s, struct span key)
{
    begin_sync(disk_of(s));
    observe_drop(disk_of(s)->machine, key);
    return finish_sync(disk_of(s), inner(s)->ops->drop(inner(s), key));
}

static int disk_state_put(struct store *s, const char *name, struct span value)
{
    begin_sync(disk_of(s));
    observe_state(disk_of(s)->machine, name, value);
    return finish_sync(disk_of(s), inner(s)->ops->state_put(inner(s), name, value));
}

static int disk_blocks_put_essential(struct store *s, const struct block *blocks, unsigned n,
                                     bool sync)
{
    struct disk *d = disk_of(s);

    vt_forbid_preemption();
    for (unsigned i = 0; i < n; i++) {
        remember_block(d, blocks[i].ref);
        observe_block_put(d->machine, &blocks[i]);
        if (d->inner->ops->blocks_put(d->inner, &blocks[i], 1, sync) < 0)
            abort();
    }
    vt_allow_preemption();
    if (!sync)
        return 0;
    begin_sync(d);
    return finish_sync(d, 0);
}

static int disk_blocks_put(struct store *s, const struct block *blocks, unsigned n, bool sync)
{
    uint64_t len = 0;

    for (unsigned i = 0; i < n; i++)
        len += blocks[i].bytes.len;
    return take_room(disk_of(s), len) ? disk_blocks_put_essential(s, blocks, n, sync) : -ENOSPC;
}

static int disk_blocks_drop(struct store *s, const struct block_ref *refs, unsigned n)
{
    int err;

    vt_forbid_preemption();
    for (unsigned i = 0; i < n; i++) {
        remember_block(disk_of(s), refs[i]);
        observe_block_drop(disk_of(s)->machine, refs[i]);
    }
    err = inner(s)->ops->blocks_drop(inner(s), refs, n);
    vt_allow_preemption();
    return err;
}

/* --- calls that pass through --- */

static int disk_get(struct store *s, struct span key, bool want_value, struct store_item *out)
{
    return inner(s)->ops->get(inner(s), key, want_value, out);
}

static int disk_expiries_list(struct store *s, struct span after, struct span before, unsigned cap,
                              struct buf *out)
{
    return inner(s)->ops->expiries_list(inner(s), after, before, cap, out);
}

static int disk_expiries_drop(struct store *s, struct span row)
{
    return inner(s)->ops->expiries_drop(inner(s), row);
}

static int disk_blocks_has(struct store *s, const struct block_ref *refs, unsigned n, bool *has)
{
    return inner(s)->ops->blocks_has(inner(s), refs, n, has);
}

static int disk_blocks_get(struct store *s, const struct block_ref *refs, unsigned n, uint8_t *out,
                           int *lens)
{
    return inner(s)->ops->blocks_get(inner(s), refs, n, out, lens);
}

static int disk_blocks_list(struct store *s, struct block_ref after, struct block_ref *out,
                            unsigned cap)
{
    return inner(s)->ops->blocks_list(inner(s), after, out, cap);
}

static int disk_iter_new(struct store *s, struct store_iter **out)
{
    return inner(s)->ops->iter_new(inner(s), out);
}

static int disk_state_get(struct store *s, const char *name, struct buf *out)
{
    return inner(s)->ops->state_get(inner(s), name, out);
}

static void disk_close(struct store *s)
{
    (void)s;
}

/* --- damage --- */

static bool damage_block(struct store *s)
{
    static uint8_t bytes[BLOCK_LEN_MAX];
    struct block_ref refs[CANDIDATES_MAX];
    int n = s->ops->blocks_list(s, BLOCK_HOLE, refs, CANDIDATES_MAX), len = 0;
    struct block block = {0};

    if (n > 0) {
        block.ref = refs[rng_below(&vt_rng, (uint64_t)n)];
        (void)s->ops->blocks_get(s, &block.ref, 1, bytes, &len);
    }
    if (len <= 0)
        return false;
    bytes[rng_below(&vt_rng, (uint64_t)len)] ^= 1;
    block.bytes = span_of(bytes, (size_t)len);
    return s->ops->blocks_put(s, &block, 1, true) == 0;
}

static bool damage_key(struct store *s, struct span key)
{
    struct store_item item = STORE_ITEM_NONE;
    struct buf value = {0};
    bool is_damaged;

    (void)s->ops->get(s, key, true, &item);
    buf_add_span(&value, value_span(item.value));
    if (value.len > 0)
        value.data[rng_below(&vt_rng, value.len)] ^= 1;
    is_damaged = value.len > 0 &&
                 s->ops->put(s, key, buf_span(&item.record), buf_span(&value), NULL, false) == 0;
    buf_fini(&value);
    store_item_fini(&item);
    return is_damaged;
}

bool disk_damage(struct disk *d)
{
    const struct store_ops *ops = d->inner->ops;
    bool is_damaged = rng_chance(&vt_rng, 500) && damage_block(d->inner);
    struct store_iter *it;

    if (is_damaged || ops->iter_new(d->inner, &it) < 0)
        return is_damaged;
    for (ops->iter_seek(it, span_str("\1")); !is_damaged && ops->iter_valid(it); ops->iter_next(it))
        is_damaged = rng_chance(&vt_rng, 100) && damage_key(d->inner, ops->iter_key(it));
    ops->iter_free(it);
    return is_damaged;
}

/* --- lifetime --- */

REPLACES(store_memory_open);
int __wrap_store_memory_open(struct store **out)
{
    *out = &disks[vt_process()->machine->number]->base;
    return 0;
}

struct store *disk_contents(const struct disk *d)
{
    return d->inner;
}

/* The memory store's other calls do not use their store. */
static void override(struct store_ops *ops)
{
    ops->get = disk_get;
    ops->put = disk_put;
    ops->put_many = disk_put_many;
    ops->put_essential = disk_put_essential;
    ops->reserve_lends = disk_reserve_lends;
    ops->file_begin = disk_file_begin;
    ops->drop = disk_drop;
    ops->expiries_list = disk_expiries_list;
    ops->expiries_drop = disk_expiries_drop;
    ops->blocks_put = disk_blocks_put;
    ops->blocks_put_essential = disk_blocks_put_essential;
    ops->blocks_drop = disk_blocks_drop;
    ops->blocks_has = disk_blocks_has;
    ops->blocks_get = disk_blocks_get;
    ops->blocks_list = disk_blocks_list;
    ops->iter_new = ops->view_new = disk_iter_new;
    ops->state_get = disk_state_get;
    ops->state_put = disk_state_put;
    ops->stats = disk_stats;
    ops->close = disk_close;
}

struct disk *disk_install(const struct vt_machine *m, uint64_t sync_us)
{
    struct disk *d = malloc(sizeof(*d));

    assert(d != NULL);
    *d = (struct disk){.base.ops = &d->ops, .machine = m, .sync_us = sync_us};
    disk_set_room(d, DISK_ROOM_AMPLE, DISK_RESERVE_LEN);
    if (__real_store_memory_open(&d->inner) < 0)
        abort();
    d->ops = *d->inner->ops;
    override(&d->ops);
    list_init(&d->unsynced);
    observe_new_disk(m);
    return disks[m->number] = d;
}
