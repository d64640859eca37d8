/*
 * store_rocksdb.c - the store on disk: RocksDB for records and small values, one file each for
 * large values.
 *
 *   DIR/kvnode.lock   held while open            data_dir.c
 *   DIR/node-id       whose data this is         data_dir.c
 *   DIR/reserve       room for deletes           reserve.c
 *   DIR/in-use        not stopped in good order  boot_mark.c
 *   DIR/in-doubt      the log had a flaw         doubt.c
 *   DIR/high-water    what db must hold          high_water.c
 *   DIR/swept         no orphans are left        sweeper.c
 *   DIR/damaged*      damaged stores, set aside  set_aside.c
 *   DIR/values/XX/ID  large values, packs        value_file.c
 *   DIR/db/features   the features in use        feature_file.c
 *   DIR/db            RocksDB, three families:   rocks.c
 *       state   the node's own values, "format", blocks (blocks.h) and expiries (expiries.h)
 *       meta    key -> where the value is (rows/where.h), then the record. Listings and version
 *               reads need nothing else
 *       data    a row for each small value: u64 id, then the bytes
 */
#include "node/store/disk/store_disk.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>

#include "common/base/limits.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "common/proto/record.h"
#include "common/proto/trash/stating.h"
#include "node/store/data_dir.h"
#include "node/store/disk/blocks.h"
#include "node/store/disk/expiries.h"
#include "node/store/disk/feature_file.h"
#include "node/store/expiry_row.h"
#include "node/store/feature.h"

/*
 * After so many tends in a row, WATCH_PERIOD_US apart, the library should have noticed that there
 * is room.
 */
#define REFUSED_MAX 4u
#define REOPEN_PART 8u /* of the reserve: enough to open the store, and for some deletes */

/* --- reading --------------------------------------------------------------------------- */

/*
 * Finds the record of key, empty if the key is absent, and where its value is. The record is valid
 * until the caller finishes *row.
 */
static int get_row(struct disk *s, struct span key, struct rocks_slice *row, struct where *where,
                   struct span *record)
{
    int err = rocks_get(s->rocks, ROCKS_META, key, row);

    if (err < 0 || row->bytes.data == NULL)
        return err;
    err = where_decode(row->bytes, where, record);
    if (err < 0)
        rocks_slice_fini(row);
    return err;
}

/* Appends the record of key, and tells where its value is. Appends nothing if the key is absent. */
static int get_meta(struct disk *s, struct span key, struct buf *record, struct where *where)
{
    struct rocks_slice row = ROCKS_SLICE_NONE;
    struct span found = {0};
    int err = get_row(s, key, &row, where, &found);

    buf_add_span(record, found);
    rocks_slice_fini(&row);
    return err < 0 ? err : record->err;
}

/* What a key has before a change. */
struct occupant {
    struct where where;
    size_t record_len;   /* 0: the key is absent */
    uint64_t inline_len; /* of a value in the tables */
    int64_t expires_ns;  /* under which it is indexed */
};

/* Of a record that is damaged, and so may have had a value in the tables. */
#define OCCUPANT_UNKNOWN ((struct occupant){.where.place = PLACE_INLINE})

static struct occupant occupant_of(struct span key, struct where where, struct span record)
{
    struct occupant o = {where, record.len, .expires_ns = expiry_of_stored(key, record)};
    struct record rec;

    if (where_has_row(where) && record_decode(record, key, &rec) == 0)
        o.inline_len = rec.size;
    return o;
}

static int get_occupant(struct disk *s, struct span key, struct occupant *out)
{
    struct rocks_slice row = ROCKS_SLICE_NONE;
    struct span record = {0};
    struct where where = {0};
    int err = get_row(s, key, &row, &where, &record);

    if (err == -EBADMSG)
        value_dir_request_sweep(s->values);
    *out = err < 0 ? OCCUPANT_UNKNOWN : occupant_of(key, where, record);
    rocks_slice_fini(&row);
    return err;
}

/* The rows of several keys. */
struct rows {
    struct rocks_slice slices[STORE_DROP_MAX];
    struct where wheres[STORE_DROP_MAX];
    struct span records[STORE_DROP_MAX]; /* empty: the key is absent */
};

_Static_assert(STORE_DROP_MAX <= ROCKS_GET_MAX, "one call gets all rows");

static void rows_fini(struct rows *rows, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        rocks_slice_fini(&rows->slices[i]);
}

