/* losses.c - logs and counts discarded data, and keeps each error until a call has reported it. */
#include "fs/base/losses.h"

#include <assert.h>
#include <errno.h>
#include <string.h>

#include "common/base/log.h"

#define UNREPORTED_MAX 65536u /* files; beyond that, the oldest loss remains only in the log */

struct unreported {
    uint64_t file;
    int64_t err;
};

static const char *const cause_names[] = {
    [LOSS_LOCK_REVOKED] = "lock-revoked",
    [LOSS_UNLOCK_FAILED] = "unlock-failed",
    [LOSS_FILE_REPLACED] = "file-replaced",
    [LOSS_OVERWRITE_FAILED] = "overwrite-failed",
    [LOSS_UNSTORABLE] = "unstorable",
    [LOSS_EXIT] = "exit",
    [LOSS_CRASH] = "crash",
};

void losses_init(struct losses *l)
{
    *l = (struct losses){0};
    pthread_mutex_init(&l->lock, NULL);
}

void losses_fini(struct losses *l)
{
    buf_fini(&l->unreported);
    pthread_mutex_destroy(&l->lock);
}

static void save_locked(struct losses *l)
{
    struct buf record = {0};

    if (l->state == NULL)
        return;
    buf_u64(&record, l->n);
    for (unsigned i = 0; i < N_LOSS_READERS; i++)
        buf_u64(&record, l->n_reported[i]);
    buf_add_span(&record, buf_span(&l->unreported));
    state_put(l->state, &l->saved, STATE_LOSSES, &record);
}

static int restore(void *arg, struct state_slot slot, struct cursor *record)
{
    struct losses *l = arg;

    l->saved = slot;
    l->n = cursor_u64(record);
    for (unsigned i = 0; i < N_LOSS_READERS; i++)
        l->n_reported[i] = cursor_u64(record);
    if (cursor_left(record) % sizeof(struct unreported) != 0)
        return -EBADMSG;
    return buf_set(&l->unreported, cursor_bytes(record, cursor_left(record)));
}

int losses_restore(struct losses *l, struct state_table *state)
{
    l->state = state;
    return state_restore(state, STATE_LOSSES, restore, l);
}

static void remove_at(struct buf *list, size_t at)
{
    list->len -= sizeof(struct unreported);
    memmove(list->data + at, list->data + at + sizeof(struct unreported), list->len - at);
}

/* Returns the file's error, or 0. *at: its offset in the list. */
static int find_locked(const struct losses *l, uint64_t file, size_t *at)
{
    struct unreported u;

    for (*at = 0; *at < l->unreported.len; *at += sizeof(u)) {
        memcpy(&u, l->unreported.data + *at, sizeof(u));
        if (u.file == file)
            return (int)u.err;
    }
    return 0;
}

static int take_locked(struct losses *l, uint64_t file)
{
    size_t at;
    int err = find_locked(l, file, &at);

    if (err < 0)
        remove_at(&l->unreported, at);
    return err;
}

/* Write-behind never defers such data, so its loss concerns only the descriptors of its file. */
static bool concerns_only_file(enum loss_cause cause)
{
    return cause == LOSS_LOCK_REVOKED || cause == LOSS_UNLOCK_FAILED ||
           cause == LOSS_FILE_REPLACED || cause == LOSS_OVERWRITE_FAILED;
}

void losses_record(struct losses *l, const struct loss *loss)
{
    struct unreported u = {loss->file, loss->err};

    assert(loss->err < 0);
    if (!loss->is_known)
        log_event(EVENT_NOT_STORED, "key=%s error=%s reason=%s cause=%s",
                  log_quote(loss->key.data, loss->key.len), strerrorname_np(-loss->err),
                  log_text(loss->reason != NULL ? loss->reason : ""), cause_names[loss->cause]);
    pthread_mutex_lock(&l->lock);
    l->n += !loss->is_known;
    l->n_reported[READER_BARRIER] += !loss->is_known && concerns_only_file(loss->cause);
    if (loss->file != 0) {
        (void)take_locked(l, loss->file);
        if (l->unreported.len == UNREPORTED_MAX * sizeof(u))
            remove_at(&l->unreported, 0);
        buf_add(&l->unreported, &u, sizeof(u));
    }
    save_locked(l);
    pthread_mutex_unlock(&l->lock);
}

int losses_peek(struct losses *l, uint64_t file)
{
    size_t at;
    int err;

    pthread_mutex_lock(&l->lock);
    err = find_locked(l, file, &at);
    pthread_mutex_unlock(&l->lock);
    return err;
}

int losses_take(struct losses *l, uint64_t file)
{
    int err;

    pthread_mutex_lock(&l->lock);
    err = take_locked(l, file);
    if (err < 0)
        save_locked(l);
    pthread_mutex_unlock(&l->lock);
    return err;
}

bool losses_include(struct losses *l, int err)
{
    struct unreported u = {0};

    pthread_mutex_lock(&l->lock);
    for (size_t at = 0; at < l->unreported.len && u.err != err; at += sizeof(u))
        memcpy(&u, l->unreported.data + at, sizeof(u));
    pthread_mutex_unlock(&l->lock);
    return u.err == err;
}

bool losses_have_grown(struct losses *l, enum loss_reader reader)
{
    bool have;

    pthread_mutex_lock(&l->lock);
    have = l->n_reported[reader] < l->n;
    l->n_reported[reader] = l->n;
    if (have)
        save_locked(l);
    pthread_mutex_unlock(&l->lock);
    return have;
}
