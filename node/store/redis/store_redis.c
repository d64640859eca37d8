/*
 * store_redis.c - the store in a Redis: each call is one round trip, each change one script.
 *
 * The node's own values (floor, incarnations and the like) are stored with a checksum, as records
 * are: Redis has none for what it holds in memory.
 */
#include "node/store/redis/store_redis.h"

#include <assert.h>
#include <errno.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/host/budgets.h"
#include "node/store/data_dir.h"
#include "node/store/expiry_row.h"
#include "node/store/redis/parallel_put.h"
#include "node/store/redis/redis_blocks.h"
#include "node/store/redis/redis_claim.h"
#include "node/store/redis/redis_iter.h"
#include "node/store/redis/redis_state.h"
#include "node/store/redis/redis_values.h"
#include "node/store/redis/views.h"

#define TRIES 5u                /* of a read that met the end of a session */
#define LOG_OVERHEAD 256u       /* of a change, in the log of Redis */

struct redis {
    struct store base;
    int lock_fd;
    char *dir, *node_id, *name;
    struct redis_claim *claim;
    struct redis_pool *pool;
    struct redis_values *values;
    struct views *views;
    struct workers *putters;
    pthread_mutex_t lock; /* guards n_keys and counted */
    int64_t n_keys;
    uint64_t counted;       /* the session that n_keys was last counted in */
    _Atomic uint64_t swept; /* the last session in which loose values were looked for */
};

static struct redis *redis_of(struct store *s)
{
    return container_of(s, struct redis, base);
}

/* --- how many keys -------------------------------------------------------------------------- */

/* Each session begins with a new count, which includes the changes of earlier ones. */
static void recount_locked(struct redis *s)
{
    uint64_t number, n = redis_claim_keys(s->claim, &number);

    if (number != s->counted) {
        s->counted = number;
        s->n_keys = (int64_t)n;
    }
}

static void count(struct redis *s, uint64_t session, int64_t change)
{
    pthread_mutex_lock(&s->lock);
    recount_locked(s);
    if (session == s->counted)
        s->n_keys += change;
    pthread_mutex_unlock(&s->lock);
}

/* --- reading -------------------------------------------------------------------------------- */

/* What Redis has of a key: MGET kvfs:session kvfs:seq kvfs:r:KEY [kvfs:v:KEY], ZSCORE. */
struct looked {
    struct redis_reply *got, *listed;
};

static void looked_fini(struct looked *l)
{
    redis_reply_free(l->got);
    redis_reply_free(l->listed);
}

static int ask_key(struct redis *s, struct redis_link *l, struct span key, bool want_value)
{
    struct buf r = {0}, v = {0};
    int err;

    (void)s;
    buf_add_str(&r, "kvfs:r:");
    buf_add_span(&r, key);
    buf_add_str(&v, "kvfs:v:");
    buf_add_span(&v, key);
    err = r.err < 0 ? r.err : v.err;
    if (err == 0)
        err = redis_link_add(l, (struct span[]){span_str("ZSCORE"), span_str("kvfs:keys"), key}, 3);
    if (err == 0)
        err = redis_link_add(l,
                             (struct span[]){span_str("MGET"), span_str("kvfs:session"),
                                             span_str("kvfs:seq"), buf_span(&r), buf_span(&v)},
                             want_value ? 5 : 4);
    buf_fini(&r);
    buf_fini(&v);
    return err;
}

/* Returns 0 if the answers count. Where there is no kvfs:seq, nothing was ever changed. */
static int check_looked(struct redis *s, const struct redis_lease *lease, const struct looked *l)
{
    int64_t seq = redis_reply_number(redis_reply_at(l->got, 1));
    int err = redis_lease_refused(s->pool, lease, l->listed);

    if (err == 0)
        err = redis_lease_refused(s->pool, lease, l->got);
    if (err == 0)
        err = redis_lease_check(s->pool, lease, redis_reply_bytes(redis_reply_at(l->got, 0)),
                                seq < 0 ? 0 : seq);
    return err;
}

/* Asks once. 0; -EAGAIN: ask again. */
static int look_once(struct redis *s, struct span key, bool want_value, struct looked *out)
{
    struct looked got = {NULL, NULL};
    struct redis_lease lease;
    struct err why = {""};
    int err = redis_pool_borrow(s->pool, &lease);

    if (err < 0)
        return err == -EAGAIN ? -EBUSY : err;
    err = ask_key(s, lease.link, key, want_value);
    if (err == 0)
        err = redis_link_next(lease.link, &got.listed, &why);
    if (err == 0)
        err = redis_link_next(lease.link, &got.got, &why);
    if (err == 0) {
        err = check_looked(s, &lease, &got);
        redis_pool_give_back(s->pool, &lease, 0, NULL);
    } else {
        redis_pool_give_back(s->pool, &lease, err, &why);
    }
    if (err < 0)
        looked_fini(&got);
    else
        *out = got;
    return err;
}