/* All or none: -EBADMSG if any is damaged. *out starts zeroed, and needs rows_fini() either way. */
static int get_rows(struct disk *s, const struct span *keys, unsigned n, struct rows *out)
{
    int err = rocks_get_many(s->rocks, ROCKS_META, keys, n, out->slices);

    for (unsigned i = 0; err == 0 && i < n; i++)
        if (out->slices[i].bytes.data != NULL)
            err = where_decode(out->slices[i].bytes, &out->wheres[i], &out->records[i]);
    return err;
}

static int get_occupants(struct disk *s, const struct span *keys, unsigned n, struct occupant *out)
{
    struct rows rows = {0};
    int all_err = get_rows(s, keys, n, &rows), err = 0;

    for (unsigned i = 0; i < n && (err == 0 || err == -EBADMSG); i++) {
        if (all_err == 0)
            out[i] = occupant_of(keys[i], rows.wheres[i], rows.records[i]);
        else
            err = get_occupant(s, keys[i], &out[i]);
    }
    rows_fini(&rows, n);
    return err == -EBADMSG ? 0 : err;
}

static int disk_get_many(struct store *base, const struct span *keys, unsigned n,
                         struct store_item *out)
{
    struct rows rows = {0};
    int err = get_rows(disk_of(base), keys, n, &rows);

    for (unsigned i = 0; err == 0 && i < n; i++) {
        buf_add_span(&out[i].record, rows.records[i]);
        err = out[i].record.err;
    }
    rows_fini(&rows, n);
    return err;
}

/* -EAGAIN: the row is absent, or has another value. */
static int take_inline(struct span row, struct where where, struct value *out)
{
    struct span value;
    int err = where_take_value(where, row, &value);

    return err < 0 ? err : value_copy(value, out);
}

static int get_inline(struct disk *s, struct span key, struct where where, struct value *out)
{
    struct rocks_slice data = ROCKS_SLICE_NONE;
    struct buf scratch = {0};
    struct span row;
    int err = where_row(where, key, &scratch, &row);

    if (err == 0)
        err = rocks_get(s->rocks, ROCKS_DATA, row, &data);
    if (err == 0)
        err = take_inline(data.bytes, where, out);
    rocks_slice_fini(&data);
    buf_fini(&scratch);
    return err;
}

/* -EAGAIN: the file is gone. */
static int get_file(struct disk *s, uint64_t id, struct store_reader **out)
{
    int fd = value_dir_read(s->values, id);

    if (fd < 0)
        return fd == -ENOENT ? -EAGAIN : fd;
    return store_reader_of_fd(fd, out);
}

/*
 * Reads the record, then the value, and both again if a put came in between. If the record has not
 * changed meanwhile, a value that does not belong to it is damage.
 */
static int disk_get(struct store *base, struct span key, bool want_value, struct store_item *out)
{
    struct disk *s = disk_of(base);
    struct store_item item = STORE_ITEM_NONE;
    struct where where = {0}, before;
    int err = -EAGAIN;

    for (unsigned i = 0; i < GET_TRIES && err == -EAGAIN; i++) {
        before = where;
        where = (struct where){0};
        buf_clear(&item.record);
        err = get_meta(s, key, &item.record, &where);
        if (err < 0 || !want_value || where.place == PLACE_NONE)
            break;
        if (where.place == PLACE_FILE)
            err = get_file(s, where.id, &item.large);
        else
            err = get_inline(s, key, where, &item.value);
        if (err == -EAGAIN && where.place == before.place && where.id == before.id)
            err = -EBADMSG;
    }
    if (err < 0) {
        store_item_fini(&item);
        return err == -EAGAIN ? -EBADMSG : err;
    }
    *out = item;
    return 0;
}

/* --- writing --------------------------------------------------------------------------- */

/*
 * Removes the file of a value that was replaced. With everysec, a loss of power may still bring the
 * old record back.
 */
static void forget_file(struct disk *s, uint64_t id)
{
    flusher_remove(s->flusher, id, s->mode != STORE_FSYNC_EVERYSEC);
}

void disk_doubt_file(struct disk *s, struct store_file *file, int err)
{
    value_file_leave(file);
    if (err == -ENOSPC)
        flusher_remove(s->flusher, value_file_id(file), false);
}

int disk_write(struct disk *s, struct rocks_batch *batch)
{
    int err = rocks_write(batch, s->mode == STORE_FSYNC_ALWAYS);

    if (err == 0 && s->mode == STORE_FSYNC_EVERYSEC)
        flusher_wrote(s->flusher);
    return err == -EDQUOT ? -ENOSPC : err;
}

