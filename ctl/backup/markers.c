/* markers.c - looks for markers, and deletes many at a time. */
#include "ctl/backup/markers.h"

#include <errno.h>

#include "common/base/window.h"
#include "ctl/base/output.h"

#define N_DELETIONS 64u

struct deletion {
    struct write_args args;
    int rc;
    struct err why;
    struct window_slot *slot;
};

int marker_is_missing(struct cluster *cluster, struct span key, bool *out, struct err *err)
{
    struct read_result res = {0};
    int rc = cluster_read(cluster, &(struct read_args){.key = key}, NULL, &res);

    *out = rc == 0 && !record_is_live(&res.rec.rec);
    if (rc == -EACCES)
        rc = 0;
    if (rc < 0)
        *err = res.why;
    read_result_fini(&res);
    return output_blame_key(err, rc, key);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)ctx, (void)cur_value;
    next->rec.flags = RECORD_TOMBSTONE;
    return record_is_live(cur) ? 0 : -EALREADY;
}

static void on_written(void *arg, struct write_result *res)
{
    struct deletion *d = arg;

    d->rc = res->err == -EALREADY ? 0 : res->err;
    d->why = res->why;
    window_post(d->slot);
}

static void start(struct cluster *cluster, struct deletion *d, struct span key)
{
    int rc;

    d->args = (struct write_args){.key = key, .edit = edit, .as_keys = true};
    rc = cluster_write_async(cluster, &d->args, on_written, d);
    if (rc < 0)
        on_written(d, &(struct write_result){.err = rc});
}

int markers_delete(struct cluster *cluster, const struct buf *keys, struct err *err)
{
    struct deletion slots[N_DELETIONS];
    struct cursor left = cursor_of(buf_span(keys));
    struct window window;
    int rc = keys->err;

    window_init(&window, NULL, N_DELETIONS, 0);
    while (window.n > 0 || (rc == 0 && cursor_left(&left) > 0)) {
        if (rc == 0 && cursor_left(&left) > 0 && window_has_room(&window, 0)) {
            struct window_slot *slot = window_enter(&window, NULL, 0);

            slots[slot->index].slot = slot;
            start(cluster, &slots[slot->index], cursor_bytes16(&left));
        } else {
            const struct deletion *d = &slots[window_await(&window)];

            if (rc == 0 && d->rc < 0) {
                *err = d->why;
                rc = output_blame_key(err, d->rc, d->args.key);
            }
        }
    }
    return rc;
}