/*
 * A key must be in the list if and only if it has a record. But the two were read one by one, so a
 * change may have come in between.
 */
static bool is_odd(const struct looked *l)
{
    bool listed = redis_reply_kind(l->listed) == REDIS_BYTES;

    return listed != (redis_reply_kind(redis_reply_at(l->got, 2)) == REDIS_BYTES);
}

static int look(struct redis *s, struct span key, bool want_value, struct looked *out)
{
    int err = -EAGAIN;
    bool odd = false;

    for (unsigned i = 0; i < TRIES && (err == -EAGAIN || odd); i++) {
        struct looked l = {NULL, NULL};

        err = look_once(s, key, want_value, &l);
        odd = err == 0 && is_odd(&l);
        if (err == 0 && !odd)
            *out = l;
        else
            looked_fini(&l);
    }
    return odd ? -EBADMSG : err == -EBUSY ? -EAGAIN : err;
}

static int take_item(struct redis *s, const struct looked *l, bool want_value,
                     struct store_item *out)
{
    const struct redis_reply *value = redis_reply_at(l->got, 3);
    struct span name, record;
    enum redis_place place;
    int err =
        redis_where_decode(redis_reply_bytes(redis_reply_at(l->got, 2)), &place, &name, &record);

    if (err < 0)
        return err;
    buf_add_span(&out->record, record);
    err = out->record.err;
    if (err < 0 || !want_value || place == REDIS_NOWHERE)
        return err;
    if (place == REDIS_PIECES)
        return redis_values_open(s->values, name, &out->large);
    if (redis_reply_kind(value) != REDIS_BYTES)
        return -EBADMSG;
    return value_copy(redis_reply_bytes(value), &out->value);
}

static int redis_get(struct store *base, struct span key, bool want_value, struct store_item *out)
{
    struct redis *s = redis_of(base);
    struct store_item item = STORE_ITEM_NONE;
    struct looked l = {NULL, NULL};
    struct redis_look look_at;
    int err;

    redis_values_look(s->values, &look_at);
    err = look(s, key, want_value, &l);
    if (err == 0 && redis_reply_kind(redis_reply_at(l.got, 2)) == REDIS_BYTES)
        err = take_item(s, &l, want_value, &item);
    redis_values_looked(s->values, &look_at);
    looked_fini(&l);
    if (err < 0)
        store_item_fini(&item);
    else
        *out = item;
    return err;
}

/* --- writing -------------------------------------------------------------------------------- */

/* Checks Redis's configuration, which somebody may have changed since the session began. */
static int look_at_redis(struct redis *s)
{
    struct redis_lease lease;
    struct err why = {""};
    int err = redis_pool_borrow(s->pool, &lease);
    bool refused;

    if (err < 0)
        return err;
    err = redis_claim_look(s->claim, lease.link, &why);
    refused = err == -EINVAL || err == -EROFS || err == -EACCES;
    if (refused)
        redis_pool_doubt(s->pool, lease.number, why.msg);
    redis_pool_give_back(s->pool, &lease, refused ? 0 : err, &why);
    return refused ? -EHOSTDOWN : err;
}

/* Claims room for new data on the disk of Redis's log. 0 or -ENOSPC. */
static int take_room(struct redis *s, uint64_t len)
{
    struct redis_disk *disk = redis_claim_disk(s->claim);

    if (redis_disk_take(disk, len))
        return 0;
    (void)look_at_redis(s); /* overwrites and deletions have taken less than was counted */
    return redis_disk_take(disk, len) ? 0 : -ENOSPC;
}

static int use_reserve(struct redis *s, uint64_t len)
{
    return redis_disk_has_reserve(redis_claim_disk(s->claim), len) ? 0 : -ENOSPC;
}

static int admit_put(struct redis *s, const struct store_put *p, bool is_essential)
{
    uint64_t len = LOG_OVERHEAD + 4 * p->key.len + p->record.len + p->value.len;

    if (!is_essential && take_room(s, len) == 0)
        return 0;
    return is_essential || store_find_room_for(&s->base, p) == 0 ? use_reserve(s, len) : -ENOSPC;
}