int disk_add_rows(struct rocks_batch *batch, const struct store_put *p, struct where where)
{
    struct buf head = {0}, scratch = {0};
    struct span row = {0};
    int err = p->value.len > 0 ? where_row(where, p->key, &scratch, &row) : 0;

    where_encode(&head, where);
    if (err == 0)
        err = head.err;
    if (err == 0)
        rocks_batch_put(batch, ROCKS_META, p->key, buf_span(&head), p->record);
    if (err == 0 && p->value.len > 0) /* the id follows the place */
        rocks_batch_put(batch, ROCKS_DATA, row, span_of(head.data + 1, sizeof(where.id)), p->value);
    buf_fini(&head);
    buf_fini(&scratch);
    return err;
}

/* Where a key's value is before and after a put. */
struct move {
    struct occupant old;
    struct where now;
    struct span old_row; /* empty: it had none, or the value stays with the key or an heir */
    struct buf scratch;  /* for that */
};

/* The puts of one batch. */
struct putting {
    struct disk *s;
    struct rocks_batch *batch;
    bool is_essential;
    bool has_locked_heirs;
    int err; /* the batch is incomplete, and must not be written */
};

static int load_old(struct putting *w, const struct store_put *p, struct move *m)
{
    int err = get_occupant(w->s, p->key, &m->old);

    if (m->old.where.place == PLACE_INHERITED && !w->has_locked_heirs) {
        heirs_lock(w->s->heirs);
        w->has_locked_heirs = true;
        err = get_occupant(w->s, p->key, &m->old);
    }
    /* A damaged record is replaced as a whole. If it named a file, the next start sweeps that. */
    if (err == -EBADMSG && !p->keep)
        err = 0;
    if (err == 0 && p->keep && m->old.record_len == 0)
        err = -ENOENT;
    if (err == 0 && !p->keep && where_has_row(m->old.where))
        err = where_row(m->old.where, p->key, &m->scratch, &m->old_row);
    return err == -EBADMSG && !p->keep ? 0 : err;
}

/* *m starts zeroed. */
static int admit(struct putting *w, const struct store_put *p, struct move *m)
{
    size_t room;
    int err;

    assert(p->value.len == 0 || (p->file == NULL && !p->keep));
    if (p->value.len > INLINE_VALUE_MAX)
        return -EFBIG;
    err = load_old(w, p, m);
    if (err < 0)
        return err;
    room = store_room_for(p, m->old.record_len);
    if (room == 0 || w->is_essential)
        reserve_yield(w->s->reserve);
    else if (!reserve_admits(w->s->reserve, room, true))
        return -ENOSPC;
    return 0;
}

static bool has_own_row(const struct move *m)
{
    return m->old_row.len > 0 && m->old.record_len > 0 && m->old.where.place != PLACE_INHERITED;
}

/* With a trash, an entry may have any row that the key has had. So a new one gets a new number. */
static struct where place_value(struct disk *s, const struct store_put *p, const struct move *m)
{
    uint64_t id;

    if (p->keep)
        return m->old.where;
    if (p->file != NULL)
        return (struct where){PLACE_FILE, .id = value_file_id(p->file)};
    if (p->value.len == 0)
        return (struct where){0};
    id = value_dir_next_id(s->values);
    if (has_own_row(m))
        return (struct where){m->old.where.place, id, m->old.where.number};
    if (feature_is_used(&s->base, FEATURE_TRASH) && key_has_removals(p->key))
        return (struct where){PLACE_NUMBERED, id, .number = id};
    return (struct where){PLACE_INLINE, .id = id};
}

static bool deletes_row(const struct move *m)
{
    return m->old_row.len > 0 &&
           (m->now.place != m->old.where.place || m->now.number != m->old.where.number);
}

/* Adds a key's rows of all families. */
static void add_key(struct putting *w, const struct store_put *p, const struct move *m)
{
    if (w->err == 0)
        w->err = expiries_change(w->batch, p->key, m->old.expires_ns,
                                 expiry_of_stored(p->key, p->record));
    if (w->err == 0 && deletes_row(m))
        rocks_batch_delete(w->batch, ROCKS_DATA, m->old_row);
    if (w->err == 0)
        w->err = disk_add_rows(w->batch, p, m->now);
}

static int bequeath(struct putting *w, const struct store_put *heir, struct move *from,
                    struct move *m)
{
    int err = has_own_row(from) ? admit(w, heir, m) : -ENOENT;

