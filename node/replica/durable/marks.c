/* marks.c - the marks of this store and of its peers, in one table and one state of the store. */
#include "node/replica/durable/marks.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/base/hash.h"

/* u8 reverted; for each peer u64 XXH3 of its id, u64 own mark, u64 its incarnation, u64 its mark */
#define STATE "marks"

enum link {
    LINK_UNKNOWN,   /* its last response, if any, said nothing about this store */
    LINK_BEHIND,    /* it remembers a lower mark, and is to be told */
    LINK_CONFIRMED, /* it remembers the present one */
};

struct row {
    uint64_t id_hash;
    uint64_t own;               /* durable */
    uint64_t incarnation, mark; /* the peer's */
    enum link link;
    uint64_t covered; /* n_changes when own was last raised; 0: not since marks_open() */
    uint64_t raising; /* n_changes, while a save raises own; else 0 */
    bool is_checked;
};

struct marks {
    struct store *store;
    _Atomic uint64_t n_changes; /* the start counts as one */
    _Atomic bool reverted;
    pthread_mutex_t save_lock; /* held across the write; taken first */
    pthread_mutex_t lock;      /* guards the rest */
    struct row *rows;          /* never shrinks: a peer may remember a mark for good */
    size_t n_rows;
    bool unsaved; /* a peer's mark is */
};

/* Returns the row, which is new if there was none, or NULL without memory. */
static struct row *row_locked(struct marks *m, uint64_t id_hash)
{
    struct row *rows;

    for (size_t i = 0; i < m->n_rows; i++)
        if (m->rows[i].id_hash == id_hash)
            return &m->rows[i];
    rows = reallocarray(m->rows, m->n_rows + 1, sizeof(*rows));
    if (rows == NULL)
        return NULL;
    m->rows = rows;
    rows[m->n_rows] = (struct row){.id_hash = id_hash};
    return &rows[m->n_rows++];
}

static struct row *lock_row(struct marks *m, const char *peer)
{
    pthread_mutex_lock(&m->lock);
    return row_locked(m, hash_xxh3(span_str(peer)));
}

static struct row row_copy(struct marks *m, const char *peer)
{
    const struct row *row = lock_row(m, peer);
    struct row copy = row != NULL ? *row : (struct row){0};

    pthread_mutex_unlock(&m->lock);
    return copy;
}

/* --- the state -------------------------------------------------------------------------------- */

static int decode(struct marks *m, struct span state)
{
    struct cursor c = cursor_of(state);

    m->reverted = cursor_u8(&c) != 0;
    while (c.err == 0 && cursor_left(&c) > 0) {
        struct row *row = row_locked(m, cursor_u64(&c));

        if (row == NULL)
            return -ENOMEM;
        row->own = cursor_u64(&c);
        row->incarnation = cursor_u64(&c);
        row->mark = cursor_u64(&c);
    }
    return c.err;
}

int marks_open(struct store *store, struct marks **out)
{
    struct marks *m = calloc(1, sizeof(*m));
    struct buf state = {0};
    int err;

    if (m == NULL)
        return -ENOMEM;
    m->store = store;
    m->n_changes = 1;
    pthread_mutex_init(&m->save_lock, NULL);
    pthread_mutex_init(&m->lock, NULL);
    err = store->ops->state_get(store, STATE, &state);
    if (err == 0)
        err = decode(m, buf_span(&state));
    buf_fini(&state);
    if (err < 0 && err != -ENOENT) {
        marks_close(m);
        return err;
    }
    *out = m;
    return 0;
}

void marks_close(struct marks *m)
{
    if (m == NULL)
        return;
    pthread_mutex_destroy(&m->save_lock);
    pthread_mutex_destroy(&m->lock);
    free(m->rows);
    free(m);
}

int marks_erase(struct store *store)
{
    const uint8_t not_reverted = 0;

    return store->ops->state_put(store, STATE, span_of(&not_reverted, 1));
}

