/* format.c - the format of a node's store, and the id of the cluster that it belongs to. */
#include "node/replica/format.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/proto/keypath.h"

/* u64 cluster id, u8 undecided, u64 ring fingerprint, u8 format if above 2. 0.1.0 ignores it. */
#define STATE_CLUSTER "cluster"
/* One byte. A program refuses to open a store whose format it does not know. */
#define STATE_FORMAT "format"

struct state {
    uint64_t cluster;
    unsigned number;
    bool undecided;
    uint64_t ring;
};

#define UNDECIDED ((struct state){.number = 1, .undecided = true})
#define FORMAT_1 ((struct state){.number = 1})

struct format {
    const struct replica_opts *opts;
    const struct layout *first; /* the replica's, when it was opened */
    pthread_mutex_t lock;       /* for changes */
    _Atomic uint64_t cluster;
    _Atomic unsigned number;
    _Atomic bool undecided;
    _Atomic unsigned expected; /* see format_upgrade() */
    uint8_t offers[];          /* by node: the format that it would found; 0: it has not said */
};

static int write_state(struct store *s, struct state state)
{
    struct buf bytes = {0};
    int err;

    buf_u64(&bytes, state.cluster);
    buf_u8(&bytes, state.undecided);
    buf_u64(&bytes, state.ring);
    if (state.number > 2)
        buf_u8(&bytes, (uint8_t)state.number);
    err = bytes.err != 0 ? bytes.err : s->ops->state_put(s, STATE_CLUSTER, buf_span(&bytes));
    buf_fini(&bytes);
    return err;
}