    assert(heir->value.len == 0 && feature_is_used(&w->s->base, FEATURE_TRASH));
    if (err < 0)
        return err;
    m->now = from->old.where;
    m->now.place = PLACE_INHERITED;
    from->old_row = (struct span){0};
    add_key(w, heir, m);
    return 0;
}

/* Admits a put and adds it to the batch. m[1] is for its heir. */
static void put_begin(struct putting *w, struct store_put *p, struct move m[2])
{
    p->err = admit(w, p, m);
    if (p->heir != NULL)
        p->heir->err = p->err < 0 ? p->err : bequeath(w, p->heir, &m[0], &m[1]);
    if (p->err < 0)
        return;
    m->now = place_value(w->s, p, m);
    add_key(w, p, m);
}

/* err: the result of writing the batch. */
static void put_end(struct disk *s, struct store_put *p, const struct move *m, int err)
{
    if (p == NULL || p->err < 0)
        return;
    p->err = err;
    if (err < 0 && err != -ENOMEM && p->file != NULL)
        disk_doubt_file(s, p->file, err);
    if (err < 0)
        return;
    if (p->file != NULL)
        value_file_keep(p->file);
    if (deletes_row(m))
        atomic_store(&s->has_waste, true);
    if (m->old_row.len > 0)
        compactor_note(s->compactor, ROCKS_DATA, m->old_row, m->old.inline_len);
    if (m->old.where.place == PLACE_FILE && !p->keep)
        forget_file(s, m->old.where.id);
    if (m->now.place == PLACE_INHERITED)
        heirs_note(s->heirs, p->key, p->record);
}

static void put_all(struct disk *s, struct store_put *const *puts, unsigned n, bool is_essential)
{
    struct move(*moves)[2] = calloc(n, sizeof(*moves));
    struct putting w = {s, moves != NULL ? rocks_batch_new(s->rocks) : NULL,
                        .is_essential = is_essential};

    if (w.batch == NULL) {
        for (unsigned i = 0; i < n; i++) {
            puts[i]->err = -ENOMEM;
            if (puts[i]->heir != NULL)
                puts[i]->heir->err = -ENOMEM;
        }
        free(moves);
        return;
    }
    for (unsigned i = 0; i < n; i++)
        put_begin(&w, puts[i], moves[i]);
    if (w.err == 0 && !rocks_batch_is_empty(w.batch))
        w.err = disk_write_after_blocks(s, w.batch);
    if (w.has_locked_heirs)
        heirs_unlock(s->heirs);
    for (unsigned i = 0; i < n; i++) {
        put_end(s, puts[i], &moves[i][0], w.err);
        put_end(s, puts[i]->heir, &moves[i][1], w.err);
        buf_fini(&moves[i][0].scratch);
        buf_fini(&moves[i][1].scratch);
    }
    rocks_batch_free(w.batch);
    free(moves);
}

static void disk_put_many(struct store *base, struct store_put *const *puts, unsigned n)
{
    put_all(disk_of(base), puts, n, false);
}

static void disk_put_essential(struct store *base, struct store_put *put)
{
    put_all(disk_of(base), &put, 1, true);
}

static void disk_note_shortage(struct store *base)
{
    reserve_note_shortage(disk_of(base)->reserve);
}

static bool disk_reserve_lends(struct store *base, uint64_t len, struct reserve_floor floor)
{
    return reserve_lends(disk_of(base)->reserve, len, floor);
}

static int disk_put(struct store *base, struct span key, struct span record, struct span value,
                    struct store_file *file, bool keep)
{
    struct store_put put = {key, record, value, file, .keep = keep}, *puts = &put;

    disk_put_many(base, &puts, 1);
    return put.err;
}

/* Deletes a key's rows of all families, and sets *row to that of its value, if it has one. */
static int add_drop(struct rocks_batch *batch, struct span key, const struct occupant *old,
                    struct buf *scratch, struct span *row)
{
    int err = where_has_row(old->where) ? where_row(old->where, key, scratch, row) : 0;

    rocks_batch_delete(batch, ROCKS_META, key);
    if (row->len > 0)
        rocks_batch_delete(batch, ROCKS_DATA, *row);
    return err == -ENOMEM ? err : expiries_change(batch, key, old->expires_ns, 0);
}