/*
 * Changes keys, the first n_keys of args, by a script, and tells the open views what was there. The
 * script answers how many keys it added (sign is 1) or removed (-1). keep: the value stays.
 */
static int change_keys(struct redis *s, enum redis_script script, size_t n_keys,
                       const struct span *args, size_t n, int sign, bool keep)
{
    struct views_change changes[STORE_DROP_MAX];
    struct span words[STORE_DROP_MAX + 1];
    struct store_item replaced = STORE_ITEM_NONE;
    struct redis_reply *r = NULL;
    bool wanted = false;
    uint64_t session;
    int err;

    _Static_assert(STORE_DROP_MAX < REDIS_ARGS_MAX, "the keys and one flag");
    assert(n_keys <= n && n <= STORE_DROP_MAX);
    for (size_t i = 0; i < n_keys; i++)
        wanted |= views_begin(s->views, args[i], &changes[i]);
    /* Only a put replaces a value that a view may need. Its reader verifies what it gets. */
    if (sign > 0 && n_keys == 1 && changes[0].wants_value &&
        redis_get(&s->base, args[0], true, &replaced) == 0)
        changes[0].value = value_span(replaced.value);
    memcpy(words, args, n * sizeof(words[0]));
    words[n] = span_str(wanted ? "1" : "0");
    err = redis_values_run(s->values, script, words, n + 1, &r, &session);
    if (err == 0)
        count(s, session, sign * redis_reply_number(redis_reply_at(r, 1)));
    for (size_t i = 0; i < n_keys; i++) {
        struct span old = err == 0 ? redis_reply_bytes(redis_reply_at(r, 2 + i)) : (struct span){0};

        views_end(s->views, &changes[i],
                  err == 0            ? VIEWS_CHANGED
                  : err == -EHOSTDOWN ? VIEWS_UNKNOWN
                                      : VIEWS_UNCHANGED,
                  old);
        /* The probe removes it: others wait for this key's lock. */
        if (!keep && old.len >= REDIS_WHERE_MAX && old.data[0] == REDIS_PIECES)
            redis_values_forget(s->values, span_of(old.data + 1, REDIS_WHERE_MAX - 1));
    }
    store_item_fini(&replaced);
    redis_reply_free(r);
    return err;
}

static int put_key(struct redis *s, struct span key, struct span record, struct span value,
                   struct store_file *file, bool keep, bool is_essential)
{
    const char *mode = keep ? "keep" : file != NULL ? "file" : value.len > 0 ? "value" : "none";
    int64_t expires_ns = expiry_of_stored(key, record);
    struct buf where = {0}, expiry = {0};
    int err;

    assert(value.len == 0 || (file == NULL && !keep));
    if (value.len > INLINE_VALUE_MAX)
        return -EFBIG;
    err = admit_put(s, &(struct store_put){key, record, value, file, .keep = keep}, is_essential);
    if (err < 0)
        return err;
    buf_u8(&where, file != NULL ? REDIS_PIECES : value.len > 0 ? REDIS_INLINE : REDIS_NOWHERE);
    if (file != NULL)
        buf_add_span(&where, redis_file_name(file));
    if (expires_ns != 0)
        expiry_row_add(&expiry, expires_ns, (struct span){0});
    err = where.err < 0 ? where.err : expiry.err;
    if (err == 0)
        err = change_keys(s, is_essential ? REDIS_PUT_ESSENTIAL : REDIS_PUT, 1,
                          (struct span[]){key, buf_span(&where), record, span_str(mode), value,
                                          buf_span(&expiry)},
                          6, 1, keep);
    buf_fini(&expiry);
    buf_fini(&where);
    if (err == 0 && file != NULL)
        redis_file_keep(file);
    return err;
}

static int redis_put(struct store *base, struct span key, struct span record, struct span value,
                     struct store_file *file, bool keep)
{
    return put_key(redis_of(base), key, record, value, file, keep, store_key_is_essential(key));
}

static void redis_put_essential(struct store *base, struct store_put *p)
{
    p->err = put_key(redis_of(base), p->key, p->record, p->value, p->file, p->keep, true);
}

static int redis_drop_many(struct store *base, const struct span *keys, unsigned n)
{
    return change_keys(redis_of(base), REDIS_DROP, n, keys, n, -1, false);
}

static void redis_put_many(struct store *base, struct store_put *const *puts, unsigned n)
{
    parallel_put(redis_of(base)->putters, base, puts, n);
}

