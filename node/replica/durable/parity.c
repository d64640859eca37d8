/* parity.c - the state "parity": u64 setting, u64 digest of the last check. */
#include "node/replica/durable/parity.h"

#include <endian.h>
#include <errno.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"

#define STATE_PARITY "parity"

int parity_open(struct parity *p, struct store *store)
{
    struct buf state = {};
    int err = store->ops->state_get(store, STATE_PARITY, &state);
    struct cursor c = cursor_of(buf_span(&state));

    p->store = store;
    p->save_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    p->setting = cursor_u64(&c);
    p->checked = cursor_u64(&c);
    p->is_all_whole = store_pledge_totals(store).shard_len == 0;
    p->vetting = p->is_all_whole ? VETTING_DONE : VETTING_AFTER_COPY;
    buf_fini(&state);
    return err == -ENOENT ? 0 : err;
}

static int save_locked(struct parity *p, uint64_t setting, uint64_t checked)
{
    uint64_t state[] = {htole64(setting), htole64(checked)};
    int err = 0;

    if (setting != p->setting || checked != p->checked)
        err = p->store->ops->state_put(p->store, STATE_PARITY, span_of(state, sizeof(state)));
    if (err == 0) {
        p->setting = setting;
        p->checked = checked;
    }
    return err;
}

int parity_adopt(struct parity *p, uint64_t number)
{
    int err;

    if (number <= p->setting)
        return 0;
    pthread_mutex_lock(&p->save_lock);
    err = save_locked(p, max_u64(number, p->setting), p->checked);
    pthread_mutex_unlock(&p->save_lock);
    return err;
}

int parity_set_checked(struct parity *p, uint64_t digest)
{
    int err;

    pthread_mutex_lock(&p->save_lock);
    err = save_locked(p, p->setting, digest);
    pthread_mutex_unlock(&p->save_lock);
    return err;
}

bool parity_lets_vote(struct parity *p)
{
    (void)atomic_compare_exchange_strong(&p->vetting, &(enum shard_vetting){VETTING_AFTER_COPY},
                                         VETTING_COLLECTS);
    return p->vetting == VETTING_DONE;
}

uint64_t parity_awaited_len(struct parity *p)
{
    int64_t len = store_pledge_totals(p->store).retired_len - (int64_t)p->stuck_len;

    return len > 0 && !p->is_held_up ? (uint64_t)len : 0;
}

unsigned parity_holders_needed(const struct layout *l)
{
    return (unsigned)max_u64(ring_n_replicas(l->ring),
                             l->target != nullptr ? ring_n_replicas(l->target) : 0);
}

bool parity_counts_on(const struct layout *l, unsigned node)
{
    return l->phase == LAYOUT_CLEANUP ? ring_has(l->ring, node) : layout_is_member(l, node);
}

uint64_t parity_digest(const struct layout *l, const struct incarnations *in)
{
    uint64_t epoch = (uint64_t)l->epoch + (l->phase == LAYOUT_CLEANUP);
    uint64_t digest = epoch << 1 | (l->target != nullptr);

    for (unsigned i = 0; i < l->n_nodes; i++)
        if (parity_counts_on(l, i))
            digest = hash_fmix64(digest + 1) ^ incarnations_get(in, i);
    return hash_fmix64(digest) | 1;
}