static int drop_all(struct disk *s, const struct span *keys, unsigned n)
{
    struct occupant old[STORE_DROP_MAX] = {{.record_len = 0}};
    struct key_range rows = {0};
    struct buf scratch = {0};
    struct rocks_batch *batch;
    int err = get_occupants(s, keys, n, old);

    if (err < 0)
        return err;
    reserve_yield(s->reserve);
    batch = rocks_batch_new(s->rocks);
    if (batch == NULL)
        return -ENOMEM;
    for (unsigned i = 0; err == 0 && i < n; i++) {
        struct span row = {0};

        err = add_drop(batch, keys[i], &old[i], &scratch, &row);
        key_range_add(&rows, row, row, old[i].inline_len);
    }
    if (err == 0)
        err = disk_write(s, batch);
    rocks_batch_free(batch);
    if (err == 0)
        compactor_note_range(s->compactor, ROCKS_DATA, &rows);
    for (unsigned i = 0; err == 0 && i < n; i++) {
        compactor_note(s->compactor, ROCKS_META, keys[i], keys[i].len + old[i].record_len);
        if (old[i].where.place == PLACE_INHERITED) /* eviction compacts only the entries */
            atomic_store(&s->has_waste, true);
        if (old[i].where.place == PLACE_FILE)
            forget_file(s, old[i].where.id);
    }
    key_range_fini(&rows);
    buf_fini(&scratch);
    return err;
}

static int disk_drop_many(struct store *base, const struct span *keys, unsigned n)
{
    struct disk *s = disk_of(base);
    bool has_entry = false;
    int err;

    assert(n <= STORE_DROP_MAX);
    for (unsigned i = 0; i < n; i++)
        has_entry |= key_class_of(keys[i]) == KEY_TRASH;
    if (has_entry)
        heirs_lock(s->heirs);
    err = drop_all(s, keys, n);
    if (has_entry)
        heirs_unlock(s->heirs);
    return err;
}

static int disk_drop(struct store *base, struct span key)
{
    return disk_drop_many(base, &key, 1);
}

/* On a full disk this is left to disk_tend(). */
static void disk_compact(struct store *base, struct span from, struct span to)
{
    struct disk *s = disk_of(base);
    uint64_t room;

    if (!reserve_has_room(s->reserve) || rocks_flush(s->rocks) < 0 ||
        !reserve_lets_rewrite(s->reserve, false) ||
        rocks_compact(s->rocks, ROCKS_DATA, from, to) < 0 ||
        rocks_compact(s->rocks, ROCKS_META, from, to) < 0)
        atomic_store(&s->has_waste, true);
    if (rocks_rewrite_room(s->rocks, &room) == 0) /* a write may be waiting for that room too */
        reserve_for_rewriting(s->reserve, room);
}

/* What is not flushed yet does not count, since erasing it would leave the log as it is. */
static uint64_t disk_range_len(struct store *base, struct span from, struct span to)
{
    struct rocks *rocks = disk_of(base)->rocks;

    return rocks_range_size(rocks, ROCKS_DATA, from, to) +
           rocks_range_size(rocks, ROCKS_META, from, to);
}

/* On a full disk, first waits for the room of values that were deleted a moment ago. */
int disk_file_begin(struct store *base, uint64_t size, struct store_file **out)
{
    struct disk *s = disk_of(base);
    bool fits;

    if (atomic_load(&s->broken))
        return -EIO; /* its put would fail, and the file would be left over */
    fits = reserve_admits(s->reserve, size, false);
    if (!fits) {
        flusher_wait(s->flusher);
        fits = reserve_admits(s->reserve, size, false);
    }
    if (!fits)
        return -ENOSPC;
    return value_file_begin(s->values, size, out);
}

/* --- iterators ------------------------------------------------------------------------- */

struct store_iter {
    struct rocks_iter *it;
    /* of a view: */
    struct rocks_iter *data;
    struct flusher *flusher;
};

static int disk_iter_new(struct store *base, struct store_iter **out)
{
    struct store_iter *it = calloc(1, sizeof(*it));

    if (it == NULL)
        return -ENOMEM;
    it->it = rocks_iter_new(disk_of(base)->rocks, ROCKS_META);
    if (it->it == NULL) {
        free(it);
        return -ENOMEM;
    }
    *out = it;
    return 0;
}

static void disk_iter_seek(struct store_iter *it, struct span key)
{
    rocks_iter_seek(it->it, key);
}

static bool disk_iter_valid(struct store_iter *it)
{
    return rocks_iter_valid(it->it);
}

static void disk_iter_next(struct store_iter *it)
{
    rocks_iter_next(it->it);
}

