/* format.c - the format of a node's store, and the id of the cluster that it belongs to. */
#include "node/replica/format.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/proto/keypath.h"

/* u64 cluster id, u8 undecided, u64 ring fingerprint. Version 0.1.0 ignores it. */
#define STATE_CLUSTER "cluster"
/* One byte. A program refuses to open a store whose format it does not know. */
#define STATE_FORMAT "format"

struct format {
    const struct replica_opts *opts;
    const struct layout *first; /* the replica's, when it was opened */
    pthread_mutex_t lock;       /* for changes */
    _Atomic uint64_t cluster;
    _Atomic bool undecided;
    _Atomic bool expects_id; /* see format_upgrade() */
    bool peer_undecided[];   /* by node index */
};

struct state {
    uint64_t cluster;
    bool undecided;
    uint64_t ring;
};

static int write_state(struct store *s, struct state state)
{
    struct buf bytes = {0};
    int err;

    buf_u64(&bytes, state.cluster);
    buf_u8(&bytes, state.undecided);
    buf_u64(&bytes, state.ring);
    err = bytes.err != 0 ? bytes.err : s->ops->state_put(s, STATE_CLUSTER, buf_span(&bytes));
    buf_fini(&bytes);
    return err;
}

/* -ENOENT leaves zeros in *out. */
static int read_state(struct store *s, struct state *out)
{
    struct buf bytes = {0};
    int err = s->ops->state_get(s, STATE_CLUSTER, &bytes);
    struct cursor c = cursor_of(buf_span(&bytes));

    out->cluster = cursor_u64(&c);
    out->undecided = cursor_u8(&c) != 0;
    out->ring = cursor_u64(&c);
    if (err == 0 && (c.err != 0 || cursor_left(&c) > 0))
        err = -EBADMSG;
    buf_fini(&bytes);
    return err;
}

int format_read_cluster(struct store *s, uint64_t *out)
{
    struct state state;
    int err = read_state(s, &state);

    if (err < 0 && err != -ENOENT)
        return err;
    *out = state.cluster;
    return 0;
}

int format_replace_cluster(struct store *s, uint64_t cluster)
{
    struct state state;
    int err = read_state(s, &state);

    state.cluster = cluster;
    return err < 0 ? err : write_state(s, state);
}

static int save(struct format *f, uint64_t cluster, bool undecided)
{
    struct state state = {cluster, undecided, ring_fingerprint(f->first->ring)};
    int err = write_state(f->opts->store, state);

    if (err < 0)
        return err;
    /* In this order, so that a concurrent answer never claims format 1 in between. */
    atomic_store(&f->cluster, cluster);
    atomic_store(&f->undecided, undecided);
    return 0;
}

static int load(struct format *f)
{
    struct state state;
    int err = read_state(f->opts->store, &state);
    bool same_ring = state.ring == ring_fingerprint(f->first->ring), leaves;

    f->cluster = state.cluster;
    f->undecided = state.undecided;
    /* A store without keys takes a new ring (placement.h), and so leaves its cluster. */
    if (f->first->epoch == 0)
        leaves = !same_ring && f->opts->placed_by.len == 0;
    else
        leaves = f->opts->rejoins && f->cluster != f->first->cluster;
    if (err == 0 && f->cluster != 0 && leaves)
        err = save(f, 0, true);
    return err;
}

/* Older programs are locked out first. After a crash in between, the node is still in format 1. */
static int enter_format_2(struct format *f, uint64_t cluster)
{
    struct store *s = f->opts->store;
    const uint8_t format = 2;
    int err = s->ops->state_put(s, STATE_FORMAT, span_of(&format, 1));

    if (err == 0)
        err = save(f, cluster, false);
    if (err == 0)
        log_event(LOG_LEVEL_INFO, "format", "format=2 cluster_id=%016" PRIx64, cluster);
    return err;
}

static int choose_id(struct format *f)
{
    return enter_format_2(f, hash_fmix64(~f->opts->seed) | 1);
}

static bool may_found(const struct format *f)
{
    return f->opts->cluster == 0 && membership_layout(f->opts->membership)->epoch == 0;
}

static bool is_unexpected(const struct format *f, uint64_t cluster)
{
    return cluster != 0 && f->opts->cluster != 0 && cluster != f->opts->cluster;
}

