/*
 * traffic.c - counters only grow, and a reader subtracts two samples. Each row has a serial number,
 * so the reader can tell when one was displaced and made anew. The totals include those.
 */
#include "node/activity/traffic.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"
#include "common/base/minmax.h"
#include "common/base/text.h"
#include "common/proto/key_class.h"

#define CLIENTS_MAX 768U
#define DIRS_MAX 1024U
#define WATCHES_MAX 8U
#define DIR_LEVELS 2U
#define DIR_LEN_MAX 200U /* beyond the prefix; a longer name counts for its parent */
/* Mounts probe the nodes every few seconds. HTTP clients come and go with their requests. */
#define PROBER_ABSENT_US 10000000U
#define CLIENT_ABSENT_US 60000000U

struct row {
    struct hash_link link;
    struct list by_use;
    uint64_t serial;
    struct traffic_counts counts;
};

struct client_row {
    struct row row;
    uint64_t since_us, seen_us, active_us;
    uint64_t n_recalls;
    struct actor actor;
    struct peer peer;
};

struct dir_row {
    struct row row;
    uint64_t client, watch; /* their serial numbers */
    uint8_t len, name[DIR_LEN_MAX];
};

struct rows {
    struct hash_table by_hash;
    struct list by_use; /* oldest first */
};

struct watched_prefix {
    struct buf prefix;
    uint64_t serial, until_us;
    struct traffic_counts total;
};

struct traffic {
    struct clock *clock;
    _Atomic uint64_t watched_until_us;
    pthread_mutex_t lock; /* guards the rest */
    uint64_t last_serial;
    struct rows clients, dirs;
    struct watched_prefix watches[WATCHES_MAX];
};

static_assert(CLIENTS_MAX * (sizeof(struct client_row) + 32) +
                      DIRS_MAX * (sizeof(struct dir_row) + 32) + WATCHES_MAX * KEY_LEN_MAX <=
                  1U << 20,
              "the tables take at most 1 MiB");

static uint64_t now_us(const struct traffic *t)
{
    return t->clock->mono_us(t->clock);
}

struct traffic *traffic_new(struct clock *clock)
{
    struct traffic *t = calloc(1, sizeof(*t));

    if (t == NULL)
        return NULL;
    t->clock = clock;
    t->last_serial = clock->mono_us(clock); /* beyond those of an earlier process */
    pthread_mutex_init(&t->lock, NULL);
    list_init(&t->clients.by_use);
    list_init(&t->dirs.by_use);
    return t;
}

static void rows_fini(struct rows *rows)
{
    for (struct list *at = rows->by_use.next, *next; at != &rows->by_use; at = next) {
        next = at->next;
        free(container_of(at, struct row, by_use));
    }
    hash_table_fini(&rows->by_hash);
}