static struct span disk_iter_key(struct store_iter *it)
{
    return rocks_iter_key(it->it);
}

/* Empty if even the place cannot be read: no record decodes from that. */
static struct span disk_iter_record(struct store_iter *it)
{
    struct where where;
    struct span record;

    return where_decode(rocks_iter_value(it->it), &where, &record) < 0 ? (struct span){0} : record;
}

static int disk_iter_err(struct store_iter *it)
{
    return rocks_iter_err(it->it);
}

static void disk_iter_free(struct store_iter *it)
{
    if (it == NULL)
        return;
    rocks_iter_free(it->it);
    rocks_iter_free(it->data);
    if (it->flusher != NULL)
        flusher_release(it->flusher);
    free(it);
}

static int disk_view_new(struct store *base, struct store_iter **out)
{
    struct disk *s = disk_of(base);
    struct store_iter *view;
    int err = disk_iter_new(base, &view);

    if (err < 0)
        return err;
    view->data = rocks_iter_new(s->rocks, ROCKS_DATA);
    if (view->data == NULL) {
        disk_iter_free(view);
        return -ENOMEM;
    }
    view->flusher = s->flusher;
    if (view->flusher != NULL) /* a wreck has none */
        flusher_hold(view->flusher);
    *out = view;
    return 0;
}

/* *out stays empty if the key is absent. */
static int seek_row(struct rocks_iter *it, struct span key, struct span *out)
{
    rocks_iter_seek(it, key);
    if (rocks_iter_valid(it) && span_eq(rocks_iter_key(it), key))
        *out = rocks_iter_value(it);
    return rocks_iter_err(it);
}

static int disk_view_get(struct store *base, struct store_iter *view, struct span key,
                         struct store_item *out)
{
    struct store_item item = STORE_ITEM_NONE;
    struct span meta = {0}, record = {0}, row = {0}, data = {0};
    struct where where = {0};
    struct buf scratch = {0};
    int err = seek_row(view->it, key, &meta);

    if (err == 0 && meta.data != NULL)
        err = where_decode(meta, &where, &record);
    buf_add_span(&item.record, record);
    if (err == 0)
        err = item.record.err;
    if (err == 0 && where_has_row(where) && (err = where_row(where, key, &scratch, &row)) == 0)
        err = seek_row(view->data, row, &data);
    buf_fini(&scratch);
    if (err == 0 && where.place != PLACE_NONE)
        err = where.place == PLACE_FILE ? get_file(disk_of(base), where.id, &item.large)
                                        : take_inline(data, where, &item.value);
    if (err < 0)
        store_item_fini(&item);
    else
        *out = item;
    return err == -EAGAIN ? -EBADMSG : err;
}

/* --- values of the node ---------------------------------------------------------------- */

int disk_state_get(struct store *base, const char *name, struct buf *out)
{
    struct rocks_slice slice;
    int err;

    if (strcmp(name, STATE_FEATURES) == 0)
        return feature_file_get(disk_of(base)->dir, out);
    err = rocks_get(disk_of(base)->rocks, ROCKS_STATE, span_str(name), &slice);
    if (err < 0)
        return err;
    if (slice.bytes.data == NULL)
        return -ENOENT;
    buf_add_span(out, slice.bytes);
    rocks_slice_fini(&slice);
    return out->err;
}

static int write_state(struct disk *s, const char *name, struct span value)
{
    struct rocks_batch *batch = rocks_batch_new(s->rocks);
    int err;

    if (batch == NULL)
        return -ENOMEM;
    rocks_batch_put(batch, ROCKS_STATE, span_str(name), value, (struct span){0});
    err = rocks_write(batch, true);
    rocks_batch_free(batch);
    return err;
}

int disk_state_put(struct store *base, const char *name, struct span value)
{
    struct disk *s = disk_of(base);

    reserve_yield(s->reserve);
    if (strcmp(name, STATE_FEATURES) == 0)
        return feature_file_put(s->dir, value);
    return write_state(s, name, value);
}

static bool disk_reserve_is_at_stake(struct store *base)
{
    return reserve_is_at_stake(disk_of(base)->reserve);
}

