/*
 * holders.c - asks for the tenancies and the tree locks at, above and below a directory. A tree
 * lock only tells that some directory below is held, so the search for a key has to descend.
 */
#include "common/cluster/holders.h"

#include <errno.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/cluster/old_mounts.h"
#include "common/cluster/tenancies.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"

#define TREE_SHOWN_MAX 200U
#define ANSWER_US 10000000U

enum hold { HOLD_UNKNOWN, HOLD_NONE, HOLD_PART, HOLD_ALL };

struct search {
    struct span prefix;
    enum hold hold;
    struct err holder;
};

static int shown_len(struct span tree)
{
    return (int)min_u64(tree.len, TREE_SHOWN_MAX);
}

static int on_tenancy(void *search, struct span tree, const struct stored_tenancy *found)
{
    struct search *s = search;

    if (!span_has_prefix(tree, s->prefix) && !span_has_prefix(s->prefix, tree))
        return 0;
    s->hold = span_has_prefix(s->prefix, tree) ? HOLD_ALL : HOLD_PART;
    err_set(&s->holder, 0,
            "an exclusive mount on %s holds /%.*s; stop its service first, or use 'kvctl tree "
            "revoke' if it is dead",
            found->tenancy.host, shown_len(tree), (const char *)tree.data);
    return 1;
}

/* Only for 0.11.0: its write-behind mounts cannot be recalled. */
static int on_tree_lock(void *search, struct span tree, const struct lock *holder)
{
    struct search *s = search;
    enum hold hold = holder->type == LOCK_EXCLUSIVE ? HOLD_ALL : HOLD_PART;

    if (!tree_lock_is_of_old_mount(holder))
        return 0;
    if (hold > s->hold) {
        s->hold = hold;
        err_set(&s->holder, 0,
                "a write-behind mount on %s holds %s/%.*s; unmount it first, and if it is dead, "
                "mount it again before that",
                holder->host, hold == HOLD_ALL ? "" : "a directory in ", shown_len(tree),
                (const char *)tree.data);
    }
    return 1;
}

static struct span directory_of(struct span key)
{
    return key.len == 0 || key_is_marker(key) ? key : key_parent(key);
}

/* A token may read the tenancies above its prefix, although it may not list there. */
static int read_tenancies_above(struct tenancies *io, struct span tree, struct search *s)
{
    for (;; tree = key_parent(tree)) {
        struct stored_tenancy found;
        int rc = tenancies_read(io, tree, &found);

        if (rc == 0)
            return on_tenancy(s, tree, &found);
        if (rc != -ENOENT && rc != -EACCES)
            return rc;
        if (tree.len == 0)
            return 0;
    }
}

static int find(struct cluster *cluster, struct search *s, struct err *err)
{
    struct tenancies io = {.cluster = cluster, .timeout_ms = TIMEOUT_DEFAULT_MS};
    struct span tree = directory_of(s->prefix);
    int rc = tenancies_visit(&io, tree, on_tenancy, s);
    bool is_denied = rc == -EACCES;

    if (is_denied)
        rc = read_tenancies_above(&io, tree, s);
    if (rc >= 0 && s->hold != HOLD_ALL)
        rc = tree_locks_visit(cluster, tree, TIMEOUT_DEFAULT_MS, on_tree_lock, s);
    if (s->hold == HOLD_UNKNOWN)
        s->hold = is_denied ? HOLD_PART : HOLD_NONE;
    if (rc < 0)
        return err_set(err, rc, "cannot tell whether a mount holds the tree: %s", strerror(-rc));
    return 0;
}

int holders_check_tree(struct cluster *cluster, struct span prefix, struct err *err)
{
    struct search s = {.prefix = prefix};
    int rc = find(cluster, &s, err);

    return rc == 0 && s.holder.msg[0] != '\0' ? err_set(err, -EBUSY, "%s", s.holder.msg) : rc;
}

static int recall(struct holders *h, struct span dir, enum hold *out, struct err *err)
{
    uint64_t id = max_u64(hash_xxh3(dir), 1);
    struct search s;
    int rc;

    *out = (enum hold)id_map_get(&h->found, id);
    if (*out != HOLD_UNKNOWN)
        return 0;
    s = (struct search){.prefix = dir};
    rc = find(h->cluster, &s, err);
    *out = s.hold;
    if (rc == 0 && s.hold == HOLD_ALL)
        return err_set(err, -EBUSY, "%s", s.holder.msg);
    return rc < 0 ? rc : id_map_set(&h->found, id, s.hold);
}

int holders_check_key(struct holders *h, struct span key, struct err *err)
{
    struct span own = directory_of(key), top = directory_of(h->prefix);
    struct span dir = span_of(key.data, span_has_prefix(own, top) ? top.len : own.len);
    uint64_t now_us = clock_now_us();
    enum hold hold;
    int rc;

    if (now_us - h->since_us > ANSWER_US) {
        holders_forget(h);
        h->since_us = now_us;
    }
    while ((rc = recall(h, dir, &hold, err)) == 0 && hold == HOLD_PART && dir.len < own.len)
        dir.len = (size_t)((const uint8_t *)rawmemchr(key.data + dir.len, '/') - key.data) + 1;
    return rc;
}

void holders_forget(struct holders *h)
{
    id_map_fini(&h->found);
}
