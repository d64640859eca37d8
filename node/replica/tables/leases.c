/* leases.c - leases, pins and marks, by block id. A collision of marks only retains garbage. */
#include "node/replica/tables/leases.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/id_map.h"
#include "node/replica/tables/pieces.h"

#define LEASES_MAX (1u << 20)
#define RUN_MASK UINT64_C(63) /* the bits of a block id that select a bit in a word of marks */
#define NEVER UINT64_MAX

/* A lease is its expiry in microseconds, shifted above these flags. */
enum lease_flags {
    LEASE_STAGED = 1, /* part of a write in progress: a full disk does not revoke it */
    LEASE_SOLE = 2,   /* perhaps nothing else keeps the block: its end calls for a cycle */
    LEASE_HELD = 4,   /* a client has asked for it */
};
#define FLAG_BITS 3u

struct leases {
    struct clock *clock;
    uint64_t lease_us;
    struct sessions *sessions;

    pthread_mutex_t lock; /* protects all below */
    struct id_map table;
    size_t n_leases;
    struct pieces pieces;
    struct list pins;
    uint64_t grace_end_us; /* until then, clients may have leases that are not in the table */
    uint64_t garbage_us;   /* from then on there may be garbage */
    enum { MARKS_OFF, MARKS_ON, MARKS_LOST } marking;
    struct id_map marks; /* a bitmap for each run of block ids */
};

uint64_t block_id(struct block_ref ref)
{
    uint64_t place = ref.number[3] & RUN_MASK, run;

    ref.number[3] |= RUN_MASK;
    run = hash_xxh3(span_of(&ref, offsetof(struct block_ref, sum)));
    return UINT64_C(1) << 63 | (run & ~RUN_MASK) | place;
}

static uint64_t now_us(const struct leases *l)
{
    return l->clock->mono_us(l->clock);
}

int leases_new(struct clock *clock, uint64_t lease_us, uint64_t grace_us, struct sessions *sessions,
               struct leases **out)
{
    struct leases *l = calloc(1, sizeof(*l));

    if (l == NULL)
        return -ENOMEM;
    l->clock = clock;
    l->lease_us = lease_us;
    l->sessions = sessions;
    l->grace_end_us = now_us(l) + grace_us;
    pthread_mutex_init(&l->lock, NULL);
    list_init(&l->pins);
    *out = l;
    return 0;
}

void leases_free(struct leases *l)
{
    if (l == NULL)
        return;
    id_map_fini(&l->table);
    pieces_fini(&l->pieces);
    id_map_fini(&l->marks);
    pthread_mutex_destroy(&l->lock);
    free(l);
}

/* --- marks ------------------------------------------------------------------------------------ */

static bool is_marked_locked(const struct leases *l, uint64_t id)
{
    return id_map_get(&l->marks, id | RUN_MASK) >> (id & RUN_MASK) & 1;
}

static void mark_locked(struct leases *l, uint64_t id)
{
    uint64_t run = id | RUN_MASK, bit = UINT64_C(1) << (id & RUN_MASK);

    if (id_map_set(&l->marks, run, id_map_get(&l->marks, run) | bit) < 0)
        l->marking = MARKS_LOST;
}

static void mark_refs_locked(struct leases *l, struct span refs)
{
    for (unsigned i = 0; i < block_n_refs(refs); i++)
        mark_locked(l, block_id(block_ref_at(refs, i)));
}

static void collect_later_locked(struct leases *l)
{
    if (l->garbage_us == NEVER)
        l->garbage_us = now_us(l) + l->lease_us;
}

/* --- pins ------------------------------------------------------------------------------------- */

static void mark_pin_locked(struct leases *l, const struct pin *pin)
{
    mark_refs_locked(l, pin->refs);
    collect_later_locked(l); /* the request may fail, and leave nothing that names them */
}

