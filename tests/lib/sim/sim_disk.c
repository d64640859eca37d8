/*
 * sim_disk.c - a store that outlives the processes that use it, and everything that can happen to
 * it. The data is in the memory store.
 *
 *   a put fails          for lack of space; or together with all later ones until the next start,
 *                        and then it may turn out to be stored all the same
 *   a full disk          refuses values, blocks and new live keys, until it is emptied
 *   a crash in a write   done, not done, or torn: nobody was told that it was done
 *   a power loss         the newest of the writes that were not synced are gone
 *   damage               a bit has flipped or a block is gone, and nobody is told
 *   a new disk           everything is gone
 *   a copy               for a node that is reverted to it later
 */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/lib/sim/sim.h"
#include "tests/lib/sim/sim_trees.h"

/* All of a key at one moment. record empty: it was absent. */
struct copy {
    struct buf key, record, value;
};

/* What was there before a put or drop that may still be lost. */
struct unsynced {
    uint64_t at_us;
    struct block_ref block; /* a hole: a key was changed; else only before.value is set */
    struct copy before;
};

struct sim_disk {
    struct store store;
    struct store *inner;
    struct sim *sim;
    bool broken; /* a put failed: so do all until the next start */
    bool full;
    bool dead;   /* no process uses it: what is left of the last one cannot write */
    /*
     * The put that failed but is on the disk all the same. Nobody sees it before the next start, as
     * with a log that was written but not synced.
     */
    bool hides, hidden_keeps;
    struct copy hidden;
    struct timer *trap;   /* the next write ends the process and arms this */
    bool trap_tears;      /* that write may be torn */
    struct unsynced *log; /* oldest first */
    size_t n_log, log_cap;
    struct buf lost; /* references of the blocks that damage has removed */
    bool changed;    /* since closure was checked */
    struct buf state_names; /* each ends with a NUL */
    bool has_stats;
    struct store_stats stats;
};

/* A node counts its disk as full for 10 s after a refused write, by a clock that may drift. */
#define FULL_FOR_US 11000000u

static int refuse_as_full(struct sim_disk *d)
{
    d->sim->full_until_us = d->sim->now_us + FULL_FOR_US;
    return -ENOSPC;
}

static struct sim_disk *disk_of(struct store *s)
{
    return container_of(s, struct sim_disk, store);
}

static void note_change(struct sim_disk *d)
{
    d->changed = true;
    d->has_stats = false;
}

/* --- copies ---------------------------------------------------------------------------------- */

static void copy_fini(struct copy *c)
{
    buf_fini(&c->key);
    buf_fini(&c->record);
    buf_fini(&c->value);
}

static void copy_file(struct store_reader *r, struct buf *out)
{
    uint8_t *room = buf_reserve(out, (size_t)r->size);
    int err = room == NULL ? -ENOMEM : r->ops->read(r, room, (size_t)r->size, 0);

    assert(err == 0);
    out->len += (size_t)r->size;
}

static struct copy copy_take(struct sim_disk *d, struct span key)
{
    struct store_item item = STORE_ITEM_NONE;
    struct copy c = {{0}, {0}, {0}};
    int err = d->inner->ops->get(d->inner, key, true, &item);

    assert(err == 0);
    buf_add_span(&c.key, key);
    buf_add_span(&c.record, buf_span(&item.record));
    if (item.large != NULL)
        copy_file(item.large, &c.value);
    else
        buf_add_span(&c.value, value_span(item.value));
    store_item_fini(&item);
    return c;
}

static void inner_put(struct sim_disk *d, struct span key, struct span record, struct span value,
                      bool keep)
{
    const struct store_ops *ops = d->inner->ops;
    struct store_file *file = NULL;
    int err = 0;

    if (value.len > INLINE_VALUE_MAX) {
        err = ops->file_begin(d->inner, value.len, &file);
        if (err == 0)
            err = ops->file_write(file, value);
        value = span_of(NULL, 0);
    }
    if (err == 0)
        err = ops->put(d->inner, key, record, value, file, keep);
    assert(err == 0);
}

static void copy_put_back(struct sim_disk *d, const struct copy *c)
{
    if (c->record.len == 0)
        (void)d->inner->ops->drop(d->inner, buf_span(&c->key));
    else
        inner_put(d, buf_span(&c->key), buf_span(&c->record), buf_span(&c->value), false);
}

