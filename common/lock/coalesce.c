/* coalesce.c - fits a lock table into the value that any token may store. */
#include "common/lock/coalesce.h"

#include <stdlib.h>

#include "common/base/limits.h"

#define LISTED_MAX 32U /* up to so many shared locks of a mount keep their owners and pids */
#define HOSTS_MAX 16U  /* in a table of over HOSTS_ALL_MAX entries, only so many name their host */
#define HOSTS_ALL_MAX 500U
/* An entry for n locks has the owner MERGED + n, so that it conflicts with every real one. */
#define MERGED (UINT64_MAX - UINT32_MAX)

#define HEAD_LEN_MAX (20 + STORED_KEY_LEN_MAX)
#define ENTRY_LEN 48 /* without its host */

static_assert(HEAD_LEN_MAX + HOSTS_ALL_MAX * (ENTRY_LEN + LOCK_HOST_LEN_MAX) <= INLINE_VALUE_MAX,
              "a table with all hosts fits");
static_assert(HEAD_LEN_MAX + (LOCKS_STORED_MAX + WAITERS_STORED_MAX) * ENTRY_LEN +
                      HOSTS_MAX * LOCK_HOST_LEN_MAX <=
                  INLINE_VALUE_MAX,
              "a full table fits");

static bool is_mergeable(const struct lock *l, uint64_t lease)
{
    return l->lease == lease && l->wait_id == 0 && l->type == LOCK_SHARED;
}

static int compare_u64(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

/* Locks that compare equal conflict with the same requests of other mounts. */
static int compare_reach(const void *left, const void *right)
{
    const struct lock *a = left, *b = right;

    if (a->start != b->start)
        return compare_u64(a->start, b->start);
    if (a->end != b->end)
        return compare_u64(a->end, b->end);
    return compare_u64(a->flags | LOCK_CLOSING, b->flags | LOCK_CLOSING);
}

/* Merges equal entries from index `first` on. */
static void merge_tail(struct lock_table *t, size_t first)
{
    size_t n = first;

    qsort(t->locks + first, t->n - first, sizeof(*t->locks), compare_reach);
    for (size_t i = first; i < t->n; i++) {
        if (n > first && compare_reach(&t->locks[n - 1], &t->locks[i]) == 0) {
            struct lock *merged = &t->locks[n - 1];

            merged->owner = MERGED + lock_n_holders(merged) + 1;
            merged->flags |= t->locks[i].flags;
        } else {
            t->locks[n++] = t->locks[i];
        }
    }
    t->n = n;
}

int lock_table_coalesce(const struct lock_table *t, uint64_t lease, struct lock_table *out)
{
    size_t n_others;
    int err = lock_table_reserve(out, t->n);

    if (err < 0)
        return err;
    for (size_t i = 0; i < t->n; i++) {
        if (!is_mergeable(&t->locks[i], lease))
            out->locks[out->n++] = t->locks[i];
    }
    n_others = out->n;
    for (size_t i = 0; i < t->n; i++) {
        if (is_mergeable(&t->locks[i], lease))
            out->locks[out->n++] = t->locks[i];
    }
    if (out->n - n_others > LISTED_MAX)
        merge_tail(out, n_others);
    for (size_t i = HOSTS_MAX; out->n > HOSTS_ALL_MAX && i < out->n; i++)
        out->locks[i].host[0] = '\0';
    out->delegate = t->delegate;
    out->delegation = t->delegation;
    out->recalled = t->recalled;
    buf_add_span(&out->key, buf_span(&t->key));
    return out->key.err;
}

size_t lock_table_n_stored(const struct lock_table *t, uint64_t lease)
{
    struct lock_table stored = {0};
    size_t n = lock_table_coalesce(t, lease, &stored) == 0 ? stored.n : t->n;

    lock_table_fini(&stored);
    return n;
}

bool lock_table_absorbs(const struct lock_table *t, const struct lock *l)
{
    for (size_t i = 0; l->type == LOCK_SHARED && i < t->n; i++) {
        if (is_mergeable(&t->locks[i], l->lease) && compare_reach(&t->locks[i], l) == 0)
            return true;
    }
    return false;
}

uint64_t lock_n_holders(const struct lock *l)
{
    return l->owner > MERGED ? l->owner - MERGED : 1;
}
