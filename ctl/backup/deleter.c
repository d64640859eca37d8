/*
 * deleter.c - a window of conditional writes.
 *
 * The condition is not the version, which also changes when a reader settles the key, or when
 * another name of its file is deleted. The latter changes the ctime too, so that counts only for a
 * file with one name.
 */
#include "ctl/backup/deleter.h"

#include <errno.h>

#include "common/base/hash.h"
#include "common/proto/attrs/marker.h"
#include "ctl/base/output.h"

static uint64_t digest(const struct record *r, bool is_linked)
{
    const uint64_t state[] = {r->generation,
                              r->size,
                              r->mode,
                              r->uid,
                              r->gid,
                              r->rdev,
                              (uint64_t)r->mtime_ns,
                              is_linked ? 0 : (uint64_t)r->ctime_ns,
                              (uint64_t)r->expires_ns};

    return hash_xxh3(span_of(state, sizeof(state))) | 1;
}

struct listed_state listed_state_of(const struct entry *e)
{
    struct record shown = {.generation = e->generation,
                           .size = e->size,
                           .mode = e->mode,
                           .uid = e->uid,
                           .gid = e->gid,
                           .rdev = e->rdev,
                           .mtime_ns = e->mtime_ns,
                           .ctime_ns = e->ctime_ns,
                           .expires_ns = e->expires_ns};

    return (struct listed_state){digest(&shown, e->group != 0), e->group != 0};
}

struct listed_state listed_state_of_record(const struct record *rec)
{
    return (struct listed_state){digest(rec, rec->links.group != 0), rec->links.group != 0};
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct deletion *del = ctx;

    (void)cur_value;
    if (!record_is_live(cur))
        return -ENOENT;
    if (del->expected.digest != 0 &&
        (digest(cur, del->expected.is_linked) != del->expected.digest ||
         marker_is_moving(del->args.key, cur)))
        return DELETION_OVERTAKEN;
    next->rec.flags = RECORD_TOMBSTONE;
    next->rec.mtime_ns = (int64_t)cluster_now(del->cluster).now_us * 1000;
    return 0;
}

static void on_written(void *arg, struct write_result *res)
{
    struct deletion *del = arg;

    del->rc = res->err;
    del->why = res->why;
    window_post(del->slot);
}

/* Waits for the oldest deletion. Returns its error, unless rc is one already. */
static int finish_oldest(struct deleter *d, int rc)
{
    const struct deletion *del = &d->deletions[window_await(&d->window)];

    if (d->on_deleted(d->ctx, del->args.key, del->rc) == 0 || rc < 0)
        return rc;
    *d->err = del->why;
    return output_blame_key(d->err, del->rc, del->args.key);
}

void deleter_init(struct deleter *d, struct cluster *cluster, deleted_fn *on_deleted, void *ctx,
                  struct err *err)
{
    d->cluster = cluster;
    d->err = err;
    d->on_deleted = on_deleted;
    d->ctx = ctx;
    window_init(&d->window, NULL, DELETER_WINDOW, 0);
}

int deleter_add(struct deleter *d, struct span key, struct listed_state expected)
{
    int rc = window_has_room(&d->window, 0) ? 0 : finish_oldest(d, 0);
    struct window_slot *slot;
    struct deletion *del;

    if (rc < 0)
        return rc;
    slot = window_enter(&d->window, NULL, 0);
    del = &d->deletions[slot->index];
    *del = (struct deletion){.cluster = d->cluster,
                             .expected = expected,
                             .args = {.key = key, .edit = edit, .ctx = del, .as_keys = true},
                             .slot = slot};
    rc = cluster_write_async(d->cluster, &del->args, on_written, del);
    if (rc < 0)
        on_written(del, &(struct write_result){.err = rc});
    return 0;
}

int deleter_wait(struct deleter *d, int rc)
{
    while (d->window.n > 0)
        rc = finish_oldest(d, rc);
    return rc;
}