static void flip(struct sim *s, struct buf *bytes)
{
    bytes->data[rng_below(&s->rng, bytes->len)] ^= (uint8_t)(1u << rng_below(&s->rng, 8));
}

static void damage_flat(struct sim_disk *d, struct span key)
{
    struct copy c = copy_take(d, key);

    if (c.record.len == 0)
        goto out;
    flip(d->sim, c.value.len > 0 && rng_chance(&d->sim->rng, 500) ? &c.value : &c.record);
    copy_put_back(d, &c);
out:
    copy_fini(&c);
}

/* No bytes: drops the block. */
static void inner_set_block(struct sim_disk *d, struct block_ref ref, struct span bytes)
{
    struct block block = {.ref = ref, .bytes = bytes};
    int err = bytes.len > 0 ? d->inner->ops->blocks_put(d->inner, &block, 1, false)
                            : d->inner->ops->blocks_drop(d->inner, &ref, 1);

    assert(err == 0);
    note_change(d);
}

/* --- what was not synced --------------------------------------------------------------------- */

static void log_forget(struct sim_disk *d, size_t n)
{
    for (size_t i = 0; i < n; i++)
        copy_fini(&d->log[i].before);
    if (n > 0)
        memmove(d->log, d->log + n, (d->n_log - n) * sizeof *d->log);
    d->n_log -= n;
}

static struct unsynced *log_append(struct sim_disk *d)
{
    uint64_t now = d->sim->now_us, sync_us = d->sim->opts.sync_us;
    size_t n_old = 0;

    while (sync_us > 0 && n_old < d->n_log && d->log[n_old].at_us + sync_us < now)
        n_old++;
    log_forget(d, n_old);
    if (d->n_log == d->log_cap) {
        d->log_cap = d->log_cap == 0 ? 16 : 2 * d->log_cap;
        d->log = realloc(d->log, d->log_cap * sizeof *d->log);
        assert(d->log != NULL);
    }
    d->log[d->n_log] = (struct unsynced){.at_us = now};
    return &d->log[d->n_log++];
}

/* Notes what a change replaces, so that it can be lost; or syncs all earlier changes with it. */
static void log_note(struct sim_disk *d, struct span key)
{
    note_change(d);
    if (d->sim->opts.sync_us == 0)
        log_forget(d, d->n_log);
    else
        log_append(d)->before = copy_take(d, key);
}

/* Returns how many of the unsynced changes survive a power loss. */
static size_t draw_survivors(struct sim_disk *d)
{
    uint64_t sync_us = d->sim->opts.sync_us, synced_us;
    size_t n = d->n_log;

    if (sync_us == 0)
        return n > 0 ? rng_below(&d->sim->rng, n) : 0;
    synced_us = d->sim->now_us - rng_below(&d->sim->rng, sync_us + 1);
    while (n > 0 && d->log[n - 1].at_us >= synced_us)
        n--;
    return n;
}

void sim_disk_lose_power(struct sim_disk *d)
{
    size_t n_survivors = draw_survivors(d);

    while (d->n_log > n_survivors) {
        struct unsynced *u = &d->log[--d->n_log];

        if (block_is_hole(u->block))
            copy_put_back(d, &u->before);
        else
            inner_set_block(d, u->block, buf_span(&u->before.value));
        copy_fini(&u->before);
    }
    log_forget(d, d->n_log);
}

/* --- writing --------------------------------------------------------------------------------- */

static void hide(struct sim_disk *d, struct span key, struct span record, struct span value,
                 bool keep)
{
    log_forget(d, d->n_log); /* it cannot survive without earlier changes */
    d->hides = true;
    d->hidden_keeps = keep;
    buf_add_span(&d->hidden.key, key);
    buf_add_span(&d->hidden.record, record);
    buf_add_span(&d->hidden.value, value);
}

/* The process dies while it writes. True: the write is done. */
static bool spring_trap(struct sim_disk *d)
{
    struct timer *t = d->trap;

    d->trap = NULL;
    d->dead = true;
    sim_timer_set(d->sim, t, 0, NULL);
    return rng_chance(&d->sim->rng, 500);
}

static int put_in_trap(struct sim_disk *d, struct span key, struct span record, struct span value,
                       struct store_file *file, bool keep)
{
    bool tears = d->trap_tears, done = spring_trap(d);

