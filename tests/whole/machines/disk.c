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
#include "tests/whole/faults/triggers.h"
#include "tests/whole/invariants/changes.h"
#include "tests/whole/report/tally.h"
#include "tests/whole/sched/replaces.h"

#define STATES_MAX 32U
#define WALK_US 400U /* for a step over the blocks, so that requests meet a collection */

/* A block as it was before a change that is not synced yet. */
struct undo {
    struct list link;
    struct block_ref ref;
    uint8_t flags;
    int len; /* -ENOENT: it was absent */
    uint8_t bytes[];
};

struct disk {
    struct store base;
    struct store_ops ops;
    struct store *inner, *image;
    struct shelf *shelf, *image_shelf; /* of those */
    const char *state_names[STATES_MAX + 1];
    const struct vt_machine *machine;
    uint64_t sync_us, room, reserve_len;
    uint64_t lag_us, filled_us, stored_us;
    enum { DISK_WORKS, DISK_FAILS_NEXT_PUT, DISK_HAS_FAILED } health;
    struct buf failed_puts; /* the key, record, value and `keep` of each */
    struct list unsynced;   /* the newest last */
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

static struct span bytes_of(const struct shelved *b)
{
    return b->len >= 0 ? span_of(b->bytes, (size_t)b->len) : (struct span){0};
}

/* --- syncing --- */

static void remember_block(struct disk *d, struct block_ref ref)
{
    const struct shelved *b = shelf_get(d->shelf, ref);
    struct undo *u = malloc(sizeof(*u) + bytes_of(b).len);

    assert(u != NULL);
    *u = (struct undo){.ref = ref, .flags = b->flags, .len = b->len};
    memcpy(u->bytes, b->bytes, bytes_of(b).len);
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

void disk_set_lag(struct disk *d, uint64_t us)
{
    d->lag_us = us;
}

/* Passes on the result of a read, which may be outdated by then. */
static int lag(const struct disk *d, int result)
{
    if (d->lag_us != 0 && rng_chance(&vt_rng, 300))
        vt_sleep(rng_below(&vt_rng, d->lag_us));
    return result;
}

static void spend_half_a_sync(const struct disk *d)
{
    (void)lag(d, 0);
    vt_sleep(rng_between(&vt_rng, d->sync_us / 8, d->sync_us / 2));
}

/*
 * A change applies at one instant between these two, so a crash can lose it, or keep it
 * unacknowledged. As in RocksDB, nobody can read it before it is durable. False: the disk has
 * failed, and the sync is over.
 */
static bool begin_sync(struct disk *d)
{
    spend_half_a_sync(d);
    if (d->health == DISK_HAS_FAILED)
        return false;
    vt_forbid_preemption();
    forget_unsynced(d);
    return true;
}

static int finish_sync(const struct disk *d, int err)
{
    vt_allow_preemption();
    spend_half_a_sync(d);
    return err;
}

void disk_lose_power(struct disk *d)
{
    unsigned stop = rng_chance(&vt_rng, 500) ? 0 : 200; /* per mille, at each change */

    for (struct list *at = d->unsynced.prev; at != &d->unsynced && !rng_chance(&vt_rng, stop);
         at = at->prev) {
        const struct undo *u = container_of(at, struct undo, link);

        shelf_set(d->shelf, u->ref,
                  u->len >= 0 ? span_of(u->bytes, (size_t)u->len) : (struct span){0}, u->flags);
        observe_block_undo(d->machine, u->ref, u->len >= 0 && !(u->flags & IS_RETIRED));
        observe_pledge(d->machine, u->ref);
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

static void apply_put(struct disk *d, struct store_put *p)
{
    p->err = d->inner->ops->put(d->inner, p->key, p->record, p->value, p->file, p->keep);
    if (p->err == 0)
        observe_put(d->machine, p);
    d->stored_us = vt_now();
    trigger_note("a record is stored, of class", key_class_of(p->key));
}

static void fail_put(struct disk *d, struct store_put *p)
{
    if (p->file == NULL) { /* its caller discards a large value */
        buf_bytes32(&d->failed_puts, p->key);
        buf_bytes32(&d->failed_puts, p->record);
        buf_bytes32(&d->failed_puts, p->value);
        buf_u8(&d->failed_puts, p->keep);
    }
    d->health = DISK_HAS_FAILED;
    p->err = -EIO;
}

/* Stores those that have no error yet. */
static void sync_puts(struct disk *d, struct store_put *const *puts, unsigned n)
{
    if (!begin_sync(d)) {
        for (unsigned i = 0; i < n; i++)
            puts[i]->err = -EIO;
        return;
    }
    for (unsigned i = 0; i < n; i++)
        if (puts[i]->err == 0)
            (d->health == DISK_WORKS ? apply_put : fail_put)(d, puts[i]);
    (void)finish_sync(d, 0);
}

static void disk_put_many(struct store *s, struct store_put *const *puts, unsigned n)
{
    struct disk *d = disk_of(s);
    bool does_any_fit = false;

    for (unsigned i = 0; i < n; i++) {
        puts[i]->err = take_room(d, store_find_room_for(d->inner, puts[i])) ? 0 : -ENOSPC;
        does_any_fit |= puts[i]->err == 0;
    }
    if (does_any_fit)
        sync_puts(d, puts, n);
}

static int disk_put(struct store *s, struct span key, struct span record, struct span value,
                    struct store_file *file, bool keep)
{
    struct store_put p = {key, record, value, file, .keep = keep};

    disk_put_many(s, (struct store_put *[]){&p}, 1);
    return p.err;
}

static void disk_put_essential(struct store *s, struct store_put *p)
{
    p->err = 0;
    sync_puts(disk_of(s), &p, 1);
}

static int disk_drop(struct store *s, struct span key)
{
    struct disk *d = disk_of(s);

    if (!begin_sync(d))
        return -EIO;
    observe_drop(d->machine, key);
    trigger_note("a record is dropped, of class", key_class_of(key));
    return finish_sync(d, d->inner->ops->drop(d->inner, key));
}

/* The names are the product's string constants. */
static int disk_state_put(struct store *s, const char *name, struct span value)
{
    struct disk *d = disk_of(s);
    unsigned i = 0;

    if (!begin_sync(d))
        return -EIO;
    while (d->state_names[i] != NULL && strcmp(d->state_names[i], name) != 0)
        i++;
    assert(i < STATES_MAX);
    d->state_names[i] = name;
    observe_state(d->machine, name, value);
    trigger_note(name, 0);
    return finish_sync(d, d->inner->ops->state_put(d->inner, name, value));
}

static int disk_blocks_put_essential(struct store *s, const struct block *blocks, unsigned n,
                                     bool sync)
{
    struct disk *d = disk_of(s);

    if (d->health == DISK_HAS_FAILED)
        return -EIO;
    trigger_note("blocks are stored", sync);
    vt_forbid_preemption();
    for (unsigned i = 0; i < n; i++) {
        uint8_t flags = shelf_flags(d->shelf, blocks[i].ref);

        remember_block(d, blocks[i].ref);
        observe_block_put(d->machine, &blocks[i]);
        d->shelf->counts.n_revivals += flags_revive(flags);
        shelf_set(d->shelf, blocks[i].ref, blocks[i].bytes, flags_after_put(flags));
        observe_pledge(d->machine, blocks[i].ref);
    }
    shelf_queue_add(d->shelf, blocks, n);
    vt_allow_preemption();
    if (!sync)
        return 0;
    return begin_sync(d) ? finish_sync(d, 0) : -EIO;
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
    struct disk *d = disk_of(s);

    if (d->health == DISK_HAS_FAILED)
        return -EIO;
    trigger_note("blocks are dropped", 0);
    vt_forbid_preemption();
    for (unsigned i = 0; i < n; i++) {
        const struct shelved *b;
        uint8_t flags;

        remember_block(d, refs[i]);
        observe_block_drop(d->machine, refs[i]);
        b = shelf_get(d->shelf, refs[i]);
        flags = flags_after_drop(b->flags);
        d->shelf->counts.n_retirements += flags != 0;
        shelf_set(d->shelf, refs[i], flags != 0 ? bytes_of(b) : (struct span){0}, flags);
        observe_pledge(d->machine, refs[i]);
    }
    vt_allow_preemption();
    return 0;
}

/* --- parity --- */

static struct shelf *shelf_of(struct store *s)
{
    return disk_of(s)->shelf;
}

static int disk_states(struct store *s, const struct block_ref *refs, unsigned n, bool pledges,
                       uint8_t *out)
{
    struct disk *d = disk_of(s);

    trigger_note("pledges are told", pledges);
    if (!begin_sync(d))
        return -EIO;
    for (unsigned i = 0; i < n; i++) {
        const struct shelved *b = shelf_get(d->shelf, refs[i]);

        out[i] = pledge_state_of(b->flags, bytes_of(b).len);
        d->shelf->counts.n_revivals += pledges && flags_revive(b->flags);
        if (pledges && out[i] == PLEDGE_NONE) {
            shelf_set(d->shelf, refs[i], bytes_of(b), IS_PLEDGED);
            out[i] = PLEDGE_IN_USE;
            d->stored_us = vt_now();
        }
    }
    return finish_sync(d, 0);
}

static int disk_get_with_retired(struct store *s, const struct block_ref *refs, unsigned n,
                                 uint8_t *out, int *lens)
{
    vt_forbid_preemption();
    for (unsigned i = 0; i < n; i++) {
        const struct shelved *b = shelf_get(shelf_of(s), refs[i]);

        lens[i] = b->len;
        out = mempcpy(out, b->bytes, bytes_of(b).len);
    }
    vt_allow_preemption();
    return 0;
}

static int disk_list_retired(struct store *s, struct block_ref after, struct block_ref *out,
                             unsigned cap)
{
    return lag(disk_of(s), inner(s)->ops->blocks_list(shelf_of(s)->retired, after, out, cap));
}

static int disk_list_shards(struct store *s, struct block_ref after, struct block_ref *out,
                            unsigned cap)
{
    return lag(disk_of(s), shelf_list_shards(shelf_of(s), after, out, cap));
}

static int disk_replace(struct store *s, const struct block *shards, unsigned n,
                        uint64_t n_revivals)
{
    struct disk *d = disk_of(s);
    int err = 0;

    trigger_note("blocks are sharded", 0);
    if (!begin_sync(d))
        return -EIO;
    for (unsigned i = 0; i < n; i++)
        if (d->shelf->counts.n_revivals != n_revivals ||
            !flags_allow_replace(shelf_flags(d->shelf, shards[i].ref)))
            err = -EAGAIN;
    for (unsigned i = 0; err == 0 && i < n; i++) {
        observe_shard(shards[i].ref);
        shelf_set(d->shelf, shards[i].ref, shards[i].bytes, IS_PLEDGED | IS_SHARD);
        observe_pledge(d->machine, shards[i].ref);
    }
    tally_add(TOPIC_WORLD, "shards", err == 0);
    return finish_sync(d, err);
}

static int disk_release(struct store *s, const struct block_ref *refs, unsigned n,
                        uint64_t n_revivals)
{
    struct disk *d = disk_of(s);

    trigger_note("blocks are released", 0);
    if (!begin_sync(d))
        return -EIO;
    if (d->shelf->counts.n_revivals != n_revivals)
        return finish_sync(d, -EAGAIN);
    for (unsigned i = 0; i < n; i++) {
        if (shelf_flags(d->shelf, refs[i]) & IS_RETIRED)
            shelf_set(d->shelf, refs[i], (struct span){0}, 0);
        observe_pledge(d->machine, refs[i]);
    }
    tally_add(TOPIC_WORLD, "released blocks", 1);
    d->stored_us = vt_now();
    return finish_sync(d, 0);
}

static int disk_queue_follow(struct store *s, bool is_wanted)
{
    vt_forbid_preemption();
    shelf_queue_follow(shelf_of(s), is_wanted);
    vt_allow_preemption();
    return 0;
}

static int disk_queue_next(struct store *s, struct queue_place *at)
{
    return shelf_queue_next(shelf_of(s), at);
}

static int disk_queue_blocks(struct store *s, struct queue_place at, struct buf *out)
{
    vt_forbid_preemption();
    shelf_queue_blocks(shelf_of(s), at, out);
    vt_allow_preemption();
    return lag(disk_of(s), 0);
}

static int disk_queue_remove(struct store *s, const struct queue_place *places, unsigned n)
{
    if (!begin_sync(disk_of(s)))
        return -EIO;
    for (unsigned i = 0; i < n; i++)
        shelf_queue_remove(shelf_of(s), places[i]);
    return finish_sync(disk_of(s), 0);
}

static bool disk_syncs_always(struct store *)
{
    return true;
}

static struct pledge_totals disk_totals(struct store *s)
{
    return shelf_of(s)->totals;
}

static struct pledge_counts disk_counts(struct store *s)
{
    return shelf_of(s)->counts;
}

static const struct pledge_ops pledge_ops = {
    disk_states,       disk_get_with_retired, disk_list_retired, disk_list_shards,
    disk_replace,      disk_release,          disk_queue_follow, disk_queue_next,
    disk_queue_blocks, disk_queue_remove,     disk_syncs_always, disk_totals,
    disk_counts,
};

/* --- failures --- */

void disk_fail(struct disk *d)
{
    d->health = DISK_FAILS_NEXT_PUT;
}

static int disk_probe(struct store *s)
{
    return disk_of(s)->health == DISK_HAS_FAILED ? -EIO : 0;
}

void disk_reopen(struct disk *d)
{
    bool were_logged = rng_chance(&vt_rng, 700);

    for (struct cursor c = cursor_of(buf_span(&d->failed_puts));
         were_logged && cursor_left(&c) > 0;) {
        struct store_put p = {.key = cursor_bytes32(&c)};

        p.record = cursor_bytes32(&c);
        p.value = cursor_bytes32(&c);
        p.keep = cursor_u8(&c);
        apply_put(d, &p);
    }
    buf_fini(&d->failed_puts);
    d->health = DISK_WORKS;
}

/* --- calls that pass through --- */

static int disk_get(struct store *s, struct span key, bool want_value, struct store_item *out)
{
    return lag(disk_of(s), inner(s)->ops->get(inner(s), key, want_value, out));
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
    return lag(disk_of(s), inner(s)->ops->blocks_has(inner(s), refs, n, has));
}

static int disk_blocks_get(struct store *s, const struct block_ref *refs, unsigned n, uint8_t *out,
                           int *lens)
{
    return inner(s)->ops->blocks_get(inner(s), refs, n, out, lens);
}

static int disk_blocks_list(struct store *s, struct block_ref after, struct block_ref *out,
                            unsigned cap)
{
    vt_sleep(rng_below(&vt_rng, WALK_US));
    return lag(disk_of(s), inner(s)->ops->blocks_list(inner(s), after, out, cap));
}

static int disk_iter_new(struct store *s, struct store_iter **out)
{
    return lag(disk_of(s), inner(s)->ops->iter_new(inner(s), out));
}

static int disk_state_get(struct store *s, const char *name, struct buf *out)
{
    return inner(s)->ops->state_get(inner(s), name, out);
}

static void disk_close(struct store *s)
{
    (void)s;
}

/* --- images --- */

static struct store_file *copy_large(struct store_reader *from, struct store *to)
{
    uint8_t *bytes = malloc(from->size);
    struct store_file *file;

    if (bytes == NULL || from->ops->read(from, bytes, from->size, 0) < 0 ||
        to->ops->file_begin(to, from->size, &file) < 0 ||
        to->ops->file_write(file, span_of(bytes, from->size)) < 0 || to->ops->file_finish(file) < 0)
        abort();
    free(bytes);
    return file;
}

static void copy_keys(struct store *from, struct store *to)
{
    const struct store_ops *ops = from->ops;
    struct store_iter *it;

    if (ops->iter_new(from, &it) < 0)
        abort();
    for (ops->iter_seek(it, span_str("")); ops->iter_valid(it); ops->iter_next(it)) {
        struct store_item item = STORE_ITEM_NONE;

        if (ops->get(from, ops->iter_key(it), true, &item) < 0 ||
            ops->put(to, ops->iter_key(it), ops->iter_record(it), value_span(item.value),
                     item.large != NULL ? copy_large(item.large, to) : NULL, false) < 0)
            abort();
        store_item_fini(&item);
    }
    ops->iter_free(it);
}

REPLACES(store_memory_open);

static struct shelf *new_shelf(struct store *in_use)
{
    struct shelf *s = malloc(sizeof(*s));

    assert(s != NULL);
    shelf_init(s, in_use);
    return s;
}

void disk_take_image(struct disk *d)
{
    if (d->image != NULL)
        d->image->ops->close(d->image);
    if (__real_store_memory_open(&d->image) < 0)
        abort();
    copy_keys(d->inner, d->image);
    d->image_shelf = new_shelf(d->image);
    shelf_copy(d->image_shelf, d->shelf);
    for (const char *const *name = d->state_names; *name != NULL; name++) {
        struct buf value = {0};

        if (d->inner->ops->state_get(d->inner, *name, &value) == 0)
            (void)d->image->ops->state_put(d->image, *name, buf_span(&value));
        buf_fini(&value);
    }
    observe_image(d->machine);
}

void disk_revert(struct disk *d)
{
    forget_unsynced(d);
    d->inner = d->image;
    d->shelf = d->image_shelf;
    d->image = NULL;
    d->lag_us = 0;
    disk_set_room(d, DISK_ROOM_AMPLE, DISK_RESERVE_LEN);
    disks[d->machine->number] = d;
    observe_revert(d->machine);
    observe_shelf(d->machine, d->shelf);
}

uint64_t disk_stored_us(const struct disk *d)
{
    return d->stored_us;
}

uint64_t disk_incarnation(const struct disk *d)
{
    struct buf value = {0};
    struct cursor c;
    uint64_t incarnation;

    (void)d->inner->ops->state_get(d->inner, "incarnation", &value);
    c = cursor_of(buf_span(&value));
    incarnation = cursor_u64(&c);
    buf_fini(&value);
    return incarnation;
}

/* --- lifetime --- */

int __wrap_store_memory_open(struct store **out)
{
    *out = &disks[vt_process()->machine->number]->base;
    (*out)->features_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER; /* a crash may hold it */
    (*out)->compresses = rng_chance(&vt_rng, 850); /* as if --compress were given at each start */
    return 0;
}

struct store *disk_contents(const struct disk *d)
{
    return d->inner;
}

const struct shelf *disk_shelf(const struct disk *d)
{
    return d->shelf;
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
    ops->probe = disk_probe;
    ops->stats = disk_stats;
    ops->close = disk_close;
}

struct disk *disk_install(const struct vt_machine *m, uint64_t sync_us)
{
    struct disk *d = malloc(sizeof(*d));

    assert(d != NULL);
    *d = (struct disk){
        .base = {.ops = &d->ops, .pledges = &pledge_ops}, .machine = m, .sync_us = sync_us};
    disk_set_room(d, DISK_ROOM_AMPLE, DISK_RESERVE_LEN);
    if (__real_store_memory_open(&d->inner) < 0)
        abort();
    d->shelf = new_shelf(d->inner);
    d->ops = *d->inner->ops;
    override(&d->ops);
    list_init(&d->unsynced);
    observe_new_disk(m);
    observe_shelf(m, d->shelf);
    return disks[m->number] = d;
}
