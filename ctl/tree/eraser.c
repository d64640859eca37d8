/*
 * eraser.c - deletes the files of a page, and then the directories that the listing has left
 * behind, the deepest first. An interruption thus leaves every remaining key its directories.
 */
#include "ctl/tree/eraser.h"

#include <errno.h>

#include "common/base/minmax.h"
#include "ctl/backup/markers.h"
#include "ctl/base/output.h"
#include "ctl/base/stop.h"
#include "ctl/snapshot/forecast.h"

#define N_NAMED_MAX 20U

struct directory {
    struct buf name;
    size_t depth;
    enum {
        DIRECTORY_LIVE,
        DIRECTORY_SOFT_DELETED,
        DIRECTORY_SPARED,
    } state;
};

static size_t n_directories(const struct eraser *e)
{
    return e->directories.len / sizeof(struct directory);
}

static struct directory *directory_at(const struct eraser *e, size_t i)
{
    return (struct directory *)(void *)e->directories.data + i;
}

static void leave(struct eraser *e, struct span key, const char *reason)
{
    if (e->n_left++ < N_NAMED_MAX)
        output_warn("'%.*s' stays, because %s", (int)key.len, key.data, reason);
    for (size_t i = 0; i < n_directories(e); i++)
        if (span_has_prefix(key, buf_span(&directory_at(e, i)->name)))
            directory_at(e, i)->state = DIRECTORY_SPARED;
}

/* Results come in the order of the page. */
static int count_file(struct eraser *e, struct span key)
{
    struct usage size;
    int rc;

    while (e->next_file->name.data != key.data)
        e->next_file++;
    rc = forecast_measure(&e->counted, key, e->next_file, &size);
    e->progress->n_bytes += (uint64_t)size.bytes;
    return rc;
}

static int on_deleted(void *eraser, struct span key, int rc)
{
    struct eraser *e = eraser;

    e->progress->done++;
    e->progress->n_keys += rc == 0;
    progress_update(e->progress);
    if (rc == 0)
        return key_is_marker(key) ? 0 : count_file(e, key);
    if (rc == DELETION_OVERTAKEN)
        leave(e, key, "it has just been changed");
    return rc == DELETION_OVERTAKEN || rc == -ENOENT ? 0 : rc;
}

static int add_directory(struct eraser *e, const struct cut_row *row)
{
    struct span name = buf_span(&row->name);
    struct directory d = {.state = key_is_soft_deleted(name, row->rec.rec.mode)
                                       ? DIRECTORY_SOFT_DELETED
                                       : DIRECTORY_LIVE};

    for (size_t i = 0; i < name.len; i++)
        d.depth += name.data[i] == '/';
    if (buf_set(&d.name, name) == 0)
        buf_add_span(&e->directories, span_of(&d, sizeof(d)));
    if (d.name.err == 0 && e->directories.err == 0)
        return 0;
    buf_fini(&d.name);
    return -ENOMEM;
}

static int take_row(struct eraser *e, const struct cut_row *row)
{
    struct span name = buf_span(&row->name);

    if (cut_is_damaged(&row->rec.rec))
        leave(e, name, "too many of its copies are damaged");
    else if (cut_row_is_denied(row))
        leave(e, name, "it is linked to a file beyond the token's prefix");
    else if (key_is_marker(name))
        return add_directory(e, row);
    else
        return deleter_add(&e->deleter, name, listed_state_of_record(&row->rec.rec));
    return 0;
}

/* True if no later page has a key in the directory. */
static bool is_passed(const struct directory *d, const struct cut_page *page)
{
    return !page->more || !span_has_prefix(buf_span(&page->next), buf_span(&d->name));
}

/* Any state will do: mounts store its times late, and with entries it keeps its rights. */
static int delete_directory(struct eraser *e, const struct directory *d)
{
    bool is_gone;

    if (d->state == DIRECTORY_SOFT_DELETED) /* a reader deletes it if it is empty */
        return marker_is_missing(e->cluster, buf_span(&d->name), &is_gone, e->err);
    return d->state == DIRECTORY_LIVE
               ? deleter_add(&e->deleter, buf_span(&d->name), (struct listed_state){0})
               : 0;
}

static int delete_passed(struct eraser *e, const struct cut_page *page)
{
    size_t depth_max = 0, n_kept = 0;
    int rc = 0;

    for (size_t i = 0; i < n_directories(e); i++)
        depth_max = max_u64(depth_max, directory_at(e, i)->depth);
    for (size_t depth = depth_max; rc == 0 && depth > 0; depth--) {
        for (size_t i = 0; rc == 0 && i < n_directories(e); i++)
            if (directory_at(e, i)->depth == depth && is_passed(directory_at(e, i), page))
                rc = delete_directory(e, directory_at(e, i));
        rc = deleter_wait(&e->deleter, rc);
    }
    for (size_t i = 0; i < n_directories(e); i++) {
        if (is_passed(directory_at(e, i), page))
            buf_fini(&directory_at(e, i)->name);
        else
            *directory_at(e, n_kept++) = *directory_at(e, i);
    }
    e->directories.len = n_kept * sizeof(struct directory);
    return rc;
}

int eraser_take(struct eraser *e, const struct cut_page *page)
{
    int rc = 0;

    e->next_file = page->rows;
    for (size_t i = 0; rc == 0 && i < page->n && (rc = stop_check(e->err)) == 0; i++)
        rc = take_row(e, &page->rows[i]);
    rc = deleter_wait(&e->deleter, rc);
    return rc < 0 ? rc : delete_passed(e, page);
}

void eraser_init(struct eraser *e, struct cluster *cluster, struct progress *progress,
                 struct err *err)
{
    *e = (struct eraser){.cluster = cluster, .progress = progress, .err = err};
    deleter_init(&e->deleter, cluster, on_deleted, e, err);
}

void eraser_fini(struct eraser *e)
{
    for (size_t i = 0; i < n_directories(e); i++)
        buf_fini(&directory_at(e, i)->name);
    buf_fini(&e->directories);
    link_table_fini(&e->counted);
}
