/*
 * segment.c - counts the copies on each page. Once the segment is closed, a page without any can
 * never get another, so a worker may discard it while other pages are being read.
 */
#include "common/io/segment.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/io/spool.h"

#define DISCARDED UINT32_MAX

enum segment_state { SEGMENT_OPEN, SEGMENT_CLOSED, SEGMENT_TRIMMING };

struct segment {
    struct blob *file;
    size_t page_len, n_pages;
    size_t used; /* bytes; belongs to the adding thread */
    struct loop_job trim;

    pthread_mutex_t lock; /* guards all below; innermost */
    enum segment_state state;
    size_t n_live, n_held; /* pages that have a copy, and those that are not discarded */
    uint32_t n_copies[];   /* on each page; or DISCARDED */
};

struct copy {
    struct segment *segment;
    size_t first, last; /* pages */
};

/* --- returning space --- */

/* Frees a closed segment without copies, or has one trimmed that is half empty. */
static void review_unlock(struct segment *s)
{
    bool is_closed = s->state == SEGMENT_CLOSED, is_empty = s->n_live == 0;
    bool trims = is_closed && !is_empty && 2 * s->n_live <= s->n_held;

    assert(s->n_live <= s->n_held);
    if (trims)
        s->state = SEGMENT_TRIMMING;
    pthread_mutex_unlock(&s->lock);
    if (trims) {
        spool_post(&s->trim);
    } else if (is_closed && is_empty) {
        blob_unref(s->file);
        pthread_mutex_destroy(&s->lock);
        free(s);
    }
}

static void trim(struct loop_job *job)
{
    struct segment *s = container_of(job, struct segment, trim);

    pthread_mutex_lock(&s->lock);
    for (size_t first = 0, end; first < s->n_pages && s->n_live > 0; first = end + 1) {
        for (end = first; end < s->n_pages && s->n_copies[end] == 0; end++)
            s->n_copies[end] = DISCARDED;
        if (end == first)
            continue;
        s->n_held -= end - first;
        pthread_mutex_unlock(&s->lock);
        spool_discard(s->file, first * s->page_len, end * s->page_len);
        pthread_mutex_lock(&s->lock);
    }
    s->state = SEGMENT_CLOSED;
    review_unlock(s);
}

static void on_dropped(void *arg, void *data, size_t len)
{
    struct copy *c = arg;
    struct segment *s = c->segment;

    (void)data, (void)len;
    pthread_mutex_lock(&s->lock);
    for (size_t page = c->first; page <= c->last; page++) {
        assert(s->n_copies[page] > 0 && s->n_copies[page] != DISCARDED);
        s->n_live -= --s->n_copies[page] == 0;
    }
    review_unlock(s);
    free(c);
}

/* --- the owner's calls --- */

int segment_new(size_t len, struct segment **out)
{
    size_t page_len = (size_t)getpagesize(), n_pages = (len + page_len - 1) / page_len;
    struct segment *s = calloc(1, sizeof(*s) + n_pages * sizeof(s->n_copies[0]));

    if (s == NULL)
        return -ENOMEM;
    if (!spool_is_on_disk() || spool_new_file(n_pages * page_len, &s->file) < 0 ||
        !s->file->mapped) {
        blob_unref(s->file);
        free(s);
        return -ENOSPC;
    }
    s->page_len = page_len;
    s->n_pages = s->n_held = n_pages;
    s->trim.fn = trim;
    pthread_mutex_init(&s->lock, NULL);
    *out = s;
    return 0;
}

void segment_close(struct segment *s)
{
    if (s == NULL)
        return;
    spool_seal(s->file);
    pthread_mutex_lock(&s->lock);
    assert(s->state == SEGMENT_OPEN);
    s->state = SEGMENT_CLOSED;
    review_unlock(s);
}

size_t segment_room(const struct segment *s)
{
    return s != NULL ? s->file->len - s->used : 0;
}

/* Each copy has a blob of its own, which spans the whole mapping as spool_pass() expects. */
int segment_add(struct segment *s, struct span bytes, struct value *out)
{
    struct blob *blob;
    struct copy *c;
    int err;

    assert(bytes.len > 0 && bytes.len <= segment_room(s));
    err = spool_write(s->file, s->used, bytes);
    if (err < 0)
        return err;
    c = malloc(sizeof(*c));
    blob = c != NULL ? blob_borrow(s->file->data, s->file->len, on_dropped, c) : NULL;
    if (blob == NULL) {
        free(c);
        return -ENOMEM;
    }
    blob->mapped = true;
    *c = (struct copy){s, s->used / s->page_len, (s->used + bytes.len - 1) / s->page_len};
    pthread_mutex_lock(&s->lock);
    for (size_t page = c->first; page <= c->last; page++)
        s->n_live += s->n_copies[page]++ == 0;
    pthread_mutex_unlock(&s->lock);
    *out = (struct value){blob, blob->data + s->used, bytes.len};
    s->used += bytes.len;
    return 0;
}
