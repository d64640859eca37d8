/* store.c - stores the batches one after another, on the loop, and retries one that has failed. */
#include "common/keycache/impl.h"

#include <stdlib.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/client/round/op.h"

#define RETRY_US 250000U

static void store_next(struct keycache *kc);

static struct transport *transport_of(const struct keycache *kc)
{
    return client_options(kc->opts.client)->transport;
}

uint64_t batches_now_us(const struct keycache *kc)
{
    return transport_now_us(transport_of(kc));
}

void batches_wake(struct keycache *kc)
{
    if (!kc->woken && !kc->stopped) {
        kc->woken = true;
        kc->opts.wake(kc->opts.wake_arg);
    }
}

void batches_hurry(struct keycache *kc, uint64_t serial)
{
    kc->awaited_serial = max_u64(kc->awaited_serial, serial);
    kc->retry_us = 0;
    batches_wake(kc);
}

/* --- the end of an attempt --- */

/* Unlocks. */
static void retire(struct keycache *kc, struct change_batch *b)
{
    if (kc->status.err < 0)
        log_event(EVENT_WRITE_BEHIND_RESUMED, "keys=%zu", b->volume.n_keys);
    kc->status.err = 0;
    batches_retire(kc, b);
    trie_unlock(kc);
}

static void on_applied(void *ctx)
{
    struct keycache *kc = ctx;
    struct change_batch *b = kc->storing;
    const struct mutation *m = b->journal.mutations;

    pthread_mutex_lock(&kc->lock);
    assert(b->journal.n == b->volume.n_keys);
    for (struct list *l = b->changes.next; l != &b->changes; l = l->next)
        outcome_take(kc, container_of(l, struct change, link), m++);
    retire(kc, b);
    m = b->journal.mutations;
    for (struct list *l = b->changes.next; l != &b->changes; l = l->next)
        outcome_report(kc, container_of(l, struct change, link), m++);
    if (b->serial <= kc->loss_serial) {
        kc->opts.diverged(kc->opts.arg);
        calls_fail_removals(kc);
    }
    calls_resume(kc, 0, NULL);
}

/* The feed does not report the rename, since the cache's own client has made it. */
static void on_displaced(void *ctx, struct span key, struct span copy_key)
{
    struct keycache *kc = ctx;

    pthread_mutex_lock(&kc->lock);
    conflicts_list(kc, key, copy_key);
    trie_doubt_all(kc, (struct span){0});
    trie_unlock(kc);
    kc->opts.diverged(kc->opts.arg);
}

static void on_stored(void *arg, int err, const struct err *why)
{
    struct keycache *kc = arg;
    struct change_batch *b = kc->storing;
    bool is_applied = kc->stored_serial >= b->serial;

    kc->op = NULL;
    pthread_mutex_lock(&kc->lock);
    kc->storing = NULL;
    kc->cleared_serial = kc->stored_serial;
    if (is_applied && b->journal.n > 0)
        kc->is_uncleared = err < 0;
    if (err < 0 && !is_applied && !kc->stopped) {
        if (kc->status.err != err)
            log_event(EVENT_WRITE_BEHIND_STALLED, "error=%s reason=%s%s", strerrorname_np(-err),
                      log_text(why->msg),
                      err == -ENOSPC ? " remedy=\"free space through another mount or HTTP\"" : "");
        kc->status.err = err;
        kc->status.why = *why;
        kc->retry_us = batches_now_us(kc) + RETRY_US;
    }
    trie_unlock(kc);
    if (is_applied) /* the next batch, or a node, clears a journal that is left */
        change_batch_free(b);
    else
        calls_resume(kc, err, why);
    claims_run(kc);
    store_next(kc);
}

/* --- moves --- */

/* The directory is where the mount has put it, or else another client has come in between. */
static void end_move(struct keycache *kc, bool has_moved)
{
    struct dir_rename *m = kc->storing->move;

    pthread_mutex_lock(&kc->lock);
    m->stored_us = batches_now_us(kc);
    if (!has_moved) {
        trie_doubt_all(kc, m->args.from);
        trie_doubt_all(kc, m->args.to);
        conflicts_add(kc, m->args.from, (struct span){0});
    }
    retire(kc, kc->storing);
    if (!has_moved)
        kc->opts.diverged(kc->opts.arg);
    calls_resume(kc, 0, NULL);
    on_stored(kc, 0, NULL);
}

static void on_target_read(void *arg, struct read_result *res)
{
    struct keycache *kc = arg;
    const struct record *marker = &res->rec.rec;

    if (res->err < 0)
        on_stored(kc, res->err, &res->why);
    else
        end_move(kc, record_is_live(marker) && marker->rdev == kc->storing->move->args.number);
}

static void on_move_ended(void *arg, int err, const struct err *why)
{
    struct keycache *kc = arg;
    struct read_args target = {.key = kc->storing->move->args.to};

    if (err < 0 || (kc->op = client_read(kc->opts.client, &target, on_target_read, kc)) == NULL)
        on_stored(kc, err < 0 ? err : -ENOMEM, why);
}

