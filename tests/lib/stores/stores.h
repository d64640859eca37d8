/* stores.h - helpers shared by the tests of the stores. */
#ifndef KVFS_TESTS_LIB_STORES_STORES_H
#define KVFS_TESTS_LIB_STORES_STORES_H

#include <ftw.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/limits.h"
#include "node/store/store.h"

static inline uint64_t now_ms(void)
{
    return clock_real()->mono_us(clock_real()) / 1000; /* any speed: its callers are checked */
}

/* Polls until the condition holds, or for 30 s. The caller then asserts it. */
#define AWAIT(condition)                                                                           \
    for (int tries_left = 1500; !(condition) && tries_left > 0; tries_left--)                      \
    (void)poll(NULL, 0, 20) /* any speed: it polls */

static inline int remove_one(const char *path, const struct stat *st, int type, struct FTW *ftw)
{
    (void)st;
    (void)type;
    (void)ftw;
    return remove(path);
}

/* Removes a directory and its contents, if it exists. */
static inline void remove_tree(const char *path)
{
    (void)nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

/* Closes the store if it is open, and sets *s to NULL. */
static inline void close_store(struct store **s)
{
    if (*s != NULL)
        (*s)->ops->close(*s);
    *s = NULL;
}

/* Sweeps as a node does after its start. Returns 0, or the error of the last step. */
static inline int sweep_store(struct store *s)
{
    int more = s->ops->sweep != NULL;

    while (more > 0)
        more = s->ops->sweep(s, true);
    return more;
}

/* Returns len bytes that depend only on the seed. The caller frees them with span_free(). */
static inline struct span bytes_of(uint64_t seed, size_t len)
{
    uint8_t *p = malloc(len + 1);

    if (p == NULL)
        abort();
    for (size_t i = 0; i < len; i++)
        p[i] = (uint8_t)(hash_fmix64(seed * 1000003 + i / 8) >> (i % 8 * 8));
    return span_of(p, len);
}

static inline void span_free(struct span s)
{
    free((void *)(uintptr_t)s.data);
}

/* Stores a value through the streaming interface, in pieces. Returns the store's error. */
static inline int put_file(struct store *s, struct span key, struct span record, struct span value)
{
    const size_t piece = 100000;
    struct store_file *file;
    int err = s->ops->file_begin(s, value.len, &file);

    if (err < 0)
        return err;
    for (size_t at = 0; err == 0 && at < value.len; at += piece)
        err = s->ops->file_write(
            file, span_of(value.data + at, value.len - at < piece ? value.len - at : piece));
    if (err == 0)
        err = s->ops->file_finish(file);
    if (err == 0)
        err = s->ops->put(s, key, record, (struct span){0}, file, false);
    if (err < 0)
        s->ops->file_abort(file);
    return err;
}

/* Stores a value as the replica does: inline if it is small, otherwise with put_file(). */
static inline int put_bytes(struct store *s, struct span key, struct span record, struct span value)
{
    if (value.len > INLINE_VALUE_MAX)
        return put_file(s, key, record, value);
    return s->ops->put(s, key, record, value, NULL, false);
}

#endif
