/* trash_access.c - identifies the caller, and reads the histories of directories. */
#include "fs/vfs/trash_access.h"

#include <assert.h>
#include <stdlib.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/cluster/cluster_trash.h"
#include "fs/base/inspect.h"
#include "fs/core/subdir.h"

#define N_HISTORIES 256U
#define KEEP_US 1000000U
#define SKEW_US 1000000U /* a removal that is dated this long before a read has preceded it */
#define FLOOR_UNKNOWN UINT64_MAX

/* Constant once it is read. */
struct history {
    atomic_uint refs;
    struct buf dir;
    struct dir_history past;
    uint64_t asked_us, read_us; /* monotonic */
    uint64_t dated_us;          /* asked_us in the cluster's time */
    bool is_beyond_token;
};

struct histories {
    pthread_mutex_t lock; /* innermost */
    struct history *slots[N_HISTORIES];
};

/* --- histories -------------------------------------------------------------------------------- */

static void history_put(struct history *h)
{
    if (h == NULL || atomic_fetch_sub(&h->refs, 1) > 1)
        return;
    dir_history_fini(&h->past);
    buf_fini(&h->dir);
    free(h);
}

struct histories *histories_new(void)
{
    struct histories *all = calloc(1, sizeof(*all));

    if (all != NULL)
        pthread_mutex_init(&all->lock, NULL);
    return all;
}

void histories_free(struct histories *all)
{
    if (all == NULL)
        return;
    for (unsigned i = 0; i < N_HISTORIES; i++)
        history_put(all->slots[i]);
    pthread_mutex_destroy(&all->lock);
    free(all);
}

static int read_removals(struct inquiry *q, struct span key, struct dir_history *out)
{
    struct trash_scan *s = trash_scan_new(&(struct trash_query){key, .extent = TRASH_OF_NAME});
    struct trash_event e;
    int got = s != NULL ? 0 : -ENOMEM;

    while (got == 0 &&
           (got = cluster_next_removal(q->fs->cluster, s, q->who->waiter, &e, &q->who->why)) > 0)
        got = dir_history_add(out, &e);
    trash_scan_free(s);
    return got == -ENOMEDIUM ? 0 : got;
}

static int read_history(struct inquiry *q, struct span dir, struct history **out)
{
    struct read_args args = {.key = dir_history_key(dir), .caching = CACHE_NEVER};
    struct history *h = malloc(sizeof(*h));
    struct read_result res = {0};
    int err;

    if (h == NULL)
        return -ENOMEM;
    *h = (struct history){1, .asked_us = clock_now_us(),
                          .dated_us = cluster_now(q->fs->cluster).now_us};
    err = buf_set(&h->dir, dir);
    if (err == 0)
        err = core_read(q->fs, q->who, &args, &res);
    if (err == 0)
        err = dir_history_begin(&h->past, &res.rec.rec);
    if (err == 0)
        err = read_removals(q, args.key, &h->past);
    read_result_fini(&res);
    h->read_us = clock_now_us();
    h->is_beyond_token = err == -EACCES;
    if (h->is_beyond_token)
        dir_history_fini(&h->past);
    if (err < 0 && !h->is_beyond_token) {
        history_put(h);
        return err;
    }
    *out = h;
    return 0;
}

/* A history that was read before a removal may lack the chmod that came in between. */
static bool is_usable(const struct inquiry *q, const struct history *h, struct span dir,
                      uint64_t time_us)
{
    if (h == NULL || !span_eq(buf_span(&h->dir), dir))
        return false;
    return h->asked_us >= q->paged_us ||
           (time_us + SKEW_US < h->dated_us && q->paged_us < h->read_us + KEEP_US);
}

/* Replaces the reference in *held, which may be NULL, by one to a usable history. */
static int renew(struct inquiry *q, struct span dir, uint64_t time_us, struct history **held)
{
    struct histories *all = q->histories;
    struct history **slot = &all->slots[hash_xxh3(dir) % N_HISTORIES], *h = NULL, *old;
    int err;

    if (is_usable(q, *held, dir, time_us))
        return 0;
    pthread_mutex_lock(&all->lock);
    if (is_usable(q, *slot, dir, time_us))
        (h = *slot)->refs++;
    pthread_mutex_unlock(&all->lock);
    if (h == NULL) {
        if ((err = read_history(q, dir, &h)) < 0)
            return err;
        h->refs++;
        pthread_mutex_lock(&all->lock);
        old = *slot;
        *slot = h;
        pthread_mutex_unlock(&all->lock);
        history_put(old);
    }
    history_put(*held);
    *held = h;
    return 0;
}

static struct history **chain_of(const struct inquiry *q)
{
    return (void *)q->chain.data;
}

static size_t chain_len(const struct inquiry *q)
{
    return q->chain.len / sizeof(struct history *);
}

/* depth: of the directory below the root. */
static int history_at(struct inquiry *q, size_t depth, struct span dir, uint64_t time_us,
                      const struct dir_history **out)
{
    int err;

    while (q->chain.err == 0 && chain_len(q) <= depth)
        buf_add(&q->chain, &(struct history *){NULL}, sizeof(struct history *));
    err = q->chain.err < 0 ? q->chain.err : renew(q, dir, time_us, &chain_of(q)[depth]);
    if (err == 0)
        *out = &chain_of(q)[depth]->past;
    return err;
}

int inquiry_history(struct inquiry *q, struct span dir, uint64_t time_us,
                    const struct dir_history **out)
{
    size_t depth = 0;

    assert(span_has_prefix(dir, q->root));
    for (size_t i = q->root.len; i < dir.len; i++)
        depth += dir.data[i] == '/';
    return history_at(q, depth, dir, time_us, out);
}

/* --- the caller ------------------------------------------------------------------------------- */