/* -ENOENT leaves format 1 in *out. */
static int read_state(struct store *s, struct state *out)
{
    struct buf bytes = {0};
    int err = s->ops->state_get(s, STATE_CLUSTER, &bytes);
    struct cursor c = cursor_of(buf_span(&bytes));

    out->cluster = cursor_u64(&c);
    out->undecided = cursor_u8(&c) != 0;
    out->ring = cursor_u64(&c);
    out->number = out->cluster == 0 ? 1 : cursor_left(&c) > 0 ? cursor_u8(&c) : 2;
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

int format_assign(struct store *s, uint64_t cluster)
{
    const uint8_t number = FORMAT_NEWEST;
    int err = s->ops->state_put(s, STATE_FORMAT, span_of(&number, 1));

    return err < 0 ? err : write_state(s, (struct state){.cluster = cluster, .number = number});
}

/* In the reverse order of format_describe(), which thus never reports a state in between. */
static void publish(struct format *f, struct state state)
{
    atomic_store(&f->number, state.number);
    atomic_store(&f->cluster, state.cluster);
    atomic_store(&f->undecided, state.undecided);
}

static int save(struct format *f, struct state state)
{
    int err;

    state.ring = ring_fingerprint(f->first->ring);
    err = write_state(f->opts->store, state);
    if (err == 0)
        publish(f, state);
    return err;
}

static int load(struct format *f)
{
    struct state state;
    int err = read_state(f->opts->store, &state);
    bool same_ring = state.ring == ring_fingerprint(f->first->ring), leaves;

    publish(f, state);
    /* A store without keys takes a new ring (placement.h), and so leaves its cluster. */
    if (f->first->epoch == 0)
        leaves = !same_ring && f->opts->placed_by.len == 0;
    else
        leaves = f->opts->rejoins && f->cluster != f->first->cluster;
    if (err == 0 && f->cluster != 0 && leaves)
        err = save(f, UNDECIDED);
    return err;
}

/* Older programs are locked out first. After a crash in between, the node is in its old format. */
static int enter_locked(struct format *f, unsigned number, uint64_t cluster)
{
    struct store *s = f->opts->store;
    const uint8_t byte = (uint8_t)number;
    int err;

    if (format_cluster(f) != 0 && (format_cluster(f) != cluster || format_number(f) >= number))
        return 0;
    err = s->ops->state_put(s, STATE_FORMAT, span_of(&byte, 1));
    if (err == 0)
        err = save(f, (struct state){.cluster = cluster, .number = number});
    if (err == 0)
        log_event(EVENT_FORMAT, "format=%u cluster_id=%016" PRIx64, number, cluster);
    return err;
}

static uint64_t new_id(const struct format *f)
{
    return hash_fmix64(~f->opts->seed) | 1;
}

static unsigned own_offer(const struct format *f)
{
    return f->opts->format != 0 ? f->opts->format : FORMAT_NEWEST;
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
    unsigned number = own_offer(f);

    for (unsigned i = 1; i < f->first->n_nodes; i++)
        number = (unsigned)min_u64(number, f->offers[i]);
    return f->opts->self == 0 && number != 0 ? enter_locked(f, number, new_id(f)) : 0;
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
    return err == 0 && empty ? save(f, UNDECIDED) : err;
}

int format_open(const struct replica_opts *opts, const struct layout *first, struct format **out,
                struct err *err)
{
    struct format *f = calloc(1, sizeof(*f) + first->n_nodes * sizeof(f->offers[0]));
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
        ret = opts->format == 1 ? save(f, FORMAT_1) : found_if_all_undecided(f);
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

unsigned format_number(const struct format *f)
{
    return atomic_load(&f->number);
}

void format_describe(const struct format *f, struct answer *a)
{
    a->undecided = format_undecided(f);
    a->cluster = format_cluster(f);
    a->format = (uint8_t)(a->undecided && a->cluster == 0 ? own_offer(f) : format_number(f));
}

bool format_locks_out(const struct format *f, enum frame_version frame)
{
    return frame_number(frame) < format_number(f);
}

const char *format_refusal(const struct format *f)
{
    return format_number(f) == 2
               ? "the cluster is in format 2: update this program to 0.2.0 or later"
               : "the cluster is in format 3: update this program to 0.3.0 or later";
}

int format_enter(struct format *f, unsigned number, uint64_t cluster)
{
    int err;

    pthread_mutex_lock(&f->lock);
    err = enter_locked(f, number, cluster);
    pthread_mutex_unlock(&f->lock);
    return err;
}

/* True if format 3 would claim that the cluster has had parent records from its start. */
static bool implies_parents(const struct format *f)
{
    const struct layout *l = membership_layout(f->opts->membership);

    return l->epoch == 0 && layout_parents(l, FORMAT_NEWEST) == PARENTS_TRUSTED;
}

int format_upgrade(struct format *f, const struct message *hello)
{
    if (hello->format > 2 && format_number(f) <= 2 && implies_parents(f))
        return -EINVAL;
    atomic_store(&f->expected, frame_number(hello->frame));
    if (hello->cluster != 0)
        return format_enter(f, (unsigned)max_u64(hello->format, 2), hello->cluster);
    return f->opts->self == 0 ? format_enter(f, 2, new_id(f)) : 0;
}

int format_learn(struct format *f, unsigned node, const struct answer *hello, bool knows_us)
{
    int err = 0;

    if (is_unexpected(f, hello->cluster) || (hello->cluster == 0 && !may_found(f)))
        return 0;
    if (hello->cluster != 0) {
        bool belongs = knows_us || format_undecided(f) || format_cluster(f) == hello->cluster;

        return belongs ? format_enter(f, answer_format(hello), hello->cluster) : 0;
    }
    pthread_mutex_lock(&f->lock);
    f->offers[node] = hello->undecided ? (uint8_t)max_u64(hello->format, 2) : 0;
    if (format_undecided(f))
        err = hello->undecided ? found_if_all_undecided(f) : save(f, FORMAT_1);
    pthread_mutex_unlock(&f->lock);
    return err;
}

/* Returns the format that a node must be in to carry out the request. */
static unsigned format_needed(const struct message *m)
{
    if (m->format > 2 && m->kind != MSG_HELLO && m->kind != MSG_READ && m->kind != MSG_LIST)
        return m->format;
    if (m->kind == MSG_ACCEPT && record_needs_format_3(&m->record))
        return 3;
    if (m->kind == MSG_ACCEPT)
        return m->record.generation != 0 || key_is_internal(m->key) ? 2 : 1;
    return m->kind == MSG_STAGE ? 2 : 1;
}

int format_admit(struct format *f, const struct message *m, struct err *why)
{
    unsigned named = m->cluster != 0 ? (unsigned)max_u64(m->format, 2) : 1;
    uint64_t own;

    if (named > format_number(f) && named <= atomic_load(&f->expected) &&
        !is_unexpected(f, m->cluster))
        (void)format_enter(f, named, m->cluster); /* if not, the request is refused below */
    own = format_cluster(f);
    if (own == 0 && is_unexpected(f, m->cluster))
        own = f->opts->cluster;
    if (format_locks_out(f, m->frame) && m->kind != MSG_HELLO) /* which has a refusal of its own */
        return err_set(why, -EOPNOTSUPP, "%s", format_refusal(f));
    if (own != 0 && m->cluster != 0 && m->cluster != own)
        return err_set(why, -EMEDIUMTYPE,
                       "the request is for cluster %016" PRIx64 ", this node is in %016" PRIx64,
                       m->cluster, own);
    if (m->kind == MSG_ACCEPT && m->frame != FRAME_3 && format_undecided(f) && own_offer(f) > 2 &&
        implies_parents(f) && memchr(m->key.data, '/', m->key.len) != NULL)
        return err_set(why, -EAGAIN, "this new cluster has yet to choose its format");
    if (format_needed(m) > format_number(f))
        return err_set(why, -EAGAIN, "this node is still in format %u", format_number(f));
    return 0;
}