    if (tears && file == NULL && rng_chance(&d->sim->rng, 500)) {
        inner_put(d, key, record, value, keep);
        damage_flat(d, key);
        buf_bytes16(&d->sim->torn_keys, key);
        return -EIO;
    }
    return done ? d->inner->ops->put(d->inner, key, record, value, file, keep) : -EIO;
}

/* As the store on disk decides it. Large values are refused at their beginning. */
static bool takes_room(struct sim_disk *d, struct span key, struct span record, struct span value)
{
    struct record rec;

    if (store_key_is_essential(key))
        return false;
    return value.len > 0 || (ballot_is_none(sim_disk_version(d, key)) &&
                             record_decode(record, key, &rec) == 0 && record_is_live(&rec));
}

static int disk_put(struct store *s, struct span key, struct span record, struct span value,
                    struct store_file *file, bool keep)
{
    struct sim_disk *d = disk_of(s);
    const struct sim_opts *opts = &d->sim->opts;
    unsigned fate = (unsigned)rng_below(&d->sim->rng, 1000);

    if (d->broken || d->dead)
        return -EIO;
    if (fate < opts->lies.skip_put) {
        d->inner->ops->file_abort(file);
        return 0;
    }
    if (fate < opts->fail_put / 2 || (d->full && takes_room(d, key, record, value)))
        return refuse_as_full(d);
    if (fate < opts->fail_put) {
        d->broken = true;
        if (file == NULL && rng_chance(&d->sim->rng, 500))
            hide(d, key, record, value, keep); /* else it was not stored */
        return -EIO;
    }
    log_note(d, key);
    if (d->trap != NULL)
        return put_in_trap(d, key, record, value, file, keep);
    return d->inner->ops->put(d->inner, key, record, value, file, keep);
}

static int disk_drop(struct store *s, struct span key)
{
    struct sim_disk *d = disk_of(s);

    if (d->broken || d->dead || (d->trap != NULL && !spring_trap(d)))
        return -EIO;
    log_note(d, key);
    return d->inner->ops->drop(d->inner, key);
}

static void note_state_name(struct sim_disk *d, const char *name)
{
    const char *names = (const char *)d->state_names.data;

    for (size_t at = 0; at < d->state_names.len; at += strlen(names + at) + 1)
        if (strcmp(names + at, name) == 0)
            return;
    buf_add(&d->state_names, name, strlen(name) + 1);
}

/* Always synced, and with it everything that was written before. */
static int disk_state_put(struct store *s, const char *name, struct span value)
{
    struct sim_disk *d = disk_of(s);

    if (d->broken || d->dead || (d->trap != NULL && !spring_trap(d)))
        return -EIO;
    log_forget(d, d->n_log);
    note_state_name(d, name);
    return d->inner->ops->state_put(d->inner, name, value);
}

/* --- blocks ---------------------------------------------------------------------------------- */

/* Returns the result of a call that changes *n blocks, and reduces *n to those that take effect. */
static int draw_blocks_result(struct sim_disk *d, unsigned *n)
{
    struct rng *rng = &d->sim->rng;

    if (d->broken || d->dead) {
        *n = 0;
        return -EIO;
    }
    if (d->trap != NULL)
        (void)spring_trap(d);
    else if (rng_chance(rng, d->sim->opts.fail_put))
        d->broken = rng_chance(rng, 500);
    else
        return 0;
    *n = (unsigned)rng_between(rng, 0, *n);
    return d->broken || d->dead ? -EIO : refuse_as_full(d);
}

static void change_block(struct sim_disk *d, struct block_ref ref, struct span bytes)
{
    struct unsynced *u = log_append(d);

    u->block = ref;
    if (!sim_block_read(d->inner, ref, &u->before.value) || !d->sim->opts.lies.keep_blocks)
        inner_set_block(d, ref, bytes);
}

static int disk_blocks_put(struct store *s, const struct block *blocks, unsigned n, bool sync)
{
    struct sim_disk *d = disk_of(s);
    int err;

    if (d->full && n > 0)
        return refuse_as_full(d);
    err = draw_blocks_result(d, &n);
    for (unsigned i = 0; i < n; i++)
        change_block(d, blocks[i].ref, blocks[i].bytes);
    if (err == 0 && sync && d->sim->opts.sync_us == 0)
        log_forget(d, d->n_log);
    return err;
}