static int disk_stats(struct store *base, struct store_stats *out)
{
    struct disk *s = disk_of(base);
    struct store_stats stats = {0};
    struct statvfs fs;
    uint64_t unflushed;
    int err = rocks_flush_room(s->rocks, &unflushed); /* first, or a flush could escape both */

    if (err < 0)
        return err;
    if (statvfs(s->dir, &fs) < 0)
        return -errno;
    stats.disk_free = (uint64_t)fs.f_bavail * fs.f_frsize;
    stats.disk_room = reserve_admissible(s->reserve, stats.disk_free);
    stats.disk_room -= min_u64(stats.disk_room, unflushed); /* clients admit data by this figure */
    stats.disk_total = (uint64_t)fs.f_blocks * fs.f_frsize;
    err = rocks_n_keys(s->rocks, ROCKS_META, &stats.n_keys);
    if (err == 0)
        err = rocks_size(s->rocks, &stats.n_bytes);
    stats.n_doubled = stats.n_bytes < REWRITE_ROOM_MAX ? stats.n_bytes : 0;
    stats.n_bytes += value_dir_size(s->values);
    stats.n_saved = atomic_load(&s->n_saved);
    if (err < 0)
        return err;
    *out = stats;
    return 0;
}

static int disk_damage(struct store *base, struct err *why)
{
    return rocks_damage(disk_of(base)->rocks, why);
}

void disk_tend_room(struct disk *s)
{
    uint64_t room;
    bool may;

    if (rocks_rewrite_room(s->rocks, &room) == 0)
        reserve_for_rewriting(s->reserve, room);
    may = reserve_lets_rewrite(s->reserve, s->rewriting);
    /* Changing the option writes to the disk. It can wait: only new writes start a compaction. */
    if (may == s->rewriting || reserve_is_at_stake(s->reserve))
        return;
    rocks_let_rewrite(s->rocks, may);
    s->rewriting = may;
    if (may == s->rest_told) {
        s->rest_told = !may;
        log_event(may ? EVENT_DISK_HAS_ROOM : EVENT_DISK_FULL,
                  "dir=%s effect=\"tables are %srewritten\"", log_text(s->dir), may ? "" : "not ");
    }
}

/*
 * True if the next start would not find this database: somebody has deleted, moved or replaced it,
 * or a directory above, and only the open files are left here.
 */
static bool is_removed(const struct disk *s)
{
    char *path = disk_path(s, "db");
    bool removed = path != NULL && data_dir_is_removed(s->db_fd, path);

    free(path);
    return removed;
}

/* -ENOENT if the directory of the large values has been removed. */
static int probe_values(const struct disk *s)
{
    char *path = disk_path(s, "values");
    int err = path == NULL || value_dir_is_at(s->values, path) ? 0 : -ENOENT;

    if (err < 0)
        value_dir_request_sweep(s->values);
    if (err < 0 && atomic_load(&s->probed) != err)
        log_event(EVENT_VALUES_GONE,
                  "dir=%s effect=\"the node restarts, and repairs large values from its peers\"",
                  log_text(path));
    free(path);
    return err;
}

/* A run as root leaves files that the usual user cannot read, although new writes succeed. */
static int probe_access(struct disk *s)
{
    struct err denied = {0};
    int err = atomic_load(&s->worked) ? 0 : data_dir_check_access(s->dir, "db", &denied);

    if (err == 0)
        err = sweeper_access(s->sweeper, &denied);
    pthread_mutex_lock(&s->denied_lock);
    s->denied = denied;
    pthread_mutex_unlock(&s->denied_lock);
    return err;
}

static void disk_explain(struct store *base, struct err *out)
{
    struct disk *s = disk_of(base);

    pthread_mutex_lock(&s->denied_lock);
    *out = s->denied;
    pthread_mutex_unlock(&s->denied_lock);
}

static int probe_writing(struct disk *s)
{
    uint64_t n_writes = atomic_load(&s->n_writes);
    bool is_healthy =
        atomic_load(&s->probed) == 0 && !atomic_load(&s->broken) && !rocks_must_reopen(s->rocks);
    int err;

    if (is_healthy && s->spins_down && n_writes == atomic_load(&s->probed_writes))
        return 0;
    if (is_healthy && reserve_is_at_stake(s->reserve))
        return reserve_probe(s->reserve);
    if (!is_healthy)
        reserve_yield(s->reserve); /* no request reaches a failed store to release it */
    err = write_state(s, "probe", span_str("ok"));
    if (err == 0)
        err = high_water_sync(s->high_water);
    if (err == 0)
        atomic_store(&s->probed_writes, n_writes + 1);
    return err;
}

