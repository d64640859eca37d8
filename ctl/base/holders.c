/* holders.c - asks for the tenancies and the tree locks at, above and below a prefix. */
#include "ctl/base/holders.h"

#include <errno.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/cluster/tenancies.h"
#include "common/cluster/tree_lock.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"

#define TREE_SHOWN_MAX 200U

struct search {
    struct span prefix;
    struct err *err;
};

static int shown_len(struct span tree)
{
    return (int)min_u64(tree.len, TREE_SHOWN_MAX);
}

static int on_tenancy(void *search, struct span tree, const struct stored_tenancy *found)
{
    const struct search *s = search;

    if (!span_has_prefix(tree, s->prefix) && !span_has_prefix(s->prefix, tree))
        return 0;
    err_set(s->err, 0,
            "an exclusive mount on %s holds /%.*s; stop its service first, or use 'kvctl tree "
            "revoke' if it is dead",
            found->tenancy.host, shown_len(tree), (const char *)tree.data);
    return 1;
}

static int on_tree_lock(void *search, struct span tree, const struct lock *holder)
{
    const struct search *s = search;

    err_set(s->err, 0,
            "a write-behind mount on %s holds %s/%.*s; unmount it first, and if it is dead, mount "
            "it again before that",
            holder->host, holder->type == LOCK_EXCLUSIVE ? "" : "a directory in ", shown_len(tree),
            (const char *)tree.data);
    return 1;
}

int holders_check(struct cluster *cluster, struct span prefix, struct err *err)
{
    struct tenancies io = {.cluster = cluster, .timeout_ms = TIMEOUT_DEFAULT_MS};
    struct span tree = prefix.len == 0 || key_is_marker(prefix) ? prefix : key_parent(prefix);
    struct search s = {prefix, err};
    int rc = tenancies_visit(&io, tree, on_tenancy, &s);

    if (rc == 0 || rc == -EACCES)
        rc = tree_locks_visit(cluster, tree, TIMEOUT_DEFAULT_MS, on_tree_lock, &s);
    if (rc < 0)
        return err_set(err, rc, "cannot tell whether a mount holds the tree: %s", strerror(-rc));
    return rc > 0 ? -EBUSY : 0;
}