/* Encodes the state, with the marks raised that are due. Returns false if it is stored already. */
static bool begin_save(struct marks *m, bool reverted, struct buf *out)
{
    uint64_t n_changes = atomic_load(&m->n_changes);
    bool differs;

    pthread_mutex_lock(&m->lock);
    differs = m->unsaved || reverted != m->reverted;
    m->unsaved = false;
    buf_u8(out, reverted);
    for (struct row *row = m->rows; row != NULL && row < m->rows + m->n_rows; row++) {
        bool due = row->link == LINK_CONFIRMED && row->covered != n_changes;

        row->raising = due ? n_changes : 0;
        differs |= due;
        buf_u64(out, row->id_hash);
        buf_u64(out, row->own + due);
        buf_u64(out, row->incarnation);
        buf_u64(out, row->mark);
    }
    pthread_mutex_unlock(&m->lock);
    return differs;
}

/* A store that cannot write, as on a full disk, must not wait for a raised mark to serve reads. */
static void end_save(struct marks *m, int err)
{
    pthread_mutex_lock(&m->lock);
    m->unsaved |= err < 0;
    for (struct row *row = m->rows; row != NULL && row < m->rows + m->n_rows; row++) {
        if (row->raising == 0)
            continue;
        if (err < 0) {
            row->is_checked = true;
            continue;
        }
        row->own++;
        row->covered = row->raising;
        if (row->link == LINK_CONFIRMED)
            row->link = LINK_BEHIND;
    }
    pthread_mutex_unlock(&m->lock);
}

static int save_locked(struct marks *m, bool reverted)
{
    struct buf state = {0};
    int err = 0;

    if (begin_save(m, reverted, &state)) {
        err = state.err;
        if (err == 0)
            err = m->store->ops->state_put(m->store, STATE, buf_span(&state));
        end_save(m, err);
    }
    if (err == 0)
        atomic_store(&m->reverted, reverted);
    buf_fini(&state);
    return err;
}

int marks_save(struct marks *m)
{
    int err;

    pthread_mutex_lock(&m->save_lock);
    err = save_locked(m, m->reverted);
    pthread_mutex_unlock(&m->save_lock);
    return err;
}

int marks_set_reverted(struct marks *m, bool reverted)
{
    int err;

    pthread_mutex_lock(&m->save_lock);
    err = reverted != m->reverted ? save_locked(m, reverted) : 0;
    pthread_mutex_unlock(&m->save_lock);
    return err;
}

bool marks_reverted(const struct marks *m)
{
    return atomic_load(&m->reverted);
}

/* --- this store's marks ----------------------------------------------------------------------- */

void marks_note_change(struct marks *m)
{
    atomic_fetch_add(&m->n_changes, 1);
}

enum mark_verdict marks_compare(struct marks *m, const char *peer, uint64_t remembered)
{
    struct row *row = lock_row(m, peer);
    enum mark_verdict verdict = MARK_PLAUSIBLE;

    if (row != NULL && remembered > row->own) {
        row->link = LINK_UNKNOWN;
        verdict = MARK_REVERTED;
    } else if (row != NULL) {
        row->link = remembered < row->own ? LINK_BEHIND : LINK_CONFIRMED;
        row->is_checked |= row->link == LINK_CONFIRMED && row->covered != 0;
    }
    pthread_mutex_unlock(&m->lock);
    return verdict;
}

void marks_give_up(struct marks *m, const char *peer)
{
    struct row *row = lock_row(m, peer);

    if (row != NULL) {
        row->link = LINK_UNKNOWN;
        row->is_checked = true;
    }
    pthread_mutex_unlock(&m->lock);
}

uint64_t marks_to_tell(struct marks *m, const char *peer)
{
    struct row row = row_copy(m, peer);

    return row.link == LINK_BEHIND ? row.own : 0;
}

bool marks_are_checked(struct marks *m, const char *peer)
{
    return row_copy(m, peer).is_checked;
}

/* --- the peers' marks ------------------------------------------------------------------------- */

int marks_remember(struct marks *m, const char *peer, uint64_t incarnation, uint64_t mark)
{
    struct row *row = lock_row(m, peer);

    if (row != NULL && (incarnation != row->incarnation || mark > row->mark)) {
        row->incarnation = incarnation;
        row->mark = mark;
        m->unsaved = true;
    }
    pthread_mutex_unlock(&m->lock);
    return row != NULL ? 0 : -ENOMEM;
}

uint64_t marks_remembered(struct marks *m, const char *peer, uint64_t incarnation)
{
    struct row row = row_copy(m, peer);

    return row.incarnation == incarnation ? row.mark : 0;
}