static int redis_drop(struct store *base, struct span key)
{
    return redis_drop_many(base, &key, 1);
}

static int redis_file_begin(struct store *base, uint64_t size, struct store_file **out)
{
    int err = take_room(redis_of(base), size);

    return err < 0 ? err : redis_values_begin(redis_of(base)->values, size, out);
}

static int redis_store_iter_new(struct store *base, struct store_iter **out)
{
    struct redis *s = redis_of(base);

    return redis_iter_new(s->pool, s->views, NULL, out);
}

static int redis_view_new(struct store *base, struct store_iter **out)
{
    struct redis *s = redis_of(base);

    return redis_iter_new(s->pool, s->views, s->values, out);
}

/* Asks Redis first: a change that its answer may show was announced before, and so is known. */
static int redis_view_get(struct store *base, struct store_iter *view, struct span key,
                          struct store_item *out)
{
    struct store_item now = STORE_ITEM_NONE, then = STORE_ITEM_NONE;
    enum redis_place place = REDIS_NOWHERE;
    struct span name = {0}, record = {0};
    struct buf stored = {0};
    int err = redis_get(base, key, true, &now);
    int changed = redis_iter_before(view, key, &stored, &then.value);

    if (changed == 0 && err == 0) {
        *out = now;
        return 0;
    }
    if (changed != 0)
        err = changed < 0 ? changed : 0;
    if (err == 0 && stored.len > 0)
        err = redis_where_decode(buf_span(&stored), &place, &name, &record);
    buf_add_span(&then.record, record);
    if (err == 0)
        err = then.record.err;
    if (err == 0 && place == REDIS_PIECES)
        err = redis_values_open(redis_of(base)->values, name, &then.large);
    if (err < 0)
        store_item_fini(&then);
    else
        *out = then;
    store_item_fini(&now);
    buf_fini(&stored);
    return err;
}

/* --- expiries --------------------------------------------------------------------------------- */

static int expiries_list(struct store *base, struct span after, struct span before, unsigned cap,
                         struct buf *out)
{
    const struct redis_reply *rows;
    struct redis_reply *r;
    char count[16];
    size_t n;
    int err;

    (void)snprintf(count, sizeof(count), "%u", cap);
    err = redis_pool_run(redis_of(base)->pool, REDIS_EXPIRIES_LIST,
                         (struct span[]){after, before, span_str(count)}, 3, &r, NULL);
    if (err < 0)
        return err;
    rows = redis_reply_at(r, 1);
    n = redis_reply_len(rows);
    for (size_t i = 0; err == 0 && i < n; i++) {
        struct span row = redis_reply_bytes(redis_reply_at(rows, i));

        if (row.len <= UINT16_MAX)
            buf_bytes16(out, row);
        err = row.len <= UINT16_MAX ? out->err : -EBADMSG;
    }
    redis_reply_free(r);
    return err < 0 ? err : (int)n;
}

static int expiries_drop(struct store *base, struct span row)
{
    struct redis_reply *r;
    int err = redis_pool_run(redis_of(base)->pool, REDIS_EXPIRIES_DROP, &row, 1, &r, NULL);

    if (err == 0)
        redis_reply_free(r);
    return err;
}

/* --- blocks ----------------------------------------------------------------------------------- */

static uint64_t logged_len(const struct block *blocks, unsigned n)
{
    uint64_t len = 0;

    for (unsigned i = 0; i < n; i++)
        len += LOG_OVERHEAD + blocks[i].bytes.len;
    return len;
}

static int blocks_put(struct store *base, const struct block *blocks, unsigned n, bool sync)
{
    struct redis *s = redis_of(base);
    int err = take_room(s, logged_len(blocks, n));

    (void)sync; /* Redis syncs as it is configured */
    return err < 0 ? err : redis_blocks_put(s->values, REDIS_BLOCKS_PUT, blocks, n);
}

static int blocks_put_essential(struct store *base, const struct block *blocks, unsigned n,
                                bool sync)
{
    struct redis *s = redis_of(base);
    int err = use_reserve(s, logged_len(blocks, n));

    (void)sync;
    return err < 0 ? err : redis_blocks_put(s->values, REDIS_BLOCKS_PUT_ESSENTIAL, blocks, n);
}

static int blocks_drop(struct store *base, const struct block_ref *refs, unsigned n)
{
    return redis_blocks_drop(redis_of(base)->pool, refs, n);
}

static int blocks_has(struct store *base, const struct block_ref *refs, unsigned n, bool *has)
{
    return redis_blocks_has(redis_of(base)->pool, refs, n, has);
}