void leases_pin(struct leases *l, struct pin *pin, struct span refs)
{
    pin->refs = refs;
    pthread_mutex_lock(&l->lock);
    list_insert(&l->pins, &pin->link);
    if (l->marking == MARKS_ON)
        mark_pin_locked(l, pin);
    pthread_mutex_unlock(&l->lock);
}

void leases_unpin(struct leases *l, struct pin *pin)
{
    pthread_mutex_lock(&l->lock);
    list_remove(&pin->link);
    pthread_mutex_unlock(&l->lock);
}

/* --- leases ----------------------------------------------------------------------------------- */

/* The lease gets `flags`, and keeps those of `kept` that it has. */
static void grant_locked(struct leases *l, struct block_ref ref, unsigned flags, unsigned kept)
{
    uint64_t id = block_id(ref), old = id_map_get(&l->table, id);
    uint64_t expiry_us = now_us(l) + l->lease_us;

    if (block_is_hole(ref))
        return;
    if (l->marking == MARKS_ON) {
        mark_locked(l, id);
        flags |= LEASE_SOLE;
    }
    if ((old == 0 && l->n_leases >= LEASES_MAX) ||
        id_map_set(&l->table, id, expiry_us << FLAG_BITS | flags | (old & kept)) < 0) {
        l->grace_end_us = expiry_us;
        collect_later_locked(l);
        return;
    }
    l->n_leases += old == 0;
}

static void commit_locked(struct leases *l, struct block_ref ref)
{
    uint64_t id = block_id(ref);

    if (id_map_get(&l->table, id) & LEASE_STAGED) {
        (void)id_map_set(&l->table, id, 0);
        pieces_remove(&l->pieces, id);
        l->n_leases--;
    }
}

/* Its writer may still read it, or try again, so only a full disk ends the lease early. */
static void release_piece_locked(void *arg, uint64_t id)
{
    struct leases *l = arg;
    uint64_t lease = id_map_get(&l->table, id);

    if (lease & LEASE_STAGED)
        (void)id_map_set(&l->table, id, (lease ^ LEASE_STAGED) | LEASE_HELD);
}

void leases_stage(struct leases *l, const struct block *blocks, unsigned n)
{
    pthread_mutex_lock(&l->lock);
    pieces_adopt(&l->pieces, blocks, n);
    for (const struct block *b = blocks; b < blocks + n; b++) {
        grant_locked(l, b->ref, LEASE_STAGED | LEASE_SOLE, 0);
        for (unsigned i = 0; b->ref.level > 0 && i < block_n_refs(b->bytes); i++)
            commit_locked(l, block_ref_at(b->bytes, i));
    }
    for (const struct block *b = blocks; b < blocks + n; b++) {
        uint64_t id = block_id(b->ref);

        if (id_map_get(&l->table, id) == 0)
            continue;
        sessions_note_use(l->sessions, id);
        pieces_add(&l->pieces, id, b->ref);
    }
    pthread_mutex_unlock(&l->lock);
}

void leases_commit(struct leases *l, struct block_ref root)
{
    sessions_note_use(l->sessions, block_id(root));
    pthread_mutex_lock(&l->lock);
    commit_locked(l, root);
    pieces_commit(&l->pieces, root, release_piece_locked, l);
    pthread_mutex_unlock(&l->lock);
}

void leases_retire(struct leases *l, struct block_ref root)
{
    pthread_mutex_lock(&l->lock);
    grant_locked(l, root, LEASE_SOLE, LEASE_HELD);
    pthread_mutex_unlock(&l->lock);
}

void leases_hold(struct leases *l, struct block_ref ref)
{
    sessions_note_use(l->sessions, block_id(ref));
    pthread_mutex_lock(&l->lock);
    grant_locked(l, ref, LEASE_HELD, LEASE_STAGED | LEASE_SOLE);
    pthread_mutex_unlock(&l->lock);
}

void leases_collect_later(struct leases *l)
{
    pthread_mutex_lock(&l->lock);
    collect_later_locked(l);
    pthread_mutex_unlock(&l->lock);
}