static int disk_probe(struct store *base)
{
    struct disk *s = disk_of(base);
    int err;

    if (!atomic_load(&s->broken) && is_removed(s)) {
        atomic_store(&s->broken, true);
        log_event(EVENT_DATA_DIRECTORY_GONE,
                  "dir=%s effect=\"writes are refused, as the next start would not find them\"",
                  log_text(s->dir));
    }
    err = probe_writing(s);
    if (err == 0)
        err = probe_access(s);
    if (err == 0)
        err = probe_values(s);
    atomic_store(&s->probed, err);
    if (err == 0)
        atomic_store(&s->worked, true);
    return err;
}

/* True if the last probe failed for a reason that a reopened store would not meet. */
static bool reopening_helps(struct disk *s)
{
    bool must_reopen = rocks_must_reopen(s->rocks);

    if (!atomic_load(&s->worked) && !must_reopen)
        return false;
    switch (atomic_load(&s->probed)) {
    case -ENOSPC: /* if only reopening helps, deletes need it as soon as there is room for some */
        return reserve_suffices(s->reserve, must_reopen ? REOPEN_PART : 1);
    case -EDQUOT: /* of bytes, or of files */
        return reserve_suffices(s->reserve, 1) && data_dir_probe(s->dir) == 0;
    case -EMFILE:
        return data_dir_probe(s->dir) == 0;
    case -ENOENT:
        return true;
    default:
        return false;
    }
}

static void disk_tend(struct store *base)
{
    struct disk *s = disk_of(base);

    disk_tend_room(s);
    reserve_tend(s->reserve);
    (void)disk_blocks_flush(s); /* they stay queued, and the next put reports the error */
    if (reserve_is_full(s->reserve) && s->rewriting && !reserve_is_at_stake(s->reserve) &&
        atomic_exchange(&s->has_waste, false) && !rocks_give_back(s->rocks, ROCKS_DATA))
        atomic_store(&s->has_waste, true);
    if (reopening_helps(s))
        atomic_fetch_add(&s->n_refused, 1);
    else
        atomic_store(&s->n_refused, 0);
}

/*
 * When a log or a table hits the end of the disk, the library recovers by itself: it tries again
 * every 5 s. But if a compaction hits it, the library refuses all writes until as much is free as
 * all that it was rewriting. Reopening it helps sooner. Nothing else helps if rocks_must_reopen().
 *
 * A store that has not worked since it was opened does not count as stuck. Something that does not
 * show says there that the disk is full, and the store would be reopened over and over.
 */
static bool disk_stuck(struct store *base)
{
    return atomic_load(&disk_of(base)->n_refused) >= REFUSED_MAX;
}

const struct store_ops disk_ops = {
    .get = disk_get,
    .get_many = disk_get_many,
    .put = disk_put,
    .put_essential = disk_put_essential,
    .reserve_lends = disk_reserve_lends,
    .note_shortage = disk_note_shortage,
    .reserve_is_at_stake = disk_reserve_is_at_stake,
    .put_many = disk_put_many,
    .drop = disk_drop,
    .drop_many = disk_drop_many,
    .compact = disk_compact,
    .range_len = disk_range_len,
    .expiries_list = disk_expiries_list,
    .expiries_drop = disk_expiries_drop,
    .file_begin = disk_file_begin,
    .file_write = value_file_write,
    .file_finish = value_file_finish,
    .file_abort = value_file_abort,
    .blocks_put = disk_blocks_put,
    .blocks_put_essential = disk_blocks_put_essential,
    .blocks_put_uncached = disk_blocks_put_uncached,
    .blocks_drop = disk_blocks_drop,
    .blocks_has = disk_blocks_has,
    .blocks_get = disk_blocks_get,
    .blocks_list = disk_blocks_list,
    .blocks_compact = disk_blocks_compact,
    .blocks_compress = plain_packs_compress,
    .iter_new = disk_iter_new,
    .iter_seek = disk_iter_seek,
    .iter_valid = disk_iter_valid,
    .iter_next = disk_iter_next,
    .iter_key = disk_iter_key,
    .iter_record = disk_iter_record,
    .iter_err = disk_iter_err,
    .iter_free = disk_iter_free,
    .view_new = disk_view_new,
    .view_get = disk_view_get,
    .state_get = disk_state_get,
    .state_put = disk_state_put,
    .stats = disk_stats,
    .probe = disk_probe,
    .explain = disk_explain,
    .tend = disk_tend,
    .sweep = disk_sweep,
    .damage = disk_damage,
    .stuck = disk_stuck,
    .close = disk_close,
    .kind = "rocksdb",
    .has_heirs = true,
};