void traffic_free(struct traffic *t)
{
    if (t == NULL)
        return;
    rows_fini(&t->clients);
    rows_fini(&t->dirs);
    for (unsigned i = 0; i < WATCHES_MAX; i++)
        buf_fini(&t->watches[i].prefix);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

/* --- counting --------------------------------------------------------------------------------- */

static void add(struct traffic_counts *to, struct traffic_counts more)
{
    to->n_requests += more.n_requests;
    to->n_read += more.n_read;
    to->n_written += more.n_written;
}

/* Returns the row with this hash, or a zeroed one of `size` bytes without a serial, or NULL. */
static void *use_row(struct rows *rows, uint64_t hash, size_t size, size_t n_max)
{
    struct hash_link *link = hash_table_find(&rows->by_hash, hash, NULL);
    struct row *row;

    if (link != NULL) {
        row = container_of(link, struct row, link);
        list_move(&rows->by_use, &row->by_use);
        return row;
    }
    if (rows->by_hash.n >= n_max) {
        row = container_of(rows->by_use.next, struct row, by_use);
        hash_table_remove(&rows->by_hash, &row->link);
        list_remove(&row->by_use);
        memset(row, 0, size);
    } else if ((row = calloc(1, size)) == NULL) {
        return NULL;
    }
    hash_table_add(&rows->by_hash, &row->link, hash);
    list_insert(&rows->by_use, &row->by_use);
    return row;
}

static bool is_absent(const struct client_row *c, uint64_t at_us)
{
    bool probes = c->actor.kind != CLIENT_HTTP && c->actor.kind != CLIENT_S3;

    return at_us > c->seen_us + (probes ? PROBER_ABSENT_US : CLIENT_ABSENT_US);
}

static struct client_row *use_client(struct traffic *t, const struct actor *actor, uint64_t id,
                                     uint64_t at_us)
{
    struct client_row *c = use_row(&t->clients, id, sizeof(*c), CLIENTS_MAX);

    if (c == NULL)
        return NULL;
    if (c->row.serial == 0 || is_absent(c, at_us))
        c->since_us = c->active_us = at_us;
    if (c->row.serial == 0) {
        c->row.serial = ++t->last_serial;
        c->actor = actor->kind == CLIENT_NODE ? *actor_self() : *actor;
        c->peer = *c->actor.peer;
        c->actor.peer = &c->peer;
    }
    c->seen_us = max_u64(c->seen_us, at_us);
    return c;
}

static void count_dir(struct traffic *t, struct watched_prefix *w, uint64_t client, struct span key,
                      struct traffic_counts counts)
{
    struct span rest = text_from(key, w->prefix.len), name = span_of(rest.data, 0);
    struct dir_row *d;

    for (size_t i = 0, n = 0; i < rest.len && i < DIR_LEN_MAX && n < DIR_LEVELS; i++) {
        if (rest.data[i] == '/') {
            name.len = i + 1;
            n++;
        }
    }
    add(&w->total, counts);
    d = use_row(&t->dirs, hash_fmix64(hash_fmix64(client) + w->serial) ^ hash_xxh3(name),
                sizeof(*d), DIRS_MAX);
    if (d == NULL)
        return;
    if (d->row.serial == 0) {
        d->row.serial = ++t->last_serial;
        d->client = client;
        d->watch = w->serial;
        d->len = (uint8_t)name.len;
        if (name.len > 0)
            memcpy(d->name, name.data, name.len);
    }
    add(&d->row.counts, counts);
}

bool traffic_is_watched(const struct traffic *t)
{
    return now_us(t) < t->watched_until_us;
}

void traffic_count(struct traffic *t, const struct actor *actor, struct span key,
                   struct traffic_counts counts)
{
    bool is_work = counts.n_requests + counts.n_read + counts.n_written > 0;
    uint64_t at_us = now_us(t), id = actor_id(actor);
    bool is_watched = is_work && at_us < t->watched_until_us;
    struct client_row *c;

    if (is_watched && !key_subject(key, &key))
        key = (struct span){0};
    pthread_mutex_lock(&t->lock);
    c = use_client(t, actor, id, at_us);
    if (c != NULL && is_work) {
        c->active_us = max_u64(c->active_us, at_us);
        add(&c->row.counts, counts);
    }
    for (struct watched_prefix *w = t->watches; is_watched && w < t->watches + WATCHES_MAX; w++)
        if (c != NULL && at_us < w->until_us && span_has_prefix(key, buf_span(&w->prefix)))
            count_dir(t, w, c->row.serial, key, counts);
    pthread_mutex_unlock(&t->lock);
}

void traffic_count_recall(struct traffic *t, const struct actor *actor)
{
    struct client_row *c;

    pthread_mutex_lock(&t->lock);
    c = use_client(t, actor, actor_id(actor), now_us(t));
    if (c != NULL)
        c->n_recalls++;
    pthread_mutex_unlock(&t->lock);
}

/* --- reading ---------------------------------------------------------------------------------- */

static struct watched_prefix *find_watch(struct traffic *t, struct span prefix, uint64_t at_us)
{
    for (struct watched_prefix *w = t->watches; w < t->watches + WATCHES_MAX; w++)
        if (at_us < w->until_us && span_eq(buf_span(&w->prefix), prefix))
            return w;
    return NULL;
}

int traffic_watch(struct traffic *t, struct span prefix, unsigned seconds)
{
    uint64_t at_us = now_us(t), until_us = at_us + seconds * UINT64_C(1000000);
    struct watched_prefix *w;
    int err = 0;

    pthread_mutex_lock(&t->lock);
    w = find_watch(t, prefix, at_us);
    for (unsigned i = 0; w == NULL && i < WATCHES_MAX; i++) {
        if (at_us >= t->watches[i].until_us) {
            w = &t->watches[i];
            *w = (struct watched_prefix){.prefix = w->prefix, .serial = ++t->last_serial};
            err = buf_set(&w->prefix, prefix);
        }
    }
    if (w != NULL && err == 0) {
        w->until_us = max_u64(w->until_us, until_us);
        t->watched_until_us = max_u64(t->watched_until_us, until_us);
    }
    pthread_mutex_unlock(&t->lock);
    return w == NULL ? -EBUSY : err;
}

static void add_counts(struct json *j, uint64_t serial, struct traffic_counts counts)
{
    field_number(j, "serial", serial);
    field_number(j, "requests", counts.n_requests);
    field_number(j, "read_bytes", counts.n_read);
    field_number(j, "written_bytes", counts.n_written);
}

static void add_clients(struct traffic *t, uint64_t at_us, struct json *j)
{
    field_begin(j, "clients", '[');
    for (struct list *at = t->clients.by_use.prev; at != &t->clients.by_use; at = at->prev) {
        const struct client_row *c = container_of(at, struct client_row, row.by_use);

        json_begin(j, '{');
        actor_json(j, &c->actor);
        field_flag(j, "present", !is_absent(c, at_us));
        field_number(j, "connected_s", (at_us - c->since_us) / 1000000);
        field_number(j, "idle_s", (at_us - c->active_us) / 1000000);
        add_counts(j, c->row.serial, c->row.counts);
        field_number(j, "recalls", c->n_recalls);
        json_end(j, '}');
    }
    json_end(j, ']');
}

static void add_dirs(struct traffic *t, const struct watched_prefix *w, struct json *j)
{
    field_begin(j, "total", '{');
    add_counts(j, w->serial, w->total);
    json_end(j, '}');
    field_begin(j, "directories", '[');
    for (struct list *at = t->dirs.by_use.prev; at != &t->dirs.by_use; at = at->prev) {
        const struct dir_row *d = container_of(at, struct dir_row, row.by_use);

        if (d->watch != w->serial)
            continue;
        json_begin(j, '{');
        field_number(j, "client_serial", d->client);
        json_field_key(j, "prefix", span_of(d->name, d->len));
        add_counts(j, d->row.serial, d->row.counts);
        json_end(j, '}');
    }
    json_end(j, ']');
}

void traffic_json(struct traffic *t, const struct span *prefix, struct json *j)
{
    const struct watched_prefix *w;
    uint64_t at_us;

    pthread_mutex_lock(&t->lock);
    at_us = now_us(t);
    w = prefix != NULL ? find_watch(t, *prefix, at_us) : NULL;
    field_number(j, "monotonic_us", at_us);
    field_flag(
        j, "full",
        t->clients.by_hash.n >= CLIENTS_MAX &&
            !is_absent(container_of(t->clients.by_use.next, struct client_row, row.by_use), at_us));
    add_clients(t, at_us, j);
    if (w != NULL)
        add_dirs(t, w, j);
    pthread_mutex_unlock(&t->lock);
}