static int found_if_all_undecided(struct format *f)
{
    if (f->opts->self != 0)
        return 0;
    for (unsigned i = 1; i < f->first->n_nodes; i++)
        if (!f->peer_undecided[i])
            return 0;
    return choose_id(f);
}

/* A store without the state is in format 1, unless it was never used. */
static int init_state(struct format *f)
{
    struct store *s = f->opts->store;
    struct buf incarnation = {0};
    bool empty = false;
    int err = s->ops->state_get(s, "incarnation", &incarnation);

    buf_fini(&incarnation);
    if (err == -ENOENT)
        err = store_is_empty(s, &empty);
    return err == 0 && empty ? save(f, 0, true) : err;
}

int format_open(const struct replica_opts *opts, const struct layout *first, struct format **out,
                struct err *err)
{
    struct format *f = calloc(1, sizeof(*f) + first->n_nodes * sizeof(bool));
    int ret;

    if (f == NULL)
        return err_set(err, -ENOMEM, "no memory for the replica");
    f->opts = opts;
    f->first = first;
    pthread_mutex_init(&f->lock, NULL);
    ret = load(f);
    if (ret == -ENOENT)
        ret = init_state(f);
    if (ret == 0 && format_undecided(f) && may_found(f))
        ret = opts->format == 1 ? save(f, 0, false) : found_if_all_undecided(f);
    if (ret < 0) {
        format_close(f);
        return err_set(err, ret, "cannot read or write this store's cluster id: %s",
                       strerror(-ret));
    }
    if (is_unexpected(f, f->cluster)) {
        ret = err_set(err, -EMEDIUMTYPE,
                      "this store is of cluster %016" PRIx64 ", but cluster_id is %016" PRIx64
                      "; if it is a copy, see --separate",
                      format_cluster(f), opts->cluster);
        format_close(f);
        return ret;
    }
    *out = f;
    return 0;
}

void format_close(struct format *f)
{
    if (f == NULL)
        return;
    pthread_mutex_destroy(&f->lock);
    free(f);
}

uint64_t format_cluster(const struct format *f)
{
    return atomic_load(&f->cluster);
}

bool format_undecided(const struct format *f)
{
    return atomic_load(&f->undecided);
}

int format_upgrade(struct format *f, uint64_t cluster)
{
    int err = 0;

    pthread_mutex_lock(&f->lock);
    if (cluster == 0 && f->opts->self != 0)
        atomic_store(&f->expects_id, true);
    else if (format_cluster(f) == 0)
        err = cluster != 0 ? enter_format_2(f, cluster) : choose_id(f);
    pthread_mutex_unlock(&f->lock);
    return err;
}

int format_learn(struct format *f, unsigned node, const struct answer *hello, bool knows_us)
{
    int err = 0;

    if (is_unexpected(f, hello->cluster) || (hello->cluster == 0 && !may_found(f)))
        return 0;
    if (hello->cluster != 0)
        return knows_us || format_undecided(f) ? format_upgrade(f, hello->cluster) : 0;
    pthread_mutex_lock(&f->lock);
    f->peer_undecided[node] = hello->undecided;
    if (format_undecided(f))
        err = hello->undecided ? found_if_all_undecided(f) : save(f, 0, false);
    pthread_mutex_unlock(&f->lock);
    return err;
}

static bool stores_format_2(const struct message *m)
{
    return m->kind == MSG_STAGE ||
           (m->kind == MSG_ACCEPT && (m->record.generation != 0 || key_is_internal(m->key)));
}

int format_admit(struct format *f, const struct message *m, struct err *why)
{
    uint64_t own = format_cluster(f);

    if (own == 0 && is_unexpected(f, m->cluster))
        own = f->opts->cluster;
    if (own == 0 && m->cluster != 0 && atomic_load(&f->expects_id) &&
        format_upgrade(f, m->cluster) == 0)
        own = format_cluster(f);
    if (own == 0)
        return stores_format_2(m) ? err_set(why, -EAGAIN, "this node is still in format 1") : 0;
    if (m->legacy && m->kind != MSG_HELLO) /* which has a refusal of its own */
        return err_set(why, -EOPNOTSUPP, FORMAT_REFUSAL);
    if (m->cluster != 0 && m->cluster != own)
        return err_set(why, -EMEDIUMTYPE,
                       "the request is for cluster %016" PRIx64 ", this node is in %016" PRIx64,
                       m->cluster, own);
    return 0;
}