/*
 * An earlier try may have moved it. Any try may leave the last step to others, and until that is
 * taken a change of the marker would be a conflict.
 */
static void on_moved(void *arg, int err, const struct err *why)
{
    struct keycache *kc = arg;
    struct dir_rename *m = kc->storing->move;

    m->awaited = (struct await_args){.key = m->args.to};
    if (err < 0 && err != -ENOENT && err != -EEXIST && err != -ENOTEMPTY && err != -ENAMETOOLONG)
        on_stored(kc, err, why);
    else if ((kc->op = client_await_move(kc->opts.client, &m->awaited, on_move_ended, kc)) == NULL)
        on_stored(kc, -ENOMEM, why);
}

/* --- storing --- */

static int describe_batch(struct keycache *kc, struct change_batch *b)
{
    struct mutation *m = calloc(b->volume.n_keys, sizeof(*m));

    if (m == NULL)
        return -ENOMEM;
    b->begun = load_begin(kc);
    b->journal = (struct journal_batch){.tree = kc->opts.tree,
                                        .writer = keycache_writer(kc),
                                        .id = keycache_random(kc),
                                        .mutations = m,
                                        .n = b->volume.n_keys,
                                        .follows_uncleared = kc->is_uncleared,
                                        .follows_loss = b->serial <= kc->loss_serial,
                                        .applied = on_applied,
                                        .displaced = on_displaced,
                                        .ctx = kc};
    for (struct list *l = b->changes.next; l != &b->changes; l = l->next)
        outcome_prepare(kc, container_of(l, struct change, link), m++);
    return 0;
}

static uint64_t due_us(const struct keycache *kc, const struct change_batch *b)
{
    bool is_ready =
        b != kc->open || b->volume.n_keys >= BATCH_KEYS_READY || kc->awaited_serial >= b->serial;

    return is_ready ? kc->retry_us : b->born_us + 1000ULL * kc->opts.delay_ms;
}

static void on_timer(struct timer *t)
{
    store_next(container_of(t, struct keycache, timer));
}

/* A conflict copy needs the old bytes too, however long its batch waits. */
static void lease_doubted_bases(struct keycache *kc)
{
    kc->has_doubts = false;
    for (struct list *at = kc->batches.next; at != &kc->batches; at = at->next) {
        const struct list *changes = &container_of(at, struct change_batch, link)->changes;

        for (struct list *l = changes->next; l != changes; l = l->next) {
            struct trie_node *n = container_of(l, struct change, link)->node;

            if (n->known == KNOWN_NOTHING)
                value_lease_base(kc, n);
        }
    }
}

/* Makes the oldest batch immutable and returns it, if it is due. */
static struct change_batch *take_due(struct keycache *kc)
{
    struct transport *t = transport_of(kc);
    struct change_batch *b = batches_oldest(kc);

    if (b == NULL || kc->storing != NULL || kc->stopped)
        return NULL;
    if (due_us(kc, b) > batches_now_us(kc)) {
        kc->timer.fire = on_timer;
        t->ops->timer_set(t, &kc->timer, due_us(kc, b));
        return NULL;
    }
    assert(kc->op == NULL);
    if (b == kc->open)
        kc->open = NULL;
    b->begun_us = batches_now_us(kc);
    return kc->storing = b;
}

static void store_next(struct keycache *kc)
{
    static const struct err no_memory = {"no memory"};
    struct change_batch *b;
    int err = 0;

    pthread_mutex_lock(&kc->lock);
    if (kc->has_doubts && !kc->stopped)
        lease_doubted_bases(kc);
    b = take_due(kc);
    if (b != NULL && b->move == NULL && b->volume.n_keys > 0 && b->journal.mutations == NULL)
        err = describe_batch(kc, b);
    trie_unlock(kc);
    if (b == NULL)
        return;
    if (b->volume.n_keys == 0) {
        on_applied(kc);
        on_stored(kc, 0, NULL);
        return;
    }
    if (b->move != NULL)
        kc->op = client_move(kc->opts.client, &b->move->args, on_moved, kc);
    else if (err == 0)
        kc->op = journal_store(kc->opts.client, &b->journal, on_stored, kc);
    if (kc->op == NULL)
        on_stored(kc, -ENOMEM, &no_memory);
}

/* Only this may clear `woken`: until it runs, the job that wake() has posted is still queued. */
void keycache_run(struct keycache *kc)
{
    pthread_mutex_lock(&kc->lock);
    assert(kc->woken);
    kc->woken = false;
    pthread_mutex_unlock(&kc->lock);
    claims_run(kc);
    store_next(kc);
}

void keycache_stop(struct keycache *kc)
{
    pthread_mutex_lock(&kc->lock);
    kc->stopped = true;
    pthread_mutex_unlock(&kc->lock);
    if (kc->opts.defers_changes) {
        transport_of(kc)->ops->timer_clear(transport_of(kc), &kc->timer);
        transport_of(kc)->ops->timer_clear(transport_of(kc), &kc->delegations.timer);
    }
    op_end_now(kc->op);
}