static int disk_blocks_drop(struct store *s, const struct block_ref *refs, unsigned n)
{
    struct sim_disk *d = disk_of(s);
    int err = draw_blocks_result(d, &n);

    for (unsigned i = 0; i < n; i++)
        change_block(d, refs[i], span_of(NULL, 0));
    d->sim->n_blocks_dropped += n;
    return err;
}

static int disk_blocks_has(struct store *s, const struct block_ref *refs, unsigned n, bool *has)
{
    struct store *inner = disk_of(s)->inner;

    if (!disk_of(s)->sim->opts.lies.claim_blocks)
        return inner->ops->blocks_has(inner, refs, n, has);
    for (unsigned i = 0; i < n; i++)
        has[i] = true;
    return 0;
}

static int disk_blocks_get(struct store *s, const struct block_ref *refs, unsigned n, uint8_t *out,
                           int *lens)
{
    struct store *inner = disk_of(s)->inner;

    return inner->ops->blocks_get(inner, refs, n, out, lens);
}

static int disk_blocks_list(struct store *s, struct block_ref after, struct block_ref *out,
                            unsigned cap)
{
    struct store *inner = disk_of(s)->inner;

    return inner->ops->blocks_list(inner, after, out, cap);
}

/* --- reading --------------------------------------------------------------------------------- */

static int disk_get(struct store *s, struct span key, bool want_value, struct store_item *out)
{
    struct sim_disk *d = disk_of(s);

    if (d->sim->opts.lies.hide_damage && !sim_disk_intact(d, key)) {
        *out = STORE_ITEM_NONE;
        return 0;
    }
    return d->inner->ops->get(d->inner, key, want_value, out);
}

static int disk_file_begin(struct store *s, uint64_t size, struct store_file **out)
{
    struct store *inner = disk_of(s)->inner;

    if (disk_of(s)->full)
        return refuse_as_full(disk_of(s));
    return inner->ops->file_begin(inner, size, out);
}

static int disk_iter_new(struct store *s, struct store_iter **out)
{
    struct store *inner = disk_of(s)->inner;

    return inner->ops->iter_new(inner, out);
}

static int disk_state_get(struct store *s, const char *name, struct buf *out)
{
    struct store *inner = disk_of(s)->inner;

    return inner->ops->state_get(inner, name, out);
}

/* The machine's free space must not make two runs differ, and is slow to look up. */
static int disk_stats(struct store *s, struct store_stats *out)
{
    struct sim_disk *d = disk_of(s);
    const struct store_ops *ops = d->inner->ops;
    struct store_iter *it;

    if (!d->has_stats && ops->iter_new(d->inner, &it) == 0) {
        d->stats = (struct store_stats){
            .disk_free = 1ull << 40, .disk_room = 1ull << 40, .disk_total = 1ull << 40};
        for (ops->iter_seek(it, span_of(NULL, 0)); ops->iter_valid(it); ops->iter_next(it)) {
            d->stats.n_keys++;
            d->stats.n_bytes += ops->iter_record(it).len;
        }
        ops->iter_free(it);
        d->has_stats = true;
    }
    *out = d->stats;
    if (d->full)
        out->disk_room = 0;
    return 0;
}

static int disk_expiries_list(struct store *s, struct span after, struct span before, unsigned cap,
                              struct buf *out)
{
    struct store *inner = disk_of(s)->inner;

    return inner->ops->expiries_list(inner, after, before, cap, out);
}

static int disk_expiries_drop(struct store *s, struct span row)
{
    struct store *inner = disk_of(s)->inner;

    return inner->ops->expiries_drop(inner, row);
}

static int disk_probe(struct store *s)
{
    return disk_of(s)->broken || disk_of(s)->dead ? -EIO : 0;
}

static void disk_close(struct store *s)
{
    (void)s; /* the disk stays; sim_disk_free() ends it */
}

/* --- damage ---------------------------------------------------------------------------------- */

static void damage_tree(struct sim_disk *d, struct block_ref root)
{
    struct buf refs = {0}, bytes = {0};
    struct block_ref ref;

    (void)sim_tree_collect(d->inner, root, &refs);
    ref = block_ref_at(buf_span(&refs),
                       (unsigned)rng_below(&d->sim->rng, block_n_refs(buf_span(&refs))));
    if (rng_chance(&d->sim->rng, 750) && sim_block_read(d->inner, ref, &bytes))
        flip(d->sim, &bytes);
    else
        block_ref_encode(&d->lost, ref);
    inner_set_block(d, ref, buf_span(&bytes));
    buf_fini(&refs);
    buf_fini(&bytes);
}

