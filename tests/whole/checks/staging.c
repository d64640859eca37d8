/* staging.c - one entry for each mount and each key for which it has sent blocks. */
#include "tests/whole/checks/staging.h"

#include <stdlib.h>
#include <string.h>

struct upload {
    struct upload *older;
    const struct session *by;
    struct buf key;
    uint64_t expired_us; /* most recently; 0: never */
};

static struct upload *newest;

void staging_note_upload(const struct session *by, struct span key)
{
    struct upload *u = newest;

    while (u != NULL && !(u->by == by && span_eq(buf_span(&u->key), key)))
        u = u->older;
    if (u != NULL || by == NULL)
        return;
    u = malloc(sizeof(*u));
    assert(u != NULL);
    *u = (struct upload){newest, .by = by};
    buf_add_span(&u->key, key);
    newest = u;
}

void staging_note_expiry(struct span key)
{
    for (struct upload *u = newest; u != NULL; u = u->older)
        if (span_eq(buf_span(&u->key), key))
            u->expired_us = vt_now();
}

/*
 * No proposal ties a file to the key of its upload if it had no name then (`DIRECTORY/#NUMBER`), or
 * if write-behind has renamed it before the flush.
 */
static bool may_be_of(const struct upload *u, struct file_ref file)
{
    return mode_is_write_behind(u->by->seat->mode) ||
           memchr(u->key.data, '#', u->key.len) != NULL ||
           may_be_one_file((struct file_ref){buf_span(&u->key), u->by->started_us}, file);
}

bool has_uploaded(const struct session *s, struct file_ref file)
{
    for (const struct upload *u = newest; u != NULL; u = u->older)
        if (u->by == s && may_be_of(u, file))
            return true;
    return false;
}

bool has_upload_expired(const struct session *s, struct file_ref file)
{
    for (const struct upload *u = newest; u != NULL; u = u->older)
        if (u->by == s && u->expired_us > file.since_us && may_be_of(u, file))
            return true;
    return false;
}