static int blocks_get(struct store *base, const struct block_ref *refs, unsigned n, uint8_t *out,
                      int *lens)
{
    return redis_blocks_get(redis_of(base)->pool, refs, n, out, lens);
}

static int blocks_list(struct store *base, struct block_ref after, struct block_ref *out,
                       unsigned cap)
{
    return redis_blocks_list(redis_of(base)->pool, after, out, cap);
}

/* --- values of the node --------------------------------------------------------------------- */

static int redis_state_get(struct store *base, const char *name, struct buf *out)
{
    struct span arg = span_str(name);
    struct redis_reply *r;
    int err = redis_pool_run(redis_of(base)->pool, REDIS_STATE_GET, &arg, 1, &r, NULL);

    if (err < 0)
        return err;
    if (redis_reply_kind(redis_reply_at(r, 1)) == REDIS_BYTES)
        err = redis_state_decode(name, redis_reply_bytes(redis_reply_at(r, 1)), out);
    else
        err = -ENOENT;
    redis_reply_free(r);
    return err;
}

static int redis_state_put(struct store *base, const char *name, struct span value)
{
    struct buf stored = {0};
    struct redis_reply *r;
    int err = redis_state_encode(name, value, &stored);

    if (err == 0)
        err = redis_pool_run(redis_of(base)->pool, REDIS_STATE_PUT,
                             (struct span[]){span_str(name), buf_span(&stored)}, 2, &r, NULL);
    buf_fini(&stored);
    if (err == 0)
        redis_reply_free(r);
    return err;
}

/* --- the store itself ----------------------------------------------------------------------- */

/* Never asks Redis, which may be down: /status and HELLO must answer at once. */
static int redis_stats(struct store *base, struct store_stats *out)
{
    struct redis *s = redis_of(base);
    struct redis_memory m = redis_claim_memory(s->claim);

    *out = (struct store_stats){0};
    pthread_mutex_lock(&s->lock);
    recount_locked(s);
    out->n_keys = s->n_keys > 0 ? (uint64_t)s->n_keys : 0;
    pthread_mutex_unlock(&s->lock);
    out->n_bytes = m.used; /* of all that is in this Redis */
    out->disk_total = m.total;
    out->disk_free = m.used < m.total ? m.total - m.used : 0;
    out->disk_room = out->disk_free;
    redis_disk_limit(redis_claim_disk(s->claim), out);
    return 0;
}

static int redis_probe(struct store *base)
{
    struct redis *s = redis_of(base);
    struct redis_reply *r;
    uint64_t session;
    int err = redis_pool_run(s->pool, REDIS_PROBE, NULL, 0, &r, &session);

    if (err < 0)
        return err;
    redis_reply_free(r);
    err = look_at_redis(s);
    if (err == 0)
        err = redis_claim_sync(s->claim);
    if (err < 0)
        return err;
    if (atomic_load(&s->swept) != session && redis_values_sweep(s->values) == 0)
        atomic_store(&s->swept, session);
    redis_values_tidy(s->values, UINT_MAX);
    return 0;
}

static int redis_damage(struct store *base, struct err *why)
{
    return redis_pool_ended(redis_of(base)->pool, why);
}

static void redis_explain(struct store *base, struct err *out)
{
    struct redis *s = redis_of(base);

    if (redis_pool_state(s->pool, out) == 0)
        redis_pool_complaint(s->pool, out);
}

static void redis_close(struct store *base)
{
    struct redis *s = redis_of(base);
    struct redis_reply *r;
    bool has_answered;

    if (s->values != NULL)
        redis_values_tidy(s->values, UINT_MAX);
    has_answered = s->pool != NULL && redis_pool_run(s->pool, REDIS_PROBE, NULL, 0, &r, NULL) == 0;
    if (has_answered)
        redis_reply_free(r);
    redis_values_free(s->values);
    redis_pool_close(s->pool);
    if (has_answered)
        (void)redis_claim_leave(s->claim); /* else the next start is careful */
    redis_claim_free(s->claim);
    views_free(s->views);
    workers_free(s->putters);
    pthread_mutex_destroy(&s->lock);
    if (s->lock_fd >= 0)
        close(s->lock_fd);
    free(s->name);
    free(s->node_id);
    free(s->dir);
    free(s);
}