void leases_collect_now(struct leases *l)
{
    pthread_mutex_lock(&l->lock);
    l->garbage_us = 0;
    pthread_mutex_unlock(&l->lock);
}

size_t leases_count(struct leases *l)
{
    size_t n;

    pthread_mutex_lock(&l->lock);
    n = l->n_leases;
    pthread_mutex_unlock(&l->lock);
    return n;
}

/* --- for the collector ------------------------------------------------------------------------ */

void leases_expire(struct leases *l, enum disk_pressure pressure)
{
    uint64_t now = now_us(l);

    pthread_mutex_lock(&l->lock);
    if (pressure == DISK_FULL)
        l->grace_end_us = 0;
    for (size_t i = 0; i < l->table.cap; i++) {
        uint64_t lease = l->table.slots[i].value;
        bool revoked =
            !(lease & LEASE_STAGED) && pressure >= (lease & LEASE_HELD ? DISK_FULL : DISK_LOW);

        if (lease == 0 || (lease >> FLAG_BITS > now && !revoked))
            continue;
        if (pressure == DISK_OK && sessions_may_hold(l->sessions, l->table.slots[i].id))
            continue;
        if (lease & LEASE_SOLE)
            l->garbage_us = 0;
        l->table.slots[i].value = 0;
        pieces_remove(&l->pieces, l->table.slots[i].id);
        l->n_leases--;
    }
    if (l->n_leases < l->table.n_used / 4)
        (void)id_map_rehash(&l->table);
    pthread_mutex_unlock(&l->lock);
}

static void begin_cycle_locked(struct leases *l)
{
    l->garbage_us = NEVER;
    l->marking = MARKS_ON;
    for (size_t i = 0; i < l->table.cap; i++) {
        struct id_slot *lease = &l->table.slots[i];

        if (lease->value != 0) {
            lease->value |= LEASE_SOLE;
            mark_locked(l, lease->id);
        }
    }
    for (struct list *at = l->pins.next; at != &l->pins; at = at->next)
        mark_pin_locked(l, container_of(at, struct pin, link));
}

static bool want_cycle_locked(const struct leases *l)
{
    uint64_t now = now_us(l);

    return now >= l->garbage_us && now >= l->grace_end_us;
}

bool leases_want_cycle(struct leases *l)
{
    bool due;

    pthread_mutex_lock(&l->lock);
    due = want_cycle_locked(l);
    pthread_mutex_unlock(&l->lock);
    return due;
}

bool leases_begin_cycle(struct leases *l)
{
    bool due;

    pthread_mutex_lock(&l->lock);
    due = want_cycle_locked(l);
    if (due)
        begin_cycle_locked(l);
    pthread_mutex_unlock(&l->lock);
    return due;
}

void leases_end_cycle(struct leases *l)
{
    pthread_mutex_lock(&l->lock);
    l->marking = MARKS_OFF;
    id_map_fini(&l->marks);
    pthread_mutex_unlock(&l->lock);
}

void leases_mark(struct leases *l, struct span refs)
{
    pthread_mutex_lock(&l->lock);
    mark_refs_locked(l, refs);
    pthread_mutex_unlock(&l->lock);
}

int leases_sweep(struct leases *l, struct store *s, struct block_ref *refs, unsigned n)
{
    unsigned n_kept = 0;
    int err = 0;

    pthread_mutex_lock(&l->lock);
    for (unsigned i = 0; i < n; i++) {
        struct block_ref ref = refs[i];

        if (is_marked_locked(l, block_id(ref))) {
            refs[i] = refs[n_kept];
            refs[n_kept++] = ref;
        }
    }
    if (l->marking != MARKS_ON)
        err = -ENOMEM;
    else if (n_kept < n)
        err = s->ops->blocks_drop(s, refs + n_kept, n - n_kept);
    pthread_mutex_unlock(&l->lock);
    return err < 0 ? err : (int)n_kept;
}