void sim_disk_damage(struct sim_disk *d, struct span key)
{
    struct record_copy c = {0};

    if (sim_disk_get(d, key, &c, NULL) && !block_is_hole(c.rec.root) &&
        rng_chance(&d->sim->rng, 750))
        damage_tree(d, c.rec.root);
    else
        damage_flat(d, key);
    record_copy_fini(&c);
}

static void collect_blocks(struct sim_disk *d, struct span key, struct buf *refs)
{
    struct record_copy c = {0};

    if (sim_disk_get(d, key, &c, NULL) && !block_is_hole(c.rec.root))
        (void)sim_tree_collect(d->inner, c.rec.root, refs);
    record_copy_fini(&c);
}

bool sim_disk_shares_blocks(struct sim_disk *d, struct span a, struct span b)
{
    struct buf of_a = {0}, of_b = {0};
    bool shares = false;

    collect_blocks(d, a, &of_a);
    if (of_a.len > 0)
        collect_blocks(d, b, &of_b);
    for (unsigned i = 0; !shares && i < block_n_refs(buf_span(&of_b)); i++)
        shares = sim_refs_contain(buf_span(&of_a), block_ref_at(buf_span(&of_b), i));
    buf_fini(&of_a);
    buf_fini(&of_b);
    return shares;
}

bool sim_disk_closed(struct sim_disk *d, struct err *why)
{
    if (!d->changed)
        return true;
    d->changed = false;
    return sim_trees_closed(d->inner, buf_span(&d->lost), why);
}

bool sim_disk_intact(struct sim_disk *d, struct span key)
{
    struct copy c = copy_take(d, key);
    struct record rec = {.version = BALLOT_NONE};
    bool intact = c.record.len == 0 || record_decode(buf_span(&c.record), key, &rec) == 0;
    struct buf refs = {0};

    if (intact && record_is_tree(&rec))
        intact = sim_tree_collect(d->inner, rec.root, &refs);
    else if (intact && record_is_live(&rec))
        intact = c.value.len == rec.size && record_verify(&rec, 0, buf_span(&c.value)) == 0;
    buf_fini(&refs);
    copy_fini(&c);
    return intact;
}

bool sim_disk_get(struct sim_disk *d, struct span key, struct record_copy *rec, struct buf *value)
{
    struct copy c = copy_take(d, key);
    struct record r = {.version = BALLOT_NONE};
    int err = c.record.len == 0 ? 0 : record_decode(buf_span(&c.record), key, &r);

    if (err == 0)
        err = record_copy(&r, rec);
    if (err == 0 && value != NULL)
        buf_add_span(value, buf_span(&c.value));
    copy_fini(&c);
    return err == 0;
}

struct ballot sim_disk_version(struct sim_disk *d, struct span key)
{
    struct store_item item = STORE_ITEM_NONE;
    struct record r = {.version = BALLOT_NONE};
    int err = d->inner->ops->get(d->inner, key, false, &item);

    assert(err == 0);
    if (item.record.len > 0 && record_decode(buf_span(&item.record), key, &r) < 0)
        r.version = BALLOT_NONE;
    store_item_fini(&item);
    return r.version;
}

/* --- coming and going ------------------------------------------------------------------------ */

static struct store *inner_open(void)
{
    struct store *inner;
    int err = store_memory_open(&inner);

    assert(err == 0);
    return inner;
}

/* Files and iterators belong to the inner store, so their calls need no wrapper. */
static const struct store_ops *disk_ops(const struct store_ops *inner)
{
    static struct store_ops ops;

    ops = *inner;
    ops.put_essential = NULL; /* this disk has no reserve */
    ops.blocks_put_essential = NULL;
    ops.reserve_lends = NULL;
    ops.get = disk_get;
    ops.put = disk_put;
    ops.drop = disk_drop;
    ops.expiries_list = disk_expiries_list;
    ops.expiries_drop = disk_expiries_drop;
    ops.file_begin = disk_file_begin;
    ops.blocks_put = disk_blocks_put;
    ops.blocks_drop = disk_blocks_drop;
    ops.blocks_has = disk_blocks_has;
    ops.blocks_get = disk_blocks_get;
    ops.blocks_list = disk_blocks_list;
    ops.iter_new = ops.view_new = disk_iter_new;
    ops.state_get = disk_state_get;
    ops.state_put = disk_state_put;
    ops.stats = disk_stats;
    ops.probe = disk_probe;
    ops.close = disk_close;
    return &ops;
}