/* The kernel does not tell through which mapping a mapped caller has come, so it may be anybody. */
static int identify(struct inquiry *q)
{
    const struct caller *who = q->who;
    uint32_t gid = who->gid;

    q->host_uid = caller_host_uid(who);
    q->sees_all = q->host_uid == 0 || q->host_uid == geteuid();
    q->user = (struct acl_user){.uid = UID_ANY};
    if (!who->is_mapped && caller_has_ids(who)) {
        buf_add(&q->groups, &gid, sizeof(gid));
        q->user.has_no_other_group =
            who->uid != 0 && inspect_groups(who->pid, who->uid, who->gid, &q->groups);
        q->user.uid = who->uid;
        q->user.groups = (const void *)q->groups.data;
        q->user.n_groups = q->groups.len / sizeof(gid);
    }
    q->identity = hash_xxh3(buf_span(&q->groups)) ^
                  hash_fmix64((uint64_t)q->host_uid << 1U | q->user.has_no_other_group);
    return q->groups.err;
}

int inquiry_begin(struct inquiry *q, struct fs *fs, struct histories *histories, struct caller *who)
{
    int err = subdir_check(fs, who, NULL);

    *q = (struct inquiry){.fs = fs,
                          .who = who,
                          .root = fs_subdir(fs),
                          .histories = histories,
                          .floor_us = FLOOR_UNKNOWN,
                          .paged_us = clock_now_us()};
    if (err == LOOK_AGAIN || (err == 0 && root_is_removed(fs->inodes)))
        return -ESTALE; /* its name may have passed to somebody else's directory */
    return err < 0 ? err : identify(q);
}

void inquiry_end(struct inquiry *q)
{
    for (size_t i = 0; i < chain_len(q); i++)
        history_put(chain_of(q)[i]);
    buf_fini(&q->chain);
    buf_fini(&q->groups);
}

/* --- scans ------------------------------------------------------------------------------------ */

/* Above the token's prefix nothing can be read, but a token sees no removal older than itself. */
static int find_floor(struct inquiry *q)
{
    struct history *h = NULL;
    uint64_t floor_us = 0;
    int err = 0;

    for (struct span dir = q->root; dir.len > 0; dir = key_parent(dir)) {
        if ((err = renew(q, dir, 0, &h)) < 0 || h->is_beyond_token)
            break;
        floor_us = max_u64(floor_us, h->past.last_removal_us);
    }
    history_put(h);
    if (err == 0)
        q->floor_us = floor_us;
    return err;
}

/* The first scan also has write-behind store its removals. */
int inquiry_scan(struct inquiry *q, struct trash_query query, struct trash_scan **out)
{
    int err = 0;

    if (q->floor_us == FLOOR_UNKNOWN) {
        err = cluster_barrier(q->fs->cluster, BARRIER_DRAINS, q->who->waiter, &q->who->why);
        if (err == 0)
            err = find_floor(q);
    }
    query.since_us = q->floor_us + 1;
    *out = err == 0 ? trash_scan_new(&query) : NULL;
    return err == 0 && *out == NULL ? -ENOMEM : err;
}

int inquiry_next(struct inquiry *q, struct trash_scan *s, struct trash_event *out)
{
    int got = trash_scan_next(s, out);

    if (got != -EAGAIN)
        return got;
    got = cluster_next_removal(q->fs->cluster, s, q->who->waiter, out, &q->who->why);
    q->paged_us = clock_now_us();
    return got == -ENOMEDIUM ? 0 : got;
}

/* --- judging ---------------------------------------------------------------------------------- */

bool inquiry_admits(const struct inquiry *q, const struct dir_period *p, unsigned bit)
{
    struct record marker = dir_period_marker(p);
    struct meta shown = meta_of_record(&q->fs->defaults, &marker, true);
    struct rights rights = {shown.mode, shown.uid, shown.gid, dir_period_rights(p).acl};

    return q->host_uid == 0 || (p->kind != PERIOD_UNKNOWN && acl_admits(&rights, &q->user, bit));
}

static bool admitted_at(const struct inquiry *q, const struct dir_history *h, uint64_t time_us,
                        bool lists)
{
    const struct dir_period *periods[PERIODS_AT_MAX];
    unsigned n = dir_history_at(h, time_us, periods);

    for (unsigned i = 0; i < n; i++)
        if (!inquiry_admits(q, periods[i], X_OK) || (lists && !inquiry_admits(q, periods[i], R_OK)))
            return false;
    return n > 0;
}

/* The time since a marker's removal counts only if it was long enough to have an effect. */
static bool has_ever_admitted(const struct inquiry *q, const struct dir_history *h)
{
    const struct dir_period *p;

    if (admitted_at(q, h, cluster_now(q->fs->cluster).now_us + SKEW_US, false))
        return true;
    for (size_t i = 1; (p = dir_history_period(h, i)) != NULL; i++)
        if (inquiry_admits(q, p, X_OK))
            return true;
    return false;
}

int inquiry_passes(struct inquiry *q, struct passage *p)
{
    struct span dir = span_of(p->dir.data, q->root.len);

    assert(span_has_prefix(p->dir, q->root));
    p->closed_len = 0;
    for (size_t depth = 0; !q->sees_all; depth++) {
        const struct dir_history *h;
        int err = history_at(q, depth, dir, p->time_us, &h);

        if (err < 0)
            return err;
        if (!admitted_at(q, h, p->time_us, p->lists && dir.len == p->listed.len)) {
            p->closed_len = has_ever_admitted(q, h) ? 0 : dir.len;
            return 0;
        }
        if (dir.len == p->dir.len)
            break;
        while (dir.data[dir.len++] != '/')
            continue;
    }
    return 1;
}