static const struct store_ops redis_ops = {
    .get = redis_get,
    .put = redis_put,
    .put_essential = redis_put_essential,
    .put_many = redis_put_many,
    .drop = redis_drop,
    .drop_many = redis_drop_many,
    .expiries_list = expiries_list,
    .expiries_drop = expiries_drop,
    .file_begin = redis_file_begin,
    .file_write = redis_file_write,
    .file_finish = redis_file_finish,
    .file_abort = redis_file_abort,
    .blocks_put = blocks_put,
    .blocks_put_essential = blocks_put_essential,
    .blocks_drop = blocks_drop,
    .blocks_has = blocks_has,
    .blocks_get = blocks_get,
    .blocks_list = blocks_list,
    .iter_new = redis_store_iter_new,
    .iter_seek = redis_iter_seek,
    .iter_valid = redis_iter_valid,
    .iter_next = redis_iter_next,
    .iter_key = redis_iter_key,
    .iter_record = redis_iter_record,
    .iter_err = redis_iter_err,
    .iter_free = redis_iter_free,
    .view_new = redis_view_new,
    .view_get = redis_view_get,
    .state_get = redis_state_get,
    .state_put = redis_state_put,
    .stats = redis_stats,
    .probe = redis_probe,
    .damage = redis_damage,
    .explain = redis_explain,
    .close = redis_close,
    .kind = "redis",
};

int store_redis_trust(struct store *base)
{
    return redis_claim_trust(redis_of(base)->claim);
}

int store_redis_condemn(const char *dir, struct store *s, struct err *err)
{
    struct err why;

    if (s != NULL && redis_pool_ended(redis_of(s)->pool, &why) < 0 &&
        redis_claim_taken(redis_of(s)->claim))
        return err_set(err, -EBUSY, "%s", why.msg);
    return redis_claim_condemn(dir, err);
}

/*
 * Makes the name of the connections, for people who ask Redis for its clients. It has no white
 * space, which Redis refuses.
 */
static char *name_for(const char *node_id)
{
    char *name = malloc(strlen(node_id) + 8);

    if (name == NULL)
        return NULL;
    (void)snprintf(name, strlen(node_id) + 8, "kvnode:%s", node_id);
    for (char *c = name; *c != '\0'; c++)
        if (*c <= ' ' || *c > '~')
            *c = '_';
    return name;
}

static int redis_new(const char *dir, const char *node_id, struct redis **out)
{
    struct redis *s = calloc(1, sizeof(*s));
    int err = 0;

    if (s == NULL)
        return -ENOMEM;
    s->base.ops = &redis_ops;
    s->lock_fd = -1;
    pthread_mutex_init(&s->lock, NULL);
    s->dir = strdup(dir);
    s->node_id = strdup(node_id);
    s->name = name_for(node_id);
    if (s->dir == NULL || s->node_id == NULL || s->name == NULL)
        err = -ENOMEM;
    if (err == 0)
        err = views_new(memory_budget(MEMORY_REDIS_VIEWS), &s->views);
    if (err == 0)
        err = workers_new(PARALLEL_PUT_THREADS, "kv-redis-put", &s->putters);
    if (err < 0)
        redis_close(&s->base);
    else
        *out = s;
    return err;
}

int store_redis_open(const struct store_redis_opts *opts, struct store **out, bool *fresh,
                     bool *distrusted, struct err *err)
{
    struct redis_pool_opts po = {.url = opts->url,
                                 .begin = redis_claim_begin,
                                 .on_seq = redis_claim_on_seq,
                                 .stopped = opts->stopped,
                                 .may_wait = opts->may_wait,
                                 .may_wait_arg = opts->may_wait_arg};
    struct redis *s;
    int ret = redis_new(opts->dir, opts->node_id, &s);

    if (ret < 0)
        return err_set(err, ret, "no memory");
    ret = data_dir_open(s->dir, s->node_id, &s->lock_fd, err);
    if (ret == 0)
        ret = redis_claim_new(opts, s->dir, s->node_id, &s->claim, err);
    po.name = s->name;
    po.arg = s->claim;
    if (ret == 0)
        ret = redis_pool_open(&po, &s->pool, err);
    if (ret == 0) {
        ret = redis_values_new(s->pool, redis_claim_token(s->claim), &s->values);
        if (ret < 0)
            err_set(err, ret, "no memory");
    }
    if (ret < 0) {
        redis_close(&s->base);
        return ret;
    }
    s->base.features = redis_claim_features(s->claim);
    *fresh = redis_claim_fresh(s->claim);
    *distrusted = redis_claim_distrusted(s->claim);
    *out = &s->base;
    return 0;
}