struct sim_disk *sim_disk_new(struct sim *s)
{
    struct sim_disk *d = sim_alloc(sizeof *d);

    d->inner = inner_open();
    d->sim = s;
    d->store.ops = disk_ops(d->inner->ops);
    return d;
}

void sim_disk_free(struct sim_disk *d)
{
    log_forget(d, d->n_log);
    free(d->log);
    buf_fini(&d->state_names);
    buf_fini(&d->lost);
    copy_fini(&d->hidden);
    d->inner->ops->close(d->inner);
    free(d);
}

static void copy_keys(struct sim_disk *from, struct sim_disk *to)
{
    const struct store_ops *ops = from->inner->ops;
    struct store_iter *it;
    int err = ops->iter_new(from->inner, &it);

    assert(err == 0);
    for (ops->iter_seek(it, span_of(NULL, 0)); ops->iter_valid(it); ops->iter_next(it)) {
        struct copy c = copy_take(from, ops->iter_key(it));

        copy_put_back(to, &c);
        copy_fini(&c);
    }
    ops->iter_free(it);
}

struct sim_disk *sim_disk_copy(struct sim_disk *d)
{
    struct sim_disk *to = sim_disk_new(d->sim);
    const char *names = (const char *)d->state_names.data;
    const struct store_ops *ops = d->inner->ops;
    struct block_ref ref = {0};
    struct buf bytes = {0};

    copy_keys(d, to);
    while (ops->blocks_list(d->inner, ref, &ref, 1) == 1) {
        if (sim_block_read(d->inner, ref, &bytes))
            inner_set_block(to, ref, buf_span(&bytes));
        buf_clear(&bytes);
    }
    for (size_t at = 0; at < d->state_names.len; at += strlen(names + at) + 1) {
        if (ops->state_get(d->inner, names + at, &bytes) == 0)
            (void)disk_state_put(&to->store, names + at, buf_span(&bytes));
        buf_clear(&bytes);
    }
    buf_add_span(&to->lost, buf_span(&d->lost));
    buf_fini(&bytes);
    return to;
}

struct store *sim_disk_open(struct sim_disk *d)
{
    note_change(d);
    d->broken = d->dead = false;
    d->trap = NULL;
    if (d->hides)
        inner_put(d, buf_span(&d->hidden.key), buf_span(&d->hidden.record),
                  buf_span(&d->hidden.value), d->hidden_keeps);
    d->hides = false;
    copy_fini(&d->hidden);
    return &d->store;
}

void sim_disk_leave(struct sim_disk *d)
{
    d->dead = true;
}

void sim_disk_trap(struct sim_disk *d, struct timer *t, bool tears)
{
    d->trap = t;
    d->trap_tears = tears;
}

bool sim_disk_trap_tears(const struct sim_disk *d)
{
    return d->trap != NULL && d->trap_tears;
}

void sim_disk_set_full(struct sim_disk *d, bool full)
{
    d->full = full;
}

bool sim_disk_full(const struct sim_disk *d)
{
    return d->full;
}

bool sim_disk_dead(const struct sim_disk *d)
{
    return d->dead;
}

bool sim_disk_broken(const struct sim_disk *d)
{
    return d->broken;
}

void sim_disk_wipe(struct sim_disk *d)
{
    d->full = false;
    buf_clear(&d->lost);
    d->hides = false;
    copy_fini(&d->hidden);
    log_forget(d, d->n_log);
    d->inner->ops->close(d->inner);
    d->inner = inner_open();
}

void sim_disk_forget_floor(struct sim_disk *d)
{
    struct buf zero = {0};

    buf_u64(&zero, 0);
    d->inner->ops->state_put(d->inner, "floor", buf_span(&zero));
    buf_fini(&zero);
}

struct store *sim_disk_inside(struct sim_disk *d)
{
    note_change(d); /* the caller may write */
    return d->inner;
}
