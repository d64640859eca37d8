/* losses.c - logs and counts discarded data, and keeps each error until a call has reported it. */
#include "fs/base/losses.h"

#include <assert.h>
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
    [LOSS_QUEUE_FULL] = "queue-full",
    [LOSS_EXIT] = "exit",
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

static void remove_at(struct buf *list, size_t at)
{
    list->len -= sizeof(struct unreported);
    memmove(list->data + at, list->data + at + sizeof(struct unreported), list->len - at);
}

static int take_locked(struct losses *l, uint64_t file)
{
    struct unreported u;

    for (size_t at = 0; at < l->unreported.len; at += sizeof(u)) {
        memcpy(&u, l->unreported.data + at, sizeof(u));
        if (u.file == file) {
            remove_at(&l->unreported, at);
            return (int)u.err;
        }
    }
    return 0;
}

void losses_record(struct losses *l, const struct loss *loss)
{
    struct unreported u = {loss->file, loss->err};

    assert(loss->err < 0);
    log_event(LOG_LEVEL_ERROR, "not_stored", "key=%s error=%s reason=%s cause=%s",
              log_quote(loss->key.data, loss->key.len), strerrorname_np(-loss->err),
              log_text(loss->reason != NULL ? loss->reason : ""), cause_names[loss->cause]);
    l->n++;
    if (loss->file == 0)
        return;
    pthread_mutex_lock(&l->lock);
    (void)take_locked(l, loss->file);
    if (l->unreported.len == UNREPORTED_MAX * sizeof(u))
        remove_at(&l->unreported, 0);
    buf_add(&l->unreported, &u, sizeof(u));
    pthread_mutex_unlock(&l->lock);
}

int losses_take(struct losses *l, uint64_t file)
{
    int err;

    pthread_mutex_lock(&l->lock);
    err = take_locked(l, file);
    pthread_mutex_unlock(&l->lock);
    return err;
}
